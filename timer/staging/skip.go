package staging

import (
	"fmt"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// Cause is the reason why a command skips runs of a recurring record.
type Cause uint8

// These values are stored in the staging log.
const (
	// CauseNone is also the cause of the runs that an outage or the pause of a topic skips.
	CauseNone Cause = 0
	// CauseTooLate means that a run exceeded Recurrence.MaxLateness. It goes with OpSkip.
	CauseTooLate Cause = 1
	// CausePaused means that the record was paused. It goes with OpSkip.
	CausePaused Cause = 2
	// CauseOverQuota means that the owner's quota allowed no earlier run. It goes with OpNext or
	// OpEnd.
	CauseOverQuota Cause = 3
)

// causeShift is the bit offset of the cause in the first byte of a command.
const causeShift = 5

// String returns the cause's name. The text is part of the output format of chronos log.
func (c Cause) String() string {
	if c > CauseOverQuota {
		return fmt.Sprintf("Cause(%d)", uint8(c))
	}
	return [...]string{"", "too late", "paused", "over quota"}[c]
}

// Skip returns the command that skips the run with key k, which was scheduled for the given time,
// and all later runs up to the time upTo. Skipped runs do not use up the count.
func (r Recurrence) Skip(k entry.Key, id string, scheduled, upTo UnixMs, cause Cause) Command {
	due, ok, _ := r.Next(k.Occurrence, scheduled, max(upTo, k.Due)) // An error ends the record.
	if !ok {
		due = entry.Never
	}
	return Command{Op: OpSkip, Key: k, Due: due, ID: []byte(id), Cause: cause}
}

// Scheduled returns the time by the rule of occurrence n of a recurring record, given the
// originally scheduled time in its due-time override. A first run that was never skipped has its
// key's time there, which is the append time if the due time was in the past.
func (d Decision) Scheduled(n entry.Occurrence, override UnixMs) UnixMs {
	if n == 0 && override == d.DeliverFrom() {
		return d.firstScheduled()
	}
	return override
}

// DueOf returns the time for which the current run of an entry is due. That of a first run may be
// before its key's time, and a pause and a resume must not change it.
func (d Decision) DueOf(e entry.Entry) UnixMs {
	switch {
	case !e.HasOverride():
		return d.Due
	case e.Flags.Has(entry.Recurs) && e.Occurrence == 0 && e.Due == d.DeliverFrom():
		return d.Due
	default:
		return e.Due
	}
}
