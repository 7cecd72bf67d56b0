package appclients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// manualPrograms says how to run the code of docs/queues/workflows.md. The page's first block is a whole program
// with its test. A dunning program in testdata gets a later block in place of its line EXAMPLE. It has the
// settings of a driver, and these commands:
//
//	declare
//	add ID, signal ID
//	drain                  prints the effects of the steps
//	progress ID, result ID
var manualPrograms = []struct {
	client                *Client
	language, order, main string // main runs the test of the order
	dunning, firstLine    string
}{
	{
		Python, "python", "test_order.py",
		"\nwith Server() as server:\n    test_a_cancelled_order_is_refunded(server)\n",
		"dunning.py", `@workflow("notify")`,
	},
	{
		Node, "ts", "order.test.mts", "",
		"dunning.ts", "const notify = workflow('notify', (run: Run<string>) =>",
	},
}

func TestWorkflowsOfTheManual(t *testing.T) {
	const page = "queues/workflows.md"
	for _, p := range manualPrograms {
		t.Run(p.client.Name, func(t *testing.T) {
			harness.Parallel(t)
			dir := t.TempDir()
			who := subject{client: p.client, driver: filepath.Join(dir, p.dunning)}
			s := newStageWith(t, who, true, harness.Options{IsDev: true})
			binary, err := harness.Binary()
			s.must(err)
			s.must(os.Symlink(binary, filepath.Join(dir, "chronos")))
			order := filepath.Join(dir, p.order)
			s.must(os.WriteFile(order, []byte(harness.Snippet(t, page, "```"+p.language)+p.main), 0o644))
			cmd := p.client.Command(t.Context(), t, order)
			cmd.Env = append(cmd.Env, "PATH="+dir+":"+os.Getenv("PATH"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("the test of the order has failed: %v\n%s", err, out)
			}

			frame, err := os.ReadFile("testdata/" + p.dunning + ".txt")
			s.must(err)
			example := p.firstLine + "\n" + harness.Snippet(t, page, p.firstLine)
			s.must(os.WriteFile(who.driver, []byte(strings.Replace(string(frame), "EXAMPLE\n", example, 1)), 0o644))
			dunningTeam(s)
		})
	}
}

// login creates a user with permissions, and returns its settings for a driver.
func (s *stage) login(user, permissions string) []string {
	file := filepath.Join(s.t.TempDir(), "password")
	s.chronos("user create %s --save-password %s --profile admin %s", user, file, permissions)
	password, err := os.ReadFile(file)
	s.must(err)
	return []string{"DRIVER_USER=" + user, "DRIVER_PASSWORD=" + strings.TrimSpace(string(password))}
}

func dunningTeam(s *stage) {
	s.joinTeam()
	const write, read, group = " --write " + queue, " --read " + queue, " --group " + queue
	sender, reader := s.login("sender", write+group), s.login("reader", read+group)
	worker, outsider := s.login("worker", write+read+group), s.login("outsider", write+read)
	may := func(user []string, want string, args ...string) {
		s.t.Helper()
		if got, stderr, err := s.try(user, args...); err != nil || got != want {
			s.t.Fatalf("%q with %q printed %q, want %q: %v\n%s", args, user, got, want, err, stderr)
		}
	}
	mayNot := func(user []string, args ...string) {
		s.t.Helper()
		if got, stderr, err := s.try(user, args...); err == nil || !strings.Contains(stderr, "not authorized") {
			s.t.Errorf("%q with %s printed %q: %v\n%s", args, user[0], got, err, stderr)
		}
	}

	s.call("", "declare")
	s.call("", "add", "unpaid")
	may(sender, "", "add", "paid")
	mayNot(reader, "add", "refused")
	mayNot(reader, "signal", "unpaid")
	mayNot(sender, "progress", "paid")
	may(worker, "", "drain")
	may(sender, "", "signal", "paid")
	s.post("clock/advance", `{"by": "14d"}`)
	s.call("", "drain")
	may(reader, "paid", "result", "paid")

	s.post("clock/advance", `{"by": "3d"}`)
	for _, user := range [][]string{sender, reader, outsider} {
		mayNot(user, "drain")
	}
	may(worker, "mail ann\nmail bob", "drain")
	may(reader, "reminding", "progress", "unpaid")
	s.post("clock/advance", `{"by": "7d"}`)
	s.call("suspend unpaid", "drain")
	s.call("suspended", "result", "unpaid")
	if err := s.request("GET", "queues/"+queue+"/run?id=refused", "", nil); err == nil {
		s.t.Error("a user without Write has started a run")
	}
}
