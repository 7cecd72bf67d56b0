package apply

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// recordOf reads a recurring record of the file with the given name.
func recordOf(t *testing.T, name, keys string) *declared {
	t.Helper()
	return mustRead(t, "name: "+name+"\nschedules: [{id: job, topic: t, "+keys+"}]").records[0]
}

func pendingOf(one *declared) *pending { return &pending{jobID: one.jobID, fields: one.fields} }

func noMemory(string) (*httpapi.EndedRecord, error) { return nil, nil }

// summaryOf plans a record at noon on 15 June 2030.
func summaryOf(one *declared, old *pending, adopts bool, configs ...string) string {
	to := &destination{
		values: map[string]string{}, mayWrite: true,
		past: func(string) past { return past{} }, ended: noMemory,
		now: clock.ToMs(time.Date(2030, 6, 15, 12, 0, 0, 0, time.UTC)),
	}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		to.values[name] = value
	}
	if old != nil {
		old.state.Due, old.state.Left = to.now.Add(time.Minute), 0
		if valueOf(old.fields, batch.HeaderScheduleCount) != nil {
			old.state.Left = 1
		}
	}
	var p plan
	p.addRecord(one, old, to, adopts)
	switch {
	case len(p.errors) > 0:
		return "error: " + p.errors[0].Message
	case len(p.steps) == 0:
		return "nothing"
	}
	c := p.steps[0].changes[0]
	text := c.Action
	if c.Restarts {
		text = "restart"
	} else if c.Ends {
		text = "end"
	}
	for _, e := range c.Edits {
		text += " " + e.Name
	}
	return text
}

func TestRecordsAreComparedAsTheServerDoes(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"", "every: 1h, value: a", "create every value"},
		{"every: 1h, overlap: skip", "overlap: SKIP, every: PT60M", "nothing"},
		{"every: 1h, header: {a: 1, b: 2}", "every: 1h, header: {b: 2, a: 1}, overlap: allow", "nothing"},
		{"every: 1h, until: 2031-01-01T01:00:00+01:00", "every: 1h, until: 2031-01-01T00:00:00Z", "nothing"},
		{"every: 1h, value: a", "every: 60m, value: b", "change value"},
		{"every: 1h, header: {a: 1}", "every: 1h, key: '', jitter: 1m", "change header a jitter key"},
		{"every: 1h, count: 3", "every: 1h, count: 4, until: 2031-01-01T00:00:00Z", "change count until"},
		{"every: 1h, count: 3", "every: 1h, count: 2", "end count"},
		{"cron: '@daily'", "cron: '@daily', until: 2030-06-15T12:00:30Z", "error: the timetable"},
		{"", "every: 7d, at: 2030-06-14T00:00:00Z, until: 2030-06-17T00:00:00Z", "create every at until"},
		{"every: 1h", "every: 2h", "restart every"},
		{"every: 1h, count: 3", "cron: '@daily'", "restart count cron every"},
		{"cron: '@daily', tz: CET", "cron: '@daily', tz: CET, start: '2031-01-01T09:00'", "restart start"},
		{"every: 1h", "every: 1h, max-lateness: 5m", "change max-lateness"},

		// A record that the server has forgotten must not start again either.
		{"", "cron: '@daily', until: 2030-06-15T23:00:00Z", "nothing"},
		{"", "cron: '@daily', until: 2030-06-16T00:00:00Z", "create cron until"},
		{"", "every: 1h, at: 2030-01-01T00:00:00Z, until: 2030-06-01T00:00:00Z", "nothing"},
		{"", "every: 1d, at: 2030-06-13T00:00:00Z, count: 3", "nothing"},
		{"", "every: 1d, at: 2030-06-13T00:00:00Z, count: 4", "create count every at"},
		{"", "every: 1d, at: 2030-06-15T13:00:00Z, count: 1", "create count every at"},
		{"", "cron: '@daily', start: 2030-06-13T00:00:00Z, count: 3", "nothing"},
		{"", "cron: '@daily', start: 2030-06-13T00:00:00Z, count: 4", "create count cron start"},
		{"cron: '@daily'", "cron: '@daily', until: 2030-01-01T00:00:00Z", "error: the timetable"},
	} {
		var old *pending
		if c.before != "" {
			old = pendingOf(recordOf(t, "a", c.before))
		}
		got := summaryOf(recordOf(t, "a", c.after), old, false)
		isSameError := strings.HasPrefix(c.want, "error") && strings.HasPrefix(got, c.want)
		if got != c.want && !isSameError {
			t.Errorf("{%s} to {%s}: %s, want %s", c.before, c.after, got, c.want)
		}
	}
}

func TestThePlanFollowsTheMemoryOfAnEndedRecord(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		keys string
		age  time.Duration
		want string
	}{
		{"every: 1d, count: 3", time.Hour, "0 renewed, runs []"},
		{"every: 1d, count: 3, value: other", 2 * day, "1 renewed, runs []"},
		{"every: 2d, count: 3", time.Hour, "1 renewed, runs []"},
		{"every: 1d, count: 5", time.Hour, "0 renewed, runs [2]"},
		{"every: 2d, count: 2", time.Hour, "1 renewed, runs []"},
		{"every: 2d, count: 4", time.Hour, "0 renewed, runs [1]"},
		{"every: 1d, count: 3, at: 2030-07-01T00:00:00Z", time.Hour, "0 renewed, runs []"},
		{"every: 1d, count: 5, until: 2030-06-15T13:00:00Z", time.Hour, "1 renewed, runs []"},
	} {
		now := clock.ToMs(time.Date(2030, 6, 15, 12, 0, 0, 0, time.UTC))
		var p plan
		p.addRecord(recordOf(t, "a", c.keys), nil, &destination{
			mayWrite: true, now: now,
			past: func(string) past { return past{cutAfter: 3} }, // An edit has ended the record.
			ended: func(string) (*httpapi.EndedRecord, error) {
				return &httpapi.EndedRecord{
					EveryMs: day.Milliseconds(), Count: 3, Runs: 3, KeptUntilMs: now.Add(staging.EndedKeptFor - c.age),
				}, nil
			},
		}, false)
		var runs []int32
		for _, s := range p.steps {
			runs = append(runs, s.changes[0].RunsLeft)
		}
		if got := fmt.Sprint(len(p.renewals), " renewed, runs ", runs); got != c.want || len(p.errors) > 0 {
			t.Errorf("{%s}: %s, want %s; errors: %v", c.keys, got, c.want, p.errors)
		}
	}
}

func TestACancellationAfterTheEndStartsANewSeries(t *testing.T) {
	want, _ := jobOf(recordOf(t, "a", "every: 1d, count: 2").fields)
	h := httpapi.TopicHistory{Events: []httpapi.HistoryEvent{{Type: "cancelled", Position: "0.1.2"}}}
	if !want.wouldRepeat(pastOf(&h), longAgo) {
		t.Error("a record that an edit has ended starts again")
	}
	h.Events = append(h.Events, httpapi.HistoryEvent{Type: "cancel_missed"})
	if want.wouldRepeat(pastOf(&h), longAgo) {
		t.Error("the record stays ended after its cancellation")
	}
}

func TestTopicsRejectRecordsBeforeAnyChange(t *testing.T) {
	for config, want := range map[string]string{
		"chronos.schedule.enable=false":   "only once",
		"cleanup.policy=compact,delete":   `needs a "key"`,
		"max.message.bytes=100":           "max.message.bytes=100",
		"chronos.schedule.max.delay.ms=0": "every: asks for",
	} {
		if got := summaryOf(recordOf(t, "a", "every: 1h"), nil, false, config); !strings.Contains(got, want) {
			t.Errorf("%s: %s", config, got)
		}
	}
}

func TestOwners(t *testing.T) {
	mine := recordOf(t, "a", "every: 1h")
	byHand, forwarded := pendingOf(mine), pendingOf(mine)
	byHand.fields = withHeader(mine.fields, headerOwner, nil)
	forwarded.fields = withHeader(mine.fields, batch.HeaderPosition, []byte("0.1.2"))
	others := []*pending{pendingOf(recordOf(t, "ab", "every: 1h")), byHand}
	for _, old := range others {
		if got := summaryOf(mine, old, false); !strings.Contains(got, "--adopt") {
			t.Errorf("the record of %q is taken: %s", old.owner(), got)
		}
		if got := summaryOf(mine, old, true); got != "change header "+headerOwner {
			t.Errorf("--adopt with the record of %q: %s", old.owner(), got)
		}
	}
	own := pendingOf(mine)
	for name, want := range map[string]int{"a": 1, "": 0} {
		var p plan
		p.addPruned(name, append([]*pending{own, forwarded}, others...))
		if len(p.steps) != want || want == 1 && p.steps[0].pruned != own {
			t.Errorf("the file %q prunes %v", name, p.steps)
		}
	}
}
