package timer

import (
	"math"
	"sync/atomic"
	"time"
)

// LatenessBucketsMs are the upper bounds of the lateness histogram in milliseconds.
var LatenessBucketsMs = [...]float64{
	0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000,
}

// Stats is a snapshot of a schedule's counters.
type Stats struct {
	Pending      int64  // records not yet delivered
	PendingBytes int64  // size of the indexed records in the staging log
	NextDue      UnixMs // earliest due time, or a lower bound of it
	HasNext      bool   // whether NextDue is valid
	Delivered    int64  // records appended to the partition log since Open
	Settled      int64  // deliveries that Settle wrote into settlement batches since Open
	Retries      int64  // retries after a transient error, such as a full disk
	HeldBack     int64  // deliveries delayed by the clock check just before the append
	Rewinds      int64  // window resets after a backward clock step or a suspension
	WindowLength int64  // entries in memory: wheel, ready and in flight
	WindowBytes  int64  // memory that the window holds
	Cancelled    int64  // records cancelled since Open
	NoOpCancels  int64  // cancellations and moves since Open that had no effect
	Moved        int64  // records moved by an operator since Open
	Rebuilds     int64  // index rebuilds
	Rebuilt      int64  // staging-log records that the rebuilds read
	Paused       bool   // an operator has paused the deliveries
	Replaced     int64  // records replaced through their schedule ID since Open
	Expired      int64  // records dropped at their expiry since Open
	InFlight     int64  // entries delivered but not below the partition log's high watermark
	LoadedBytes  int64  // memory of the records that are loaded before their due time
	IndexLag     int64  // see Schedule.IndexLag
	// SortedBytes is the size of the sorted copies, and UnsortedBytes estimates the size of the
	// records that still need one.
	SortedBytes, UnsortedBytes int64
	// LatenessCount is a non-cumulative histogram over LatenessBucketsMs, with a final overflow
	// bucket. Lateness runs from a record's due time, or its append time if that is later, until the
	// schedule sees the delivery below the high watermark.
	LatenessCount [len(LatenessBucketsMs) + 1]int64
	LatenessSumMs float64       // sum of all observed lateness
	RebuildTime   time.Duration // total duration of the rebuilds
}

// counters holds the live values of Stats. Steps and Settle write them, and any goroutine may read
// them.
type counters struct {
	pending, nextDue                    atomic.Int64 // nextDue is MaxInt64 if none is pending
	pendingBytes, ended                 atomic.Int64
	delivered, settled, retries         atomic.Int64
	heldBack, rewinds                   atomic.Int64
	cancelled, noOpCancels              atomic.Int64
	replaced, expired, moved            atomic.Int64
	rebuilds, rebuiltRecords            atomic.Int64
	rebuildNanos                        atomic.Int64
	paused, hasDeferred                 atomic.Bool
	windowLength, windowBytes, inFlight atomic.Int64
	lateness                            [len(LatenessBucketsMs) + 1]atomic.Int64
	latenessSumMicros                   atomic.Int64
}

// Lateness is a histogram like Stats.LatenessCount.
type Lateness [len(LatenessBucketsMs) + 1]int64

// Totals sums the deliveries of several schedules, so that a reader need not visit each of them. It
// is safe for concurrent use.
type Totals struct {
	delivered atomic.Int64
	lateness  [len(Lateness{})]atomic.Int64
}

// Load returns the sums of Stats.Delivered and Stats.LatenessCount.
func (t *Totals) Load() (delivered int64, late Lateness) {
	for i := range late {
		late[i] = t.lateness[i].Load()
	}
	return t.delivered.Load(), late
}

func (t *Totals) addLateness(late *Lateness) {
	for i, n := range late {
		if n > 0 {
			t.lateness[i].Add(n)
		}
	}
}

// observe adds one sample to the lateness histogram, and returns its bucket.
func (c *counters) observe(late time.Duration) int {
	ms := float64(late) / float64(time.Millisecond)
	i := 0
	for i < len(LatenessBucketsMs) && ms > LatenessBucketsMs[i] {
		i++
	}
	c.lateness[i].Add(1)
	c.latenessSumMicros.Add(late.Microseconds())
	return i
}

// rebuilt counts an index rebuild.
func (c *counters) rebuilt(records int64, took time.Duration) {
	c.rebuilds.Add(1)
	c.rebuiltRecords.Add(records)
	c.rebuildNanos.Add(int64(took))
}

// perSecond returns a rate, or 0 if no time has passed.
func perSecond(n int64, took time.Duration) int64 {
	if took <= 0 {
		return 0
	}
	return int64(float64(n) / took.Seconds())
}

// count adds n to the counters and resets n.
func (c *counters) count(n *outcomeCounts) {
	c.cancelled.Add(n.cancelled)
	c.noOpCancels.Add(n.noOps)
	c.replaced.Add(n.replaced)
	c.expired.Add(n.expired)
	c.moved.Add(n.moved)
	*n = outcomeCounts{}
}

// snapshot returns the counters.
func (c *counters) snapshot() Stats {
	next := c.nextDue.Load()
	s := Stats{
		Pending:       c.pending.Load(),
		PendingBytes:  c.pendingBytes.Load(),
		Delivered:     c.delivered.Load(),
		Settled:       c.settled.Load(),
		Retries:       c.retries.Load(),
		HeldBack:      c.heldBack.Load(),
		Rewinds:       c.rewinds.Load(),
		WindowLength:  c.windowLength.Load(),
		WindowBytes:   c.windowBytes.Load(),
		InFlight:      c.inFlight.Load(),
		Cancelled:     c.cancelled.Load(),
		NoOpCancels:   c.noOpCancels.Load(),
		Replaced:      c.replaced.Load(),
		Expired:       c.expired.Load(),
		Moved:         c.moved.Load(),
		Rebuilds:      c.rebuilds.Load(),
		Rebuilt:       c.rebuiltRecords.Load(),
		RebuildTime:   time.Duration(c.rebuildNanos.Load()),
		Paused:        c.paused.Load(),
		LatenessSumMs: float64(c.latenessSumMicros.Load()) / 1000,
	}
	if next != math.MaxInt64 {
		s.NextDue, s.HasNext = UnixMs(next), true
	}
	for i := range c.lateness {
		s.LatenessCount[i] = c.lateness[i].Load()
	}
	return s
}
