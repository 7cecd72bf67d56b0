package httpapi

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/timer/history"
)

// eventOf converts an event of the schedule, and describes it.
func eventOf(e history.Event) HistoryEvent {
	out := HistoryEvent{
		Type: e.Kind.String(), AtMs: e.Time, Partition: e.Partition, Position: e.Position.String(),
		Recurring: e.Flags.Has(history.Recurs), DueMs: e.Due, ExpireMs: e.Expire,
	}
	by := "A producer"
	if e.Flags.Has(history.ByOperator) {
		by = anOperator
	}
	switch e.Kind {
	case history.Accepted:
		out.Description = "The server stored the record."
		if out.Recurring {
			out.Description = "The server stored the recurring record."
		}
	case history.Replaced:
		out.Description = "A later record with this ID replaced the earlier one."
	case history.Moved:
		out.DueMs, out.PreviousDueMs = e.NewDue, e.Due
		out.Description = "An operator changed the due time."
	case history.Cancelled:
		out.Description = by + " cancelled the record."
	case history.CancelMissed:
		out.Position = ""
		out.Description = "A cancellation found no pending record. It applies to the queued jobs."
		if e.Flags.Has(history.Unsure) {
			out.Description = "A cancellation arrived. It is not known whether a record was pending."
		}
	case history.Expired:
		out.Description = "The record was still pending at its expiry time, and was dropped. " +
			"Deliveries were paused or behind, the server was down, or the record was due too late."
	case history.Delivered:
		out.describeDelivery(e)
	case history.Ended:
		out.DueMs, out.Description = 0, "The schedule has no further run."
	case history.RunsMissed, history.RunSkipped:
		out.Type, out.Why, out.NextDueMs = eventSkipped, whySkipped(e), e.NewDue
		out.Description = "One or more runs were skipped" + skipCauses[out.Why] + "."
	case history.Paused:
		out.Description = "An operator paused the record."
	case history.Resumed:
		out.Description = "An operator resumed the record."
	case history.ExtraRun:
		out.Description = "An operator triggered an extra run."
	default: // A newer broker has sent it.
		out.Type, out.Description = fateUnknown, "This broker's version does not know the event."
	}
	return out
}

const anOperator = "An operator"

// IsByOperator reports whether a command has caused the event, and not a produced record.
func (out *HistoryEvent) IsByOperator() bool {
	return strings.HasPrefix(out.Description, anOperator)
}

func (out *HistoryEvent) describeDelivery(e history.Event) {
	out.Offset, out.LatenessMs = new(int64(e.Offset)), new(int64(e.Lateness()))
	what := "The record"
	switch {
	case e.Flags.Has(history.Extra):
		what = "The extra run"
	case out.Recurring:
		out.Run = int64(e.Position.Occurrence) + 1
		what = fmt.Sprintf("Run %d", out.Run)
	}
	out.Description = what + " was appended to the topic."
}

func whySkipped(e history.Event) string {
	switch {
	case e.Flags.Has(history.WhilePaused):
		return "paused"
	case e.Flags.Has(history.OverQuota):
		return "quota"
	case e.Kind == history.RunSkipped:
		return "too_late"
	default:
		return "missed"
	}
}
