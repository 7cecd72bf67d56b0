package schedule

import (
	"fmt"
	"strings"
	"testing"
)

func TestCommandsNameAnOfflinePartition(t *testing.T) {
	for line, fails := range map[string]bool{
		"list": false, "list -o json": false, "count": false, "count --by-due": false,
		"cancel -t orders --id a": false, "cancel -t orders --id a --dry-run": false,
		"move -t orders --id a --in 1h": false, "now -t orders --yes": false,
		"pause orders --id a": true, "resume orders --id a": true, "trigger orders --id a": true,
	} {
		s := newScheduleTranscript(t)
		s.Fill()
		s.Schedules.Offline = []string{"orders-1"}
		err := s.run(strings.Fields(line)...)
		said := fmt.Sprint(s.Text.String(), err)
		if (err != nil) != fails || !strings.Contains(said, "partition orders-1 is offline") {
			t.Errorf("%s: %s", line, said)
		}
	}
}

func TestPromptNamesAnOfflinePartition(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	s.Schedules.Offline = []string{"orders-1"}
	cmd := newFor(s.Clock, func() bool { return true })
	cmd.SetIn(strings.NewReader("no\n"))
	err := s.Run(cmd, "cancel", "--topic", "orders")
	before, _, _ := strings.Cut(s.Text.String(), "[y/N]")
	if err == nil || !strings.Contains(before, "partition orders-1 is offline") {
		t.Errorf("%v: %s", err, s.Text.String())
	}
}

func TestCommandsSayThatAnIndexLags(t *testing.T) {
	for _, line := range []string{
		"list", "list -o json", "list --id-prefix none", "count", "count --by-due", "cancel -t orders --dry-run",
	} {
		s := newScheduleTranscript(t)
		s.Fill()
		s.Schedules.IsLagging = true
		err := s.run(strings.Fields(line)...)
		said := s.Text.String()
		if err != nil || !strings.Contains(said, "may be incomplete") || strings.Contains(said, "there are no") {
			t.Errorf("%s: %v: %s", line, err, said)
		}
	}
}
