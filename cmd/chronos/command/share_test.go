package command

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/shares"
	"github.com/chronosdb/chronosdb/log/clock"
)

// hurried is a clock on which every wait is over at once.
type hurried struct {
	*clock.Manual
	waits func() // is told of each, if set
}

func (h *hurried) NewTimer(d time.Duration) clock.Timer {
	if h.waits != nil {
		h.waits()
	}
	defer h.Advance(d)
	return h.Manual.NewTimer(d)
}

func shareStory(t *testing.T) (s *commandtest.Story, c *hurried, run func(line string) error) {
	t.Helper()
	s = commandtest.New(t)
	c = &hurried{Manual: clock.NewManual(s.Clock.Now())}
	return s, c, func(line string) error { return s.Run(NewShare(c), strings.Split(line, " ")...) }
}

func TestShareCommand(t *testing.T) {
	s, _, run := shareStory(t)
	for i, line := range []string{
		"list", "list", "list -o json", "describe mailers idle", "describe mailers -o json",
		"reset idle --to-earliest --dry-run", "reset idle --to-latest -o json",
		"reset idle --topic mails --partition 0 --to-offset 17", "reset idle --to-datetime 2026-11-24T17:00:05Z",
		"redrive idle --dry-run", "redrive idle --limit 3", "redrive idle -o json", "redrive idle",
	} {
		if i == 1 {
			s.Shares.Fill()
		}
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, line := range []string{
		"redrve idle", "describe", "describe ", "describe nobody idle", "reset idle", "reset mailers --to-latest",
		"reset idle --to-latest --to-offset 1", "reset idle --to-datetime noon", "reset idle --to-latest --partition 1",
		"reset idle --to-latest --topic nothing", "redrive nobody", "redrive idle --rate -1", "redrive idle --limit 0",
		"config", "config idle --config novalue", "work idle mails cat", "work idle -- cat", "work idle mails --",
		"work idle mails --count 0 -- cat", "work idle mails -- ./no-such-program",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s is taken", line)
		}
	}
	s.Golden("share.txt")
}

func addLetters(s *commandtest.Story, n int) {
	s.Shares.Add("g", shares.Description{DeadLetterTopic: "dlq.g"}, strings.Repeat("s", n))
}

func TestRedriveKeepsItsRate(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"": 900 * time.Millisecond, " --rate 100": 9900 * time.Millisecond, " --rate 0": 0,
		" --rate 2 --limit 5": 2 * time.Second,
	} {
		s, c, run := shareStory(t)
		addLetters(s, 1000)
		began := c.Elapsed()
		if err := run("redrive g" + flags); err != nil || c.Elapsed()-began != want {
			t.Errorf("redrive%s: %v after %v; want %v", flags, err, c.Elapsed()-began, want)
		}
	}
}

func TestRedriveOutlastsWhatPasses(t *testing.T) {
	for failures, want := range map[int]string{5: "sent back: 1000 records", 1000: "give the command again"} {
		s, c, run := shareStory(t)
		addLetters(s, 1000)
		c.waits = func() {
			s.Shares.Fail(failures, shares.ErrUnavailable)
			c.waits = nil
		}
		if err := run("redrive g"); (err == nil) != (failures == 5) || !strings.Contains(s.Text.String(), want) {
			t.Errorf("with %d failures: %v, and\n%s", failures, err, &s.Text)
		}
	}
}

func TestRedriveIsInterrupted(t *testing.T) {
	s, c, run := shareStory(t)
	addLetters(s, 1000)
	ctx, interrupt := context.WithCancel(t.Context())
	c.waits = interrupt
	cmd := NewShare(c)
	cmd.SetArgs([]string{"redrive", "g", "--http", s.Addr})
	cmd.SetOut(&s.Text)
	cmd.SetErr(&s.Text)
	if err := cmd.ExecuteContext(ctx); !errors.Is(err, errInterrupted) {
		t.Errorf("it ends with %v", err)
	}
	err := run("redrive g")
	text := s.Text.String()
	if err != nil || !strings.Contains(text, "back: 100 ") || !strings.Contains(text, "back: 900 ") {
		t.Errorf("%v, and\n%s", err, text)
	}
}
