package appclients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A dunning program in testdata gets the code of docs/queues/workflows.md in place of its line EXAMPLE. It has the
// settings of a driver, and these commands:
//
//	test                   tests the example on a server of its own
//	declare
//	add ID, signal ID
//	drain                  prints the effects of the steps
//	progress ID, result ID
var dunningPrograms = []struct {
	client         *Client
	file, language string
	testPrints     string
}{
	{Python, "dunning.py", "python", "mail ann\nmail bob"},
	{Node, "dunning.ts", "ts", "mail ann\nmail bob\nsuspend invoice-7"},
}

func TestWorkflowsOfTheManual(t *testing.T) {
	for _, p := range dunningPrograms {
		t.Run(p.client.Name, func(t *testing.T) {
			harness.Parallel(t)
			dir := t.TempDir()
			who := subject{client: p.client, driver: filepath.Join(dir, p.file)}
			s := newStageWith(t, who, true, harness.Options{IsDev: true})
			frame, err := os.ReadFile("testdata/" + p.file + ".txt")
			s.must(err)
			example := harness.Snippet(t, "queues/workflows.md", "```"+p.language)
			s.must(os.WriteFile(who.driver, []byte(strings.Replace(string(frame), "EXAMPLE\n", example, 1)), 0o644))
			binary, err := harness.Binary()
			s.must(err)
			s.must(os.Symlink(binary, filepath.Join(dir, "chronos")))
			got, stderr, err := s.try([]string{"PATH=" + dir + ":" + os.Getenv("PATH")}, "test")
			if err != nil || got != p.testPrints {
				t.Fatalf("the test printed %q, want %q: %v\n%s", got, p.testPrints, err, stderr)
			}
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
