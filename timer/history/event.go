package history

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// The bounds of a lookup, which returns the newest events or notes.
const (
	// EventsMax is the size of a page of one ID's events.
	EventsMax = 100
	// NotesMax bounds the notes of one offset.
	NotesMax = 4096
	// NoteBytesMax bounds Note.Data.
	NoteBytesMax = 64 << 10
)

// Kind says what happened. The values are stored, and sent between brokers.
type Kind uint8

// The kinds of events.
const (
	Accepted     Kind = 1 + iota // a record with the ID became pending
	Replaced                     // a later record with the ID removed the record
	Moved                        // the due time changed from Due to NewDue
	Cancelled                    // a cancellation removed the record
	CancelMissed                 // a cancellation found no pending record
	Expired                      // the record was not delivered before its expiry time
	Delivered                    // the record, or one run of it, is in the partition log
	Ended                        // a recurring record has no further run
	RunsMissed                   // runs fell into an outage, a pause of the topic or a quota's wait
	Paused                       // an operator paused the recurring record
	Resumed                      // an operator resumed it
	ExtraRun                     // an operator requested an extra run, which has its own position
	RunSkipped                   // runs were too late, or their record was paused
	noted                        // the raw event holds a Note
)

var kindNames = [...]string{
	Accepted: "accepted", Replaced: "replaced", Moved: "moved", Cancelled: "cancelled",
	CancelMissed: "cancel_missed", Expired: "expired", Delivered: "delivered", Ended: "ended",
	RunsMissed: "runs_missed", Paused: "paused", Resumed: "resumed", ExtraRun: "extra_run",
	RunSkipped: "run_skipped", noted: "note",
}

// String returns the kind's name. The text is part of output formats and must not be reworded.
func (k Kind) String() string {
	if k < Accepted || k > noted {
		return fmt.Sprintf("Kind(%d)", uint8(k))
	}
	return kindNames[k]
}

// hasNewDue reports whether events of the kind use Event.NewDue.
func (k Kind) hasNewDue() bool { return k == Moved || k == RunsMissed || k == RunSkipped }

// Flags qualify an event. The values are stored, and sent between brokers.
type Flags uint16

const (
	// Recurs marks the events of a recurring record.
	Recurs Flags = 1 << iota
	// ByOperator marks the effect of a command, as opposed to that of a produced record.
	ByOperator
	// Elsewhere marks a cancellation or replacement that another partition has accepted.
	Elsewhere
	// Forwarded marks a cancellation that was also sent to other partitions.
	Forwarded
	// Unsure marks a raw event that a rebuild has derived from a log from which cleaning may have
	// removed the affected record. After Resolve only a CancelMissed has it: it is unknown whether a
	// record was pending.
	Unsure
	// NotFound marks a raw event whose command found no record. Resolve decides whether it counts.
	NotFound
	// OverQuota marks the RunsMissed that a quota has caused.
	OverQuota
	// WhilePaused marks the RunSkipped of a paused record, and the Accepted of one that starts paused.
	WhilePaused
	// Extra marks the events of an extra run.
	Extra
	// hasExpire is set only in the encoding, if Event.Expire follows.
	hasExpire
	// OfID marks an operator's cancellation of the whole ID, as opposed to one of a pending record.
	OfID
)

// Has reports whether any flag of mask is set.
func (f Flags) Has(mask Flags) bool { return f&mask != 0 }

// Event is one thing that happened to a schedule ID.
type Event struct {
	Kind      Kind   `json:"Kind"`
	Flags     Flags  `json:"Flags"`
	Time      UnixMs `json:"Time"`
	Partition int32  `json:"Partition"` // not stored; set by the query
	// Position identifies the record, and its Occurrence counts the runs from 0. A CancelMissed has
	// neither a position nor a due time.
	Position entry.Position `json:"Position"`
	Due      UnixMs         `json:"Due"`
	// NewDue is the new due time of a Moved. RunsMissed and RunSkipped cover the runs from Due on and
	// before NewDue, which is the next run, or 0 if there is none.
	NewDue UnixMs `json:"NewDue"`
	// Expire is the expiry time of an Accepted, or 0 if the record has none.
	Expire UnixMs `json:"Expire,omitempty"`
	// Offset is the partition-log offset of a Delivered. For the other kinds it is the staging offset
	// of the record or command that caused the event.
	Offset Offset `json:"Offset"`
}

// CancelsID reports whether the event is a cancellation of the ID, which also applies to the jobs
// of earlier records.
func (e *Event) CancelsID() bool {
	return e.Kind == CancelMissed ||
		e.Kind == Cancelled && (!e.Flags.Has(ByOperator) || e.Flags.Has(OfID))
}

// Lateness returns the milliseconds from the due time to a delivery.
func (e *Event) Lateness() UnixMs { return max(e.Time-e.Due, 0) }

// Note is opaque data that a share group stores under a partition-log offset.
type Note struct {
	Offset Offset
	Time   UnixMs
	Data   []byte
}

// Ends holds one offset for each of the two logs.
type Ends struct{ Staging, PartitionLog Offset }

// covers reports whether the cause of e lies below the ends.
func (n Ends) covers(e *Event) bool {
	if e.Kind == Delivered {
		return e.Offset < n.PartitionLog
	}
	return e.Offset < n.Staging
}

func (n Ends) reaches(o Ends) bool { return n.union(o) == n }

func (n Ends) union(o Ends) Ends {
	return Ends{max(n.Staging, o.Staging), max(n.PartitionLog, o.PartitionLog)}
}
