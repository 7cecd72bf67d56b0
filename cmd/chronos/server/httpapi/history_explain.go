package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// This file adds to an event what only the rest of a topic's history shows.

// countedRunsMax limits the runs of a cron expression that one topic's history steps through.
const countedRunsMax = 100_000

// isOfRecord reports whether the event is about any run of the record at a position.
func (e *HistoryEvent) isOfRecord(partition int32, position string) bool {
	withoutRun := func(s string) string { return s[:strings.LastIndex(s, ".")+1] }
	return e.Partition == partition && withoutRun(e.Position) == withoutRun(position)
}

// explainExpiries gives each expiry the time that the acceptance of its record has, and its cause.
func (t *TopicHistory) explainExpiries() {
	for i := range t.Events {
		e := &t.Events[i]
		if e.Type != eventExpired {
			continue
		}
		at := slices.IndexFunc(t.Events, func(accepted HistoryEvent) bool {
			return accepted.ExpireMs != 0 && accepted.isOfRecord(e.Partition, e.Position)
		})
		if at < 0 {
			continue
		}
		e.ExpireMs, e.Description = t.Events[at].ExpireMs, "The record was dropped, because "
		if e.DueMs > e.ExpireMs {
			e.Description += "its due time was after its expiry time."
		} else {
			e.Description += "deliveries were held up from its due time until after its expiry time. " +
				"The topic was paused, or the server was down or behind."
		}
	}
}

// explainCancellations says which jobs a cancellation has reached that found no pending record. A
// cancelled job belongs to the first such cancellation after its delivery.
func (t *TopicHistory) explainCancellations() {
	var delivered []*HistoryEvent
	for i := range t.Events {
		switch e := &t.Events[i]; e.Type {
		case eventDelivered:
			delivered = append(delivered, e)
		case eventCancelled:
			delivered = nil
		case eventCancelMissed:
			if queues := t.queuesCancelledBy(e, delivered); len(queues) > 0 {
				e.Description = "A cancellation found no pending record, and cancelled the job in queue " +
					strings.Join(queues[:min(len(queues), namesInSentenceMax)], " and in queue ") + "."
			}
			delivered = nil
		}
	}
}

func (t *TopicHistory) queuesCancelledBy(
	c *HistoryEvent, delivered []*HistoryEvent,
) (names []string) {
	for _, q := range t.Queues {
		if slices.ContainsFunc(q.Jobs, func(j JobHistory) bool {
			// An operator's cancellation has no event, and may have dropped the job earlier.
			return (j.Cancelled || j.fate() == eventCancelled && j.AtMs >= c.AtMs) &&
				slices.ContainsFunc(delivered, func(d *HistoryEvent) bool {
					return d.Partition == j.Partition && *d.Offset == j.DeliveryOffset
				})
		}) {
			names = append(names, q.inSentence())
		}
	}
	return names
}

// countSkippedRuns counts the runs of each skip, newest first. Only a pending record has its rule.
func (t *TopicHistory) countSkippedRuns(records []pending.Record) {
	budget := countedRunsMax
	for i := len(t.Events) - 1; i >= 0; i-- {
		e := &t.Events[i]
		if e.Type != eventSkipped {
			continue
		}
		at := slices.IndexFunc(records,
			func(r pending.Record) bool { return e.isOfRecord(r.Partition, r.Position.String()) })
		wasMoved := slices.ContainsFunc(t.Events[:i], // The first run is then off the timetable.
			func(m HistoryEvent) bool { return m.PreviousDueMs != 0 && m.DueMs == e.DueMs })
		if at < 0 || wasMoved {
			continue
		}
		e.Runs = records[at].CountRuns(e.DueMs, e.NextDueMs, &budget)
		if e.Runs > 0 {
			verb := "were"
			if e.Runs == 1 {
				verb = "was"
			}
			e.Description = fmt.Sprintf("%s %s skipped%s.", output.CountOf(int64(e.Runs), "run"), verb,
				skipCauses[e.Why])
		}
		if limit := records[at].MaxLateness; e.Why == "too_late" && limit > 0 {
			e.Description += fmt.Sprintf(" That limit is %s. The topic was paused, or the server was "+
				"down or behind.", output.Distance(limit.Milliseconds()))
		}
	}
}
