package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// terminal returns both ends of a new terminal.
func (x teams) terminal() (keyboard, terminal *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	x.must(err)
	x.must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	x.must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	x.must(err)
	x.Cleanup(func() { _, _ = terminal.Close(), keyboard.Close() })
	return keyboard, terminal
}

// typed returns a terminal at which a user has typed a text.
func (x teams) typed(text string) *os.File {
	keyboard, terminal := x.terminal()
	_, err := keyboard.WriteString(text)
	x.must(err)
	return terminal
}

func TestTopicDeleteAsksAtATerminal(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t)
	for _, c := range []struct {
		flag, answer string
		asks         bool
		status       int
	}{{"", "y\n", true, 404}, {"--yes", "n\n", false, 404}, {"", "", false, 404}, {"", "n\n", true, 200}} {
		x.expect("admin", `POST /v1/topics/mails/records {"value":"x","schedule":{"in":"14d"}}`, 200, "")
		cmd := x.command("admin", "topic delete mails "+c.flag)
		if c.answer != "" {
			cmd.Stdin = x.typed(c.answer)
		}
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out), "1 pending record\nDelete 1 topic?") != c.asks || (err != nil) != (c.status == 200) {
			t.Errorf("%+v: %v, %s", c, err, out)
		}
		x.expect("admin", "GET /v1/topics/mails", c.status, "")
	}
}

func TestTopicDeleteAsksOnlyBeforeItLosesWork(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t)
	x.run("admin", "topic create plain")
	x.run("admin", "queue create idle")
	x.run("admin", "queue create busy")
	for _, topic := range []string{"plain", "busy"} {
		x.expect("admin", `POST /v1/topics/`+topic+`/records {"value":"x"}`, 200, "")
	}
	for topic, want := range map[string]string{
		"plain": "deleted: plain", "idle": "deleted: idle", "absent": "absent", "busy": "Delete 1 topic with unfinished jobs?",
	} {
		cmd := x.command("admin", "topic delete "+topic)
		cmd.Stdin = x.typed("n\n")
		out, _ := cmd.CombinedOutput() // The output shows the outcome.
		if !strings.Contains(string(out), want) || strings.Contains(string(out), "[y/N]") != (topic == "busy") {
			t.Errorf("%s: %s", topic, out)
		}
	}
}

func TestTopicAlterAsksBeforeItDeletes(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t)
	x.run("admin", "topic create plain --config retention.ms=-1")
	x.expect("admin", `POST /v1/topics/plain/records {"value":"x"}`, 200, "")
	for _, c := range []struct {
		flags, answer, shown string
		changes              bool
	}{
		{"--config retention.ms=0", "n\n", "at most 1 record now", false},
		{"--config retention.bytes=1", "n\n", "oldest records are deleted soon: at most 1 record", false},
		{"--default retention.ms", "n\n", "records from before", false},
		{"--config cleanup.policy=compact", "n\n", "Compaction deletes", false},
		{"--config retention.ms=soon", "y\n", "", false},
		{"--config retention.ms=9000000", "y\n", "records from before", true},
		{"--config retention.ms=9000001", "n\n", "", true},
		{"--config retention.ms=8000000 --yes", "n\n", "", true},
		{"--config retention.ms=7000000", "", "", true},
	} {
		cmd := x.command("admin", "topic alter plain "+c.flags)
		if c.answer != "" {
			cmd.Stdin = x.typed(c.answer)
		}
		out, err := cmd.CombinedOutput()
		has := func(text string) bool { return strings.Contains(string(out), text) }
		asksAsWanted := has(c.shown) && has("[y/N]") == (c.shown != "")
		if !asksAsWanted || has("changed: plain") != c.changes || (err == nil) != c.changes {
			t.Errorf("%+v: %v, %s", c, err, out)
		}
	}
	x.expect("admin", `POST /v1/topics/plain/configs {"set":{"cleanup.policy":"compact"},"dry_run":true}`, 200,
		`"losses":["Compaction deletes`)
}
