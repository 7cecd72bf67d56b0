package timer

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/window"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log; names say which.
type Offset = batch.Offset

// Sink takes what a schedule appends. Its calls stamp offset and epoch of b in place, and return
// the log's end behind it. An error that wraps log.ErrNoSpace leaves the records armed; any other
// but ErrFenced and ErrNotLeader ends the schedule. They are called with the lock of the schedule's
// step held, so they must not wait for a step; b is valid until they return.
type Sink interface {
	// Deliver appends b to the partition log, if allowed says so. It must ask with the lock held
	// under which staged batches are appended and told to Fence, and return ErrFenced if not
	// allowed.
	Deliver(b batch.Batch, allowed func() bool) (end Offset, err error)
	// Command appends b to the staging log.
	Command(b batch.Batch) (end Offset, err error)
}

// The defaults and bounds of a Schedule.
const (
	TickMsDefault        = 1
	WheelSlotsDefault    = 65_536
	WindowMaxDefault     = 262_144
	MaxBatchBytesDefault = 1 << 20

	// followBytesMax bounds the staged bytes taken in by one step.
	followBytesMax = 4 << 20
	// followPace is the time for each entry, removal and id that is taken in while the index is
	// behind: 50,000 a second. Who stages fewer does not notice, for followSlack is not waited for.
	followPace  = 20 * time.Microsecond
	followSlack = 2 * time.Millisecond
	// deliveriesMax bounds the delivery batches of one step, so that followers of the logs and
	// those who wait for NowDone hear of it in between.
	deliveriesMax = 16
	// deliveryRecordsMax bounds the records of one delivery batch.
	deliveryRecordsMax = 32_768

	// A delivery that met a full disk is tried again after retryFirstMs, then after twice that, up
	// to retryMaxMs.
	retryFirstMs UnixMs = 100
	retryMaxMs   UnixMs = 5000
)

// Options are what a Schedule needs. Zero values of the numbers mean the defaults.
type Options struct {
	Partition index.PartitionNumber
	Staging   *log.Log // the staging log, recovered to its end; Open flushes it
	Visible   *log.Log // the partition log, likewise
	Index     index.Index
	Clock     clock.Clock
	Sink      Sink
	// Trusts says whether the clock can be trusted now; nothing is delivered while it cannot. nil:
	// always.
	Trusts func() bool

	TickMs        int        // wakes are rounded up to multiples of it; default 1
	WheelSlots    int        // ticks that the wheel spans; default 65,536
	WindowMax     int        // most entries in memory; default 262,144
	MaxBatchBytes func() int // largest delivery; at most 1 MiB, the default
	// Codec is the topic's compression.type with its level; false: as produced.
	Codec func() (compression.Codec, compression.Level, bool)

	LastDeliveryMs UnixMs // greatest timestamp of a delivery so far: the next is not below it

	// OnNowDone is called by the step that moved NowDone. visibleEnd is the partition log's end
	// after the deliveries that moved it. Advance, NowDone, SettledTo and Stats may be called
	// from it.
	OnNowDone func(done Offset, visibleEnd Offset)
	// OnRebuild is called while Open makes the index anew: first with how many bytes it will read,
	// then with how many it has read.
	OnRebuild func(ahead, read int)
	// OnFailure is called once when the loop stops because a step failed.
	OnFailure func(err error)

	// Replicated says that the ends of the logs may not be committed. Open then reads nothing: Follow
	// says up to where, and Lead when to deliver.
	Replicated bool

	Logger *zap.Logger
	Manual bool // no loop: the caller calls Step
}

// EnsureDefaults fills what is zero.
func (o *Options) EnsureDefaults() {
	if o.TickMs == 0 {
		o.TickMs = TickMsDefault
	}
	if o.WheelSlots == 0 {
		o.WheelSlots = WheelSlotsDefault
	}
	if o.WindowMax == 0 {
		o.WindowMax = WindowMaxDefault
	}
	if o.MaxBatchBytes == nil {
		o.MaxBatchBytes = func() int { return MaxBatchBytesDefault }
	}
	if o.Codec == nil {
		o.Codec = func() (compression.Codec, compression.Level, bool) {
			return compression.None, 0, false
		}
	}
	if o.OnNowDone == nil {
		o.OnNowDone = func(Offset, Offset) {}
	}
	if o.OnRebuild == nil {
		o.OnRebuild = func(int, int) {}
	}
	if o.OnFailure == nil {
		o.OnFailure = func(error) {}
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Trusts == nil {
		o.Trusts = func() bool { return true }
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
}

// Validate refuses what cannot work.
func (o *Options) Validate() error {
	switch {
	case o.Staging == nil || o.Visible == nil || o.Index == nil || o.Sink == nil:
		return errors.New("timer: Staging, Visible, Index and Sink must all be set")
	case o.TickMs < 1 || o.TickMs > 60_000:
		return fmt.Errorf("timer: TickMs is %d; use 0 for the default or 1 to 60000", o.TickMs)
	case o.WheelSlots < 256 || o.WheelSlots > 1<<24:
		return fmt.Errorf("timer: WheelSlots is %d; use 0 for the default or 256 to %d",
			o.WheelSlots, 1<<24)
	case o.WindowMax < 16:
		return fmt.Errorf("timer: NearMax is %d; use 0 for the default or at least 16", o.WindowMax)
	}
	return nil
}

// storage is where a schedule keeps things, as its Options say.
type storage struct {
	stagingLog, partitionLog *log.Log
	index                    index.Index
	partition                index.PartitionNumber
}

// Schedule delivers the pending records of one partition. All work is done in steps (Step), one
// at a time; the methods that other goroutines call read atomics.
type Schedule struct {
	storage
	o      Options
	logger *zap.Logger

	quotedIDs atomic.Bool // set when the index is recovered

	// marking is held to raise both high watermarks, and to read them as a pair.
	marking   lockorder.Mutex[lockorder.Leaf]
	stagingHW atomic.Int64 // raised by Advance
	visibleHW atomic.Int64 // raised by Advance
	landing   atomic.Int64 // visibleHW at which a step has something to do; set by steps
	nowDone   atomic.Int64 // set by steps
	settledTo atomic.Int64 // set by steps and by Settle, only upwards
	landedTo  atomic.Int64 // applied.Visible, for Settle
	lastMs    atomic.Int64 // greatest timestamp of a delivery; set by steps
	stats     counters

	wake    chan struct{} // capacity 1: something may be there to do
	stop    chan struct{} // closed by Close
	stopped chan struct{} // closed by the loop's end; nil without a loop
	closing sync.Once

	settling lockorder.Mutex[lockorder.ScheduleSettling] // one Settle at a time
	cleaning struct {                                    // one Clean at a time
		lockorder.Mutex[lockorder.ScheduleCleaning]
		last cleaned
	}
	fence *fence

	futures *commandFutures

	waiting struct { // what belongs together; set by steps
		lockorder.Mutex[lockorder.Leaf]
		low      entry.Key
		pending  int64
		followed Offset
	}
	step struct { // held for a whole step, I/O included; the fields below are the step's own
		lockorder.Mutex[lockorder.ScheduleStep]
		failed         error // first error; every later step returns it
		role           role
		follower       follower
		applied        index.Applied
		window         *window.Window
		dueNow         window.Outstanding // by the partition log: until delivered
		dueNowUnlanded window.Outstanding // the same records, until their delivery has landed
		builder        staging.DeliveryBuilder
		readAhead      readAhead
		late           []UnixMs     // scratch: LateFrom of the records in builder
		change         index.Change // scratch
		applier        *applier
		awaiting       *awaiting
		holds          holds
		found          Offset // the end of the partition log at the start
		lives          lives  // before the start
		// inFlight are the deliveries in flight of records with terms, withTerms those in builder.
		inFlight  map[entry.Position]*termsInFlight
		withTerms []termsRecord     // scratch
		sending   []entry.Entry     // the records of the delivery that is being appended
		drops     []entry.Entry     // doomed entries that a load has met
		touched   *touched          // while the staging log is cleaned; else nil
		command   []staging.Command // scratch
		// hasCleaned says that a relocation which the index has is of a pass since the start.
		hasCleaned bool

		doubted   bool   // the clock is not trusted
		suspended bool   // nothing is delivered
		rewinding bool   // the clock stepped back: reset the window once no flight is left
		stalled   bool   // staged batches could not be read for want of a file handle
		retryAt   UnixMs // no delivery before it: the disk was full, or no file could be opened
		backoff   UnixMs // the last wait for space in ms; 0 when the last delivery succeeded
		wakeAt    UnixMs // when the loop must look again; never: not before Advance
		// followAt is when what was taken in while the index was behind has had its time, by
		// Clock.Elapsed: no staged batch is taken long before it.
		followAt time.Duration
	}
}

// Open recovers the schedule from the index and the two logs. It delivers nothing yet.
func Open(o Options) (*Schedule, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	s := &Schedule{
		storage: storage{
			stagingLog: o.Staging, partitionLog: o.Visible, index: o.Index, partition: o.Partition,
		},
		o:      o,
		logger: o.Logger.With(zap.Uint64("partition_number", uint64(o.Partition))),
		wake:   make(chan struct{}, 1),
		stop:   make(chan struct{}),
		fence:  newFence(),

		futures: newCommandFutures(),
	}
	s.lastMs.Store(int64(o.LastDeliveryMs))
	s.step.Lock()
	defer s.step.Unlock()
	s.forgetMemory()
	if o.Replicated {
		s.step.role = rests
		s.publishFollowed()
		return s, nil
	}
	if err := s.recoverAll(); err != nil {
		return nil, fmt.Errorf("open the schedule of partition %d: %w", o.Partition, err)
	}
	return s, nil
}

// wall reads the wall clock, in whole milliseconds that have passed.
func (s *Schedule) wall() UnixMs {
	now := clock.ToMs(s.o.Clock.Now())
	if mutant.On(mutant.DeliverEarly) {
		now++
	}
	return now
}

// Advance tells the schedule how far each log's high watermark is. Lower values than before are
// ignored. It never blocks, and wakes the loop only when a step would have something to do, so
// that traffic that is not scheduled costs nothing here.
func (s *Schedule) Advance(stagingHW, visibleHW Offset) {
	s.marking.Lock()
	staged := raise(&s.stagingHW, stagingHW)
	raise(&s.visibleHW, visibleHW)
	s.marking.Unlock()
	if staged || s.visibleHW.Load() >= s.landing.Load() {
		s.nudge()
	}
}

// marks returns both high watermarks as one Advance has left them. In a group they are those of one
// mark, so a cancel is never met before the delivery for which it came too late, nor a delivery
// before its record.
func (s *Schedule) marks() ends {
	s.marking.Lock()
	defer s.marking.Unlock()
	return ends{Offset(s.stagingHW.Load()), Offset(s.visibleHW.Load())}
}

func (s *Schedule) setMarks(to ends) {
	s.marking.Lock()
	defer s.marking.Unlock()
	s.stagingHW.Store(int64(to.staging))
	s.visibleHW.Store(int64(to.visible))
}

// Wake makes the loop look again: whether the clock can be trusted may have changed.
func (s *Schedule) Wake() { s.nudge() }

// nudge wakes the loop, or lets its next sleep end at once.
func (s *Schedule) nudge() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// raise stores v if it is greater, and says whether it was.
func raise(a *atomic.Int64, v Offset) bool {
	for {
		old := a.Load()
		if int64(v) <= old {
			return false
		}
		if a.CompareAndSwap(old, int64(v)) {
			return true
		}
	}
}

// Fence tells the schedule which ids a staged batch that ends at end names, with their hashes
// (staging.Info.IDs). The owner calls it with the lock held under which it appended the batch.
func (s *Schedule) Fence(end Offset, ids []uint64) { s.fence.note(end, ids) }

// NextDue returns the earliest due time of a pending record, or a lower bound of it.
func (s *Schedule) NextDue() (UnixMs, bool) {
	next := s.stats.nextDue.Load()
	return UnixMs(next), next != math.MaxInt64
}

// Pending returns how many records wait: staged, below the high watermark, not delivered.
func (s *Schedule) Pending() int64 { return s.stats.pending.Load() }

// Waiting returns how many of the records below a staging offset wait, and that offset.
func (s *Schedule) Waiting() (pending int64, followed Offset) {
	s.waiting.Lock()
	defer s.waiting.Unlock()
	return s.waiting.pending, s.waiting.followed
}

// LastDeliveryMs returns the greatest timestamp of a delivery so far, with Options.LastDeliveryMs.
func (s *Schedule) LastDeliveryMs() UnixMs { return UnixMs(s.lastMs.Load()) }

// Stats returns a snapshot of the counters.
func (s *Schedule) Stats() Stats { return s.stats.snapshot() }

// Checkpoint stores in the index how far it follows the logs, and flushes it if flush is set: the
// next start then reads the logs from there. The owner calls it with the checkpoints of the logs.
func (s *Schedule) Checkpoint(flush bool) error {
	s.step.Lock()
	defer s.step.Unlock()
	if err := s.checkpointLocked(); err != nil {
		return err
	}
	if !flush {
		return nil
	}
	return s.index.Flush()
}

func (s *Schedule) checkpointLocked() error {
	st := &s.step
	switch {
	case st.failed != nil, st.role == rests:
		return st.failed
	case st.role == follows:
		if _, err := s.catchUpAgain(); err != nil {
			return s.failUnlessTransient(err)
		}
	default:
		if _, err := s.follow(); err != nil {
			return s.failLocked(err)
		}
	}
	st.applied.SettledTo = max(st.applied.SettledTo, s.SettledTo())
	st.applied.DueNowFrom = st.dueNowUnlanded.Low(st.applied.Staging)
	applied := st.awaiting.replayed(st.applied)
	if err := s.index.Apply(s.partition, &index.Change{Applied: &applied}); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// failLocked records the first error: what a half-made step left in memory is not used again.
func (s *Schedule) failLocked(err error) error {
	if s.isDeposed(err) {
		return err
	}
	if s.step.failed == nil {
		s.step.failed = fmt.Errorf("schedule of partition %d: %w", s.partition, err)
		s.futures.close(s.step.failed)
	}
	return s.step.failed
}

// Close stops the loop, waits for it and notes in the index how far it follows the logs. The
// index and the logs stay open: they must be closed after it.
func (s *Schedule) Close() error {
	var err error
	s.closing.Do(func() {
		close(s.stop)
		if s.stopped != nil {
			<-s.stopped
		}
		s.step.Lock()
		defer s.step.Unlock()
		if s.step.failed == nil {
			err = s.checkpointLocked()
			s.step.failed = ErrClosed
			s.futures.close(ErrClosed)
		}
	})
	return err
}
