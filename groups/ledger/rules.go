package ledger

import (
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// WaitingMax is the usual Rules.WaitingMax. WaitingMaxSmall is for a group whose coordinator cannot
// store large states.
const WaitingMax, WaitingMaxSmall = 2_000_000, 20_000

// Rules are what is configured for a group in a topic.
type Rules struct {
	Lock          time.Duration // for which a member has a record
	DeliveryLimit int16
	LocksMax      int // of all members together
	// WaitingMax is how many records may wait for a retry or a dead letter. With so many, no new ones
	// are handed out.
	WaitingMax int
	CanRenew   bool
	// Buries says that a record gets a dead letter before it is archived.
	Buries  bool
	Backoff Backoff
}

// Backoff says how long a record waits that was released, or whose lock has run out.
type Backoff struct {
	FirstMs, MaxMs int64 // without the first, none waits
	Factor         float64
	// Jitter is the share by which a wait is longer at most. None is ever shorter.
	Jitter float64
}

// afterMs returns the wait after so many deliveries. chance is from 0 to 1.
func (b Backoff) afterMs(count int16, chance float64) int64 {
	ms := float64(b.FirstMs) * math.Pow(b.Factor, float64(count-1))
	ms = min(ms, float64(max(b.MaxMs, b.FirstMs)))
	return int64(math.Ceil(ms * (1 + b.Jitter*chance)))
}

// Moment is one reading of the clock. Locks end with the process, and go by how long that has run;
// a backoff is stored, and goes by the time of day.
type Moment struct {
	Now     clock.UnixMs
	Running time.Duration
}
