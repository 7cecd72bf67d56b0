package queues

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/queues/keyorder"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// queueRound is a group with one worker and 100 ready jobs, as the monitor sees it.
type queueRound struct {
	groups.ShareOverview
	measurement
	config      metadata.QueueConfig
	httpWorkers int
}

func (r *queueRound) hold(offset int) {
	var b share.Builder
	b.Add(share.Span{First: batch.Offset(offset), Last: batch.Offset(offset), Phase: share.Acquired, Count: 1})
	r.Partitions = []share.Progress{{State: b.State(batch.Offset(offset + 1))}}
}

func TestStall(t *testing.T) {
	const never = -1
	for name, c := range map[string]struct {
		change      func(r *queueRound, second int)
		from, until int // the seconds in which the stall is reported
	}{
		"an idle worker":      {func(*queueRound, int) {}, 60, 999},
		"HTTP":                {func(r *queueRound, _ int) { r.Members, r.Subscribed, r.httpWorkers = 0, nil, 1 }, 60, 999},
		"quick failures":      {func(r *queueRound, s int) { r.hold(s) }, 60, 999},
		"a job finishes":      {func(r *queueRound, s int) { r.Totals.Accepted = int64(max(s-99, 0)) }, 60, 99},
		"a brake":             {func(r *queueRound, _ int) { r.IsBraking, r.Undelivered, r.Waiting = true, 0, 5 }, 60, 999},
		"no workers":          {func(r *queueRound, _ int) { r.Members = 0 }, never, never},
		"another topic":       {func(r *queueRound, _ int) { r.Subscribed = []string{"other"} }, never, never},
		"only waiting jobs":   {func(r *queueRound, _ int) { r.Undelivered, r.Waiting, r.Blocked = 0, 5, 5 }, never, never},
		"no leader":           {func(r *queueRound, _ int) { r.Undelivered, r.Ready = -1, 5 }, never, never},
		"paused":              {func(r *queueRound, _ int) { r.config.IsPaused = true }, never, never},
		"slow progress":       {func(r *queueRound, s int) { r.Totals.Accepted = int64(s / 50) }, never, never},
		"a rate of 1/h":       {func(r *queueRound, _ int) { r.config.Rate = 1.0 / 3600 }, never, never},
		"1/h for a key":       {func(r *queueRound, _ int) { r.config.KeyRate = 1.0 / 3600 }, never, never},
		"a rate of 1/min":     {func(r *queueRound, _ int) { r.config.Rate = 1.0 / 60 }, 180, 999},
		"one long job":        {func(r *queueRound, _ int) { r.hold(7) }, never, never},
		"long jobs that fail": {func(r *queueRound, s int) { r.hold(s / 90) }, never, never},
		"a brake that gives up jobs": {func(r *queueRound, s int) {
			r.IsBraking, r.Totals.DeadLettered = true, int64(s/2)
		}, 60, 999},
		"a long job after a stall": {func(r *queueRound, s int) {
			if s >= 100 {
				r.hold(7)
			}
		}, 60, 159},
	} {
		s, from, until := stall{}, never, never
		for second := range 1000 {
			r := queueRound{Members: 1, Subscribed: []string{"t"}}
			r.Topic, r.Undelivered = "t", 100
			c.change(&r, second)
			a := activityOf(&r.ShareOverview, r.httpWorkers, &r.config, []measurement{r.measurement})
			if s = s.next(a, time.Duration(second)*time.Second); s.isStalled() {
				if until = second; from == never {
					from = second
				}
			}
		}
		if from != c.from || until != c.until {
			t.Errorf("%s: reported from %d until %d, want %d and %d", name, from, until, c.from, c.until)
		}
	}
}

func TestBreachIsLoggedOnceAndOutdatedKeysAreForgotten(t *testing.T) {
	var w keyWatch
	put := func(partition, partitions int32, at time.Duration) *keyorder.Breach {
		keys := []keyorder.Placement{keyorder.Place([]byte("k"), partition, partitions)}
		return w.judge([]keySample{{"t", partitions, keyorder.Client{ID: "c"}, keys, nil}}, at)[subject{topic: "t"}]
	}
	if put(0, 2, 0) != nil || put(1, 3, 0) != nil || put(2, 3, sampleLifetime) != nil {
		t.Fatal("a key from before a change of the partitions, or from an old sample, is a breach")
	}
	if b := put(0, 3, sampleLifetime); b == nil || !strings.Contains(b.String(), "partitions 0 and 2") {
		t.Fatalf("the breach is %v", b)
	}
	if put(0, 3, sampleLifetime) != nil || put(1, 3, sampleLifetime) != nil {
		t.Error("a breach that goes on is logged again")
	}
}
