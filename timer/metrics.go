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
	Pending      int64  // records that wait
	PendingBytes int64  // bytes of the staging log that the entries of the index need
	NextDue      UnixMs // due time of the first of them, exact or a lower bound
	HasNext      bool   // whether NextDue means anything
	Delivered    int64  // records appended to the partition log since Open
	Settled      int64  // deliveries that Settle wrote into settlement batches since Open
	Retries      int64  // delivery appends that failed for space and were put back
	HeldBack     int64  // deliveries put back because the clock stepped back before the append
	Rewinds      int64  // times the window was thrown away after the clock stepped back
	WindowLength int64  // entries in memory: wheel, ready and in flight
	WindowBytes  int64  // memory that the window holds
	Cancelled    int64  // records dropped by a cancel since Open
	IdleCancel   int64  // cancels and other commands since Open of what was gone, or just delivered
	Moved        int64  // records moved by an operator since Open
	Rebuilds     int64  // times Open made the index anew from the logs
	Rebuilt      int64  // records of the staging log that it read for that
	Paused       bool   // an operator has paused the deliveries
	Replaced     int64  // records replaced by one with their id since Open
	Expired      int64  // records dropped at their expiry since Open
	InFlight     int64  // entries delivered but not below the partition log's high watermark
	// LatenessCount counts observed lateness by bucket of LatenessBucketsMs, not cumulative; the
	// last element counts what is above all bounds. Lateness is the time at which the schedule saw
	// a delivery below the high watermark, minus its due time, or minus its append time if it was
	// due by then.
	LatenessCount [len(LatenessBucketsMs) + 1]int64
	LatenessSumMs float64       // sum of all observed lateness
	RebuildTime   time.Duration // that Open took for Rebuilds
}

// counters are the live form of Stats: written by the step (Settled by Settle), read by anyone.
type counters struct {
	pending, nextDue                    atomic.Int64 // nextDue is MaxInt64 when nothing waits
	pendingBytes                        atomic.Int64
	delivered, settled, retries         atomic.Int64
	heldBack, rewinds                   atomic.Int64
	cancelled, idleCancels              atomic.Int64
	replaced, expired, moved            atomic.Int64
	rebuilds, rebuiltRecords            atomic.Int64
	rebuildNanos                        atomic.Int64
	paused                              atomic.Bool
	windowLength, windowBytes, inFlight atomic.Int64
	lateness                            [len(LatenessBucketsMs) + 1]atomic.Int64
	latenessSumMicros                   atomic.Int64
}

// observe takes one lateness.
func (c *counters) observe(late time.Duration) {
	ms := float64(late) / float64(time.Millisecond)
	i := 0
	for i < len(LatenessBucketsMs) && ms > LatenessBucketsMs[i] {
		i++
	}
	c.lateness[i].Add(1)
	c.latenessSumMicros.Add(late.Microseconds())
}

// rebuilt takes note of an index that was made anew.
func (c *counters) rebuilt(records int64, took time.Duration) {
	c.rebuilds.Add(1)
	c.rebuiltRecords.Add(records)
	c.rebuildNanos.Add(int64(took))
}

// perSecond is a rate; 0 when no time has passed.
func perSecond(n int64, took time.Duration) int64 {
	if took <= 0 {
		return 0
	}
	return int64(float64(n) / took.Seconds())
}

// count adds what became of records, and empties n.
func (c *counters) count(n *settledCount) {
	c.cancelled.Add(n.cancelled)
	c.idleCancels.Add(n.idle)
	c.replaced.Add(n.replaced)
	c.expired.Add(n.expired)
	c.moved.Add(n.moved)
	*n = settledCount{}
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
		IdleCancel:    c.idleCancels.Load(),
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
