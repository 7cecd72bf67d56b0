package schedule

import (
	"fmt"
	"strings"
	"testing"
)

func TestCommandsNameAnOfflinePartition(t *testing.T) {
	for line, fails := range map[string]bool{
		"list": false, "list -o json": false, "count": false, "count --by-due": false,
		"cancel -t orders --id a": true, "cancel -t orders --id a --dry-run": true,
		"move -t orders --id a --in 1h": true, "now -t orders --yes": true,
		"get orders --id a": true, "pause orders --id a": true, "resume orders --id a": true, "trigger orders --id a": true,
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

func TestAnOfflinePartitionIsRefusedBeforeThePrompt(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	s.Schedules.Offline = []string{"orders-1"}
	cmd := newFor(s.Clock, func() bool { return true })
	cmd.SetIn(strings.NewReader("no\n"))
	err := s.Run(cmd, "cancel", "--topic", "orders")
	if !strings.Contains(fmt.Sprint(err), "partition orders-1 is offline") ||
		strings.Contains(s.Text.String(), "[y/N]") {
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
