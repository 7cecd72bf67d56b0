package queue

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// instantClock is a manual clock that advances whenever a timer is created, so that every wait ends
// immediately.
type instantClock struct {
	*clock.Manual
	onTimer func() // called for each new timer, if set
}

func (h *instantClock) NewTimer(d time.Duration) clock.Timer {
	if h.onTimer != nil {
		h.onTimer()
	}
	defer h.Advance(d)
	return h.Manual.NewTimer(d)
}

func shareTranscript(t *testing.T) (s *commandtest.Transcript, c *instantClock, run func(line string) error) {
	t.Helper()
	s = commandtest.New(t)
	c = &instantClock{Manual: clock.NewManual(s.Clock.Now())}
	return s, c, func(line string) error { return s.Run(NewShare(c), strings.Split(line, " ")...) }
}

func TestShareCommand(t *testing.T) {
	s, _, run := shareTranscript(t)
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
		"work idle -t mails -n 1 -- ./no-such-program", "work idle mails -t mails -- cat",
		"work idle --topic= -- cat", "work -t mails -- idle cat",
		"work idle urgent,bulk -- cat", "work idle mails --concurrency 0 -- cat", "work idle mails --timeout 5 -- cat",
		"push idle mails", "push idle --url http://localhost", "push idle mails --url localhost:3000",
		"push idle mails --url http://localhost --timeout 0s", "push idle mails --url http://localhost --content-type json",
		"push idle mails --url http://localhost --secret-file no-such-file",
		"push idle mails --url http://localhost --secret-file whsec_AAAA",
		"push idle mails --url http://localhost --header-file Authorization:x",
		"push idle mails --url http://localhost --ca-file ca.crt",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s succeeded, want an error", line)
		}
	}
	s.Golden("share.txt")
}

func TestShareJobCommands(t *testing.T) {
	s, _, run := shareTranscript(t)
	s.Shares.Fill()
	s.Shares.Add("ordered", queues.Description{
		State: "Empty", Partitions: []queues.Partition{{Topic: "mails", End: 3, Lag: 3, Blocked: 3}},
		Settings: queues.Settings{RateText: "100", QueueConfig: metadata.QueueConfig{
			OrdersByKey: true, IsPaused: true, Rate: 100, Concurrency: 10,
			Priorities: []metadata.TopicPriority{{Topic: "urgent", Weight: 3}, {Topic: "mails", Weight: 1}},
		}},
	}, "")
	for _, line := range []string{
		"jobs idle", "jobs mailers", "jobs idle --state waiting,dead -o json", "jobs idle -n 2",
		"jobs idle --cursor 2 --state blocked --state dead -k \xff",
		"job idle orders 0 1", "job idle orders 0 2", "job idle orders 0 4", "job idle orders 0 2 -o json",
		"retry idle orders 0 0", "retry idle orders 0 2", "retry idle orders 0 4", "drop idle orders 0 3 -y",
		"drop idle orders 0 4 -o json", "drop idle orders 0 2 --dry-run", "list", "describe ordered",
		"pause idle", "resume idle -o json",
		"redrive idle --key a --dry-run", "redrive idle --dead-from 2026-11-24T17:00:05Z -t mails",
	} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, line := range []string{
		"jobs", "jobs nobody", "jobs idle --state=", "jobs idle --state done", "jobs idle --key=", "jobs idle -p 0",
		"jobs idle -t orders --offset 1", "jobs idle -n 0", "jobs idle -k a --key-base64 YQ==", "job idle orders 0",
		"job idle orders 0 x", "job idle orders 0 9", "job idle orders 0 3 --raw", "drop idle orders 0 1",
		"drop idle  0 1", "pause nobody", "pause ", "redrive idle --key=", "redrive idle --topic=",
		"redrive idle --dead-to=", "redrive idle --dead-from 1795539600000 --dead-to 1795539600000",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s succeeded, want an error", line)
		}
	}
	s.Golden("share_jobs.txt")
}

func addDeadLetters(s *commandtest.Transcript, n int) {
	s.Shares.Add("g", queues.Description{DeadLetterTopic: "dlq.g"}, strings.Repeat("s", n))
}

func TestRedriveKeepsItsRate(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"": 900 * time.Millisecond, " --rate 100": 9900 * time.Millisecond, " --rate 0": 0,
		" --rate 2 --limit 5": 2 * time.Second,
	} {
		s, c, run := shareTranscript(t)
		addDeadLetters(s, 1000)
		began := c.Elapsed()
		if err := run("redrive g" + flags); err != nil || c.Elapsed()-began != want {
			t.Errorf("redrive%s: %v after %v; want %v", flags, err, c.Elapsed()-began, want)
		}
	}
}

func TestRedriveRetriesTransientErrors(t *testing.T) {
	for failures, want := range map[int]string{5: "redriven: 1000 records", 1000: "run the command again"} {
		s, c, run := shareTranscript(t)
		addDeadLetters(s, 1000)
		c.onTimer = func() {
			s.Shares.Fail(failures, queues.ErrUnavailable)
			c.onTimer = nil
		}
		if err := run("redrive g"); (err == nil) != (failures == 5) || !strings.Contains(s.Text.String(), want) {
			t.Errorf("with %d failures: %v, and\n%s", failures, err, &s.Text)
		}
	}
}

func TestRedriveIsInterrupted(t *testing.T) {
	s, c, run := shareTranscript(t)
	addDeadLetters(s, 1000)
	ctx, interrupt := context.WithCancel(t.Context())
	c.onTimer = interrupt
	cmd := NewShare(c)
	cmd.SetArgs([]string{"redrive", "g", "--http", s.Addr})
	cmd.SetOut(&s.Text)
	cmd.SetErr(&s.Text)
	if err := cmd.ExecuteContext(ctx); !errors.Is(err, remote.ErrInterrupted) {
		t.Errorf("got %v, want ErrInterrupted", err)
	}
	err := run("redrive g")
	text := s.Text.String()
	if err != nil || !strings.Contains(text, "redriven: 100 ") || !strings.Contains(text, "redriven: 900 ") {
		t.Errorf("%v, and\n%s", err, text)
	}
}
