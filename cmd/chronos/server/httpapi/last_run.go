package httpapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/history"
)

// This file adds the last run to the recurring records of a list. It looks up each record's events,
// and then asks the queues once, for one job of each record.

const (
	// lastRunsMax is the size of a page with last runs.
	lastRunsMax = 100
	// lastRunLookupsMax bounds the concurrent lookups of one page.
	lastRunLookupsMax = 8
	// lastRunWaitMax bounds the lookups, so that a lost broker does not fail the list.
	lastRunWaitMax = 3 * time.Second
)

// LastRun says what became of the latest run of a recurring record.
type LastRun struct {
	Outcome string       `json:"outcome"`
	Summary string       `json:"summary"`
	AtMs    clock.UnixMs `json:"at_ms,omitempty"` // of the delivery or the skip
}

// outcomesWorstFirst decides between the queues of a run, so that a success hides no failure.
var outcomesWorstFirst = []string{
	fateDead, eventExpired, "dropped", eventCancelled, "retrying", "blocked", "ready", "running",
	"completed",
}

// addLastRuns completes the recurring records of a page, which was made from records.
func (c *call) addLastRuns(page []Schedule, records []pending.Record) {
	ctx, cancel := context.WithTimeout(c.ctx, lastRunWaitMax)
	defer cancel()
	histories := make([]pending.History, len(records)) // without a Topic if the lookup has failed
	task.Each(len(records), lastRunLookupsMax, func(i int) {
		r := &records[i]
		if !r.Recurs() || r.ID == "" {
			return
		}
		found, err := c.Schedules.HistoryOf(ctx, pending.HistoryQuery{ID: r.ID, Topic: r.Topic})
		if err == nil && len(found) == 1 && len(found[0].Unavailable) == 0 {
			histories[i] = pending.History{Topic: r.Topic, Events: lastRunIn(found[0].Events)}
		}
	})
	queues := c.Shares.QueueHistories(c.ctx, histories, c.seesGroup, c.seesTopic)
	for i := range records {
		if records[i].Recurs() {
			page[i].LastRun = new(c.lastRunOf(&records[i], &histories[i], &queues))
		}
	}
}

// lastRunIn returns the event of the last run, if there is one. The runs that an outage has cost
// are logged after the late run that stands in for them, so they do not count.
func lastRunIn(events []history.Event) []history.Event {
	for i, e := range slices.Backward(events) {
		if e.Kind == history.Delivered || e.Kind == history.RunSkipped {
			return events[i : i+1]
		}
	}
	return nil
}

func (c *call) lastRunOf(r *pending.Record, h *pending.History, all *jobs.QueueHistories) LastRun {
	isOurs := func(gap jobs.QueueGap) bool { return gap.Topic == r.Topic }
	switch runs := r.Position.Occurrence; {
	case r.ID == "":
		return LastRun{fateUnknown, "Only a record with a schedule ID has a history.", 0}
	case h.Topic == "" || slices.ContainsFunc(all.Gaps, isOurs):
		return LastRun{fateUnknown, "A part of the history is unavailable.", 0}
	case len(h.Events) == 0 && runs == 0:
		return LastRun{"none", "The record has had no regular run since it was declared or edited.", 0}
	case len(h.Events) == 0:
		return LastRun{fateUnknown, fmt.Sprintf("Run %d was delivered, but history does not have it; "+
			"see the topic config chronos.schedule.history.ms.", runs), 0}
	}
	t := c.topicHistoryOf(h, all)
	e := &t.Events[0]
	if e.Type == eventSkipped {
		return LastRun{eventSkipped, "The run was skipped" + skipCauses[e.Why] + ".", e.AtMs}
	}
	_, clause := t.jobsOf(e.delivery())
	last := LastRun{eventDelivered, "The run was delivered" + clause + ".", e.AtMs}
	for _, outcome := range outcomesWorstFirst {
		if t.has(e.delivery(), func(j *JobHistory) bool { return j.fate() == outcome }) {
			last.Outcome = outcome
			break
		}
	}
	return last
}
