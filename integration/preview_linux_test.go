package integration

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// agree runs a command at a terminal, and agrees to each question. It calls meanwhile during the first one.
func (x teams) agree(line string, meanwhile func()) (screen string) {
	x.Helper()
	cmd := x.command("admin", line)
	keyboard, terminal := x.terminal()
	cmd.Stdin = terminal
	out, err := cmd.StdoutPipe()
	x.must(err)
	cmd.Stderr = cmd.Stdout
	x.must(cmd.Start())
	for r := bufio.NewReader(out); ; {
		text, err := r.ReadString(']')
		screen += text
		if errors.Is(err, io.EOF) {
			break
		}
		x.must(err)
		if strings.HasSuffix(text, "[y/N]") {
			meanwhile()
			meanwhile = func() {}
			_, err = keyboard.WriteString("y\n")
			x.must(err)
		}
	}
	if err := cmd.Wait(); err != nil {
		screen += err.Error()
	}
	return screen
}

func TestCommandsChangeWhatTheyHaveShown(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t)
	produce := func(schedule string) func() {
		return func() { x.expect("admin", `POST /v1/topics/mails/records {"value":"x"`+schedule+"}", 200, "") }
	}
	addReader := func() { x.run("admin", "group reset audit --topic mails --to-earliest") }
	addQueue := func() { x.run("admin", "queue create mails") }
	addQueue()
	produce("")()
	for _, c := range []struct {
		line      string
		meanwhile func()
		questions int
		want      string
	}{
		{"queue purge mails", produce(""), 1, "dropped: 1 job"},
		{"queue purge mails", produce(`,"schedule":{"in":"1d"}`), 1, "dropped: 1 job"},
		{"queue delete mails", addReader, 1, "kept: topic mails"},
		{"topic delete mails", addQueue, 2, `also affect the topic of the queue "mails"`},
	} {
		if screen := x.agree(c.line, c.meanwhile); strings.Count(screen, "[y/N]") != c.questions ||
			!strings.Contains(screen, c.want) || strings.Contains(screen, "exit status") {
			t.Fatalf("%s: want %d questions and %q in\n%s", c.line, c.questions, c.want, screen)
		}
	}
}
