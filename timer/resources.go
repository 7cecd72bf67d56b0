package timer

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/timer/budget"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file divides a node's memory and CPUs among its schedules. A step is one round of a
// schedule's work. The window holds the index entries that are due soon in memory.

// Limits is the memory budget of all schedules of a node. The zero value stands for the defaults.
// Tests set all fields to small values.
type Limits struct {
	Entries     int // entries in the windows
	AheadBytes  int // records that are loaded before they are due
	FlightBytes int // deliveries that are not committed; any other append may wait behind them
	Unapplied   int // staged records that the index lacks, before producers wait
	SortBytes   int // records that are being sorted, which is also the size of a sorted file
	JobIDBytes  int // filters of the IDs that share groups may still have jobs for
	// LeadMs is how long before their due time records are loaded.
	LeadMs UnixMs
	// BusySteps is the number of steps in quick succession from which a loop rests. 0 means never.
	BusySteps int
	// ClaimHeldFor is the least time for which a share group's claim holds the floor. 0 stands for
	// jobfloor.ClaimHeldFor.
	ClaimHeldFor time.Duration
	// RecentJobs is the number of a topic's last records that no mark passes. 0 stands for recentJobs.
	RecentJobs int
	Paths      *Paths // optional
}

// Paths tells a simulation how often the rarer paths were taken.
type Paths struct {
	Rests       atomic.Int64 // commits that have waited for a rest
	Takeovers   atomic.Int64
	NeededPins  atomic.Int64 // lookups in which only a pin has shown that an ID may have a job
	DeletedRows atomic.Int64
	// Recalls counts the readings of a topic's trails, and RecalledCutoffs what they have found.
	Recalls, RecalledCutoffs atomic.Int64
}

// DefaultLimits returns the limits for which the zero value stands.
func DefaultLimits() Limits { return defaultLimits }

var defaultLimits = Limits{
	Entries: 262_144, AheadBytes: 32 << 20, FlightBytes: 8 << 20, Unapplied: 65_536,
	SortBytes: 32 << 20, JobIDBytes: 64 << 20, LeadMs: 3000, BusySteps: 32,
}

const (
	// A step is long, and waits for its turn, if it has more records or more due bytes than this.
	shortRecordsMax = 64
	shortBytesMax   = 64 << 10
	// longStepsMax and loadsMax bound the long steps and the loads that run at once while others are
	// blocked. Each has a few MiB of buffers.
	longStepsMax, stepPatience = 16, 40 * time.Millisecond
	loadsMax, loadPatience     = 8, 50 * time.Millisecond
)

// Resources holds what the schedules of a node share. It is safe for concurrent use.
type Resources struct {
	limits                            Limits
	entries, ahead, flight, unapplied *budget.Pool
	jobIDs                            *budget.Pool
	steps, loads, sorts, filters      *budget.Turns
	jobReads                          *budget.Turns
	isDiskShort                       atomic.Bool // see CheckDisk
	laggards                          laggards
}

// NewResources returns the resources of one node.
func NewResources(l Limits) *Resources {
	if l == (Limits{}) {
		l = defaultLimits
	}
	cpus := runtime.GOMAXPROCS(0)
	return &Resources{
		limits:  l,
		entries: budget.NewPool(l.Entries), ahead: budget.NewPool(l.AheadBytes),
		flight: budget.NewPool(l.FlightBytes), unapplied: budget.NewPool(l.Unapplied),
		jobIDs: budget.NewPool(l.JobIDBytes),
		steps:  budget.NewTurns(max(cpus-1, 1), longStepsMax, stepPatience),
		loads:  budget.NewTurns(max(cpus/2, 1), loadsMax, loadPatience),
		sorts:  budget.NewTurns(1, 1, 0), filters: budget.NewTurns(1, 1, 0),

		jobReads: budget.NewTurns(1, 1, 0),
	}
}

// shares is one schedule's part of the Resources.
type shares struct{ entries, ahead, flight, unapplied, jobIDs *budget.Share }

func (r *Resources) join() shares {
	return shares{
		r.entries.Join(), r.ahead.Join(), r.flight.Join(), r.unapplied.Join(), r.jobIDs.Join(),
	}
}

func (s shares) leave() {
	for _, share := range []*budget.Share{s.entries, s.ahead, s.flight, s.unapplied, s.jobIDs} {
		share.Leave()
	}
}

// scratch has the buffers whose content does not outlive a step. A long step borrows them, so that
// a thousand schedules do not each keep those of their largest step.
type scratch struct {
	builder     staging.DeliveryBuilder
	reader      recordReader
	late        []UnixMs        // LateFrom of the records in builder
	withOptions []optionsRecord // the records with schedule options in builder
	jobHashes   []uint64
	change      index.Change
	command     []staging.Command
	ids         []byte // the IDs in command, or that of a delivery which commits
	lastRun     lastRun
}

// spares keeps the memory of unused values for all schedules.
type spares[T any] struct{ pool sync.Pool }

// A burst would otherwise allocate one of each for every run.
var (
	spareInFlight spares[inFlightRecord]
	spareDeferred spares[deferredEntry]
)

// take returns a zero value.
func (s *spares[T]) take() *T {
	if v, ok := s.pool.Get().(*T); ok {
		return v
	}
	return new(T)
}

// giveBack takes a value that nobody uses any more.
func (s *spares[T]) giveBack(v *T) {
	var zero T
	*v = zero
	s.pool.Put(v)
}

type borrowed struct {
	scratch scratch
	buffer  changeBuffer
}

var spareBuffers = sync.Pool{New: func() any { return &borrowed{buffer: newChangeBuffer()} }}

// borrowBuffers replaces the step's buffers with large ones, until giveBack is called.
func (s *Schedule) borrowBuffers() (giveBack func()) {
	st, ap, b := &s.step, s.step.applier, spareBuffers.Get().(*borrowed)
	swap := func() {
		st.scratch, b.scratch = b.scratch, st.scratch
		ap.changeBuffer, b.buffer = b.buffer, ap.changeBuffer
	}
	swap()
	return func() {
		isEmpty := ap.length() == 0 // After an error, the applier is not used again.
		swap()
		if isEmpty {
			spareBuffers.Put(b)
		}
	}
}

// hasLongStep reports whether the next step has much to do. The caller has the step lock.
func (s *Schedule) hasLongStep() bool {
	st, to := &s.step, s.watermarks()
	records := int(to.staging-st.applied.Staging) + st.deferred.entries.Len()
	if st.role != roleLeader {
		return st.role == roleFollower &&
			records+int(to.partitionLog-st.applied.PartitionLog) > shortRecordsMax
	}
	now := s.wall()
	records += st.window.InFlight()
	// A load is bounded, and must not make the timers that are in the window wait for a turn.
	if l, loads := st.window.NextLoad(now); loads && !st.suspended && st.window.Len() == 0 {
		_, soon := s.summary.Estimate(l.From.Due, l.Horizon)
		records += int(soon)
	}
	return st.window.HasMoreDueThan(now, shortRecordsMax-records, shortBytesMax)
}
