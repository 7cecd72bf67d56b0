package ledger

import (
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// WaitingMax is the usual Rules.WaitingMax. WaitingMaxSmall is for a group whose coordinator cannot
// store large states.
const WaitingMax, WaitingMaxSmall = 2_000_000, 20_000

// BacklogMax is the usual Rules.BacklogMax, and stays below the number of records that a stored
// state can have. BacklogMaxSmall goes with WaitingMaxSmall.
const BacklogMax, BacklogMaxSmall = 4_000_000, 100_000

// Rules is the delivery configuration of a group for one topic.
type Rules struct {
	Lock          time.Duration // acquisition lock timeout
	DeliveryLimit int16
	LocksMax      int // limit on acquired records per partition, over all members
	// WaitingMax is how many records may be blocked, or wait for a retry or a dead letter. No new
	// records are delivered while LocksMax + WaitingMax records are unfinished.
	WaitingMax int
	// BacklogMax is how many unfinished and unread records may come before one that is dropped.
	BacklogMax int
	CanRenew   bool
	// TimeLimit bounds an attempt, unless it is 0. See time_limit.go.
	TimeLimit time.Duration
	// WritesDeadLetters means that a rejected or exhausted record is written to the dead-letter topic
	// before it is archived.
	WritesDeadLetters bool
	// IsAutomatic means that the server has chosen that topic. A Kafka client's own rejection then
	// drops its record, as in Kafka.
	IsAutomatic bool
	Backoff     Backoff
	// OrdersByKey delivers the records with the same key one at a time, in offset order.
	OrdersByKey bool
	// LimitsConcurrency makes every lock exclusive; see entry.isExclusive.
	LimitsConcurrency bool
	Keys              KeyRules
	// IsUnique drops a record that was appended while one with its schedule ID was unfinished.
	IsUnique bool
	// SparesBelow is the share.Span.SparedBelow of an attempt that ends now. It must be current
	// whenever one can end.
	SparesBelow batch.Offset
}

// Backoff configures the delay before a record is retried after a release or a lock expiry.
type Backoff struct {
	FirstMs, MaxMs int64 // FirstMs == 0 disables the backoff
	Factor         float64
	// Jitter is the largest fraction by which a delay is randomly extended. A delay is never
	// shortened.
	Jitter float64
}

// afterMs returns the delay after count attempts. random is between 0 and 1.
func (b Backoff) afterMs(count int16, random float64) int64 {
	ms := float64(b.FirstMs) * math.Pow(b.Factor, float64(count-1))
	ms = min(ms, float64(max(b.MaxMs, b.FirstMs)))
	return int64(math.Ceil(ms * (1 + b.Jitter*random)))
}

// Moment is one reading of the clock. Locks do not outlive the process, so they use the monotonic
// time Running. Backoffs are stored, so they use the wall-clock time Now.
type Moment struct {
	Now     clock.UnixMs
	Running time.Duration
}
