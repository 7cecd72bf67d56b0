package timer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/index"
)

// countingIndex counts the lookups and the written operations of all schedules that use it.
type countingIndex struct {
	index.Index
	operations int
	onLookup   func()
}

func (c *countingIndex) Apply(p index.PartitionNumber, change *index.Change) error {
	c.operations += change.Len()
	return c.Index.Apply(p, change)
}

func (c *countingIndex) FindID(p index.PartitionNumber, id string) (index.IDMapping, bool, error) {
	c.operations++
	if c.onLookup != nil {
		c.onLookup()
	}
	return c.Index.FindID(p, id)
}

// withoutOpenWork returns limits under which Open postpones every catch-up.
func withoutOpenWork() *Recoveries {
	r := NewRecoveries(0)
	r.workLeft.Store(0)
	return r
}

// stageNamed stages n records with schedule IDs, which are due in a second.
func (w *fixture) stageNamed(n int) {
	w.t.Helper()
	records := make([]clientRecord, n)
	for i := range records {
		id := valueOf(w.nextValue)
		w.nextValue++
		w.due[id] = testNow + 1000
		records[i] = clientRecord{Value: id, Headers: []batch.Header{
			tsHeader(w.due[id]), header(batch.HeaderScheduleID, id),
		}}
	}
	for chunk := range slices.Chunk(records, 500) {
		w.stageWith(testNow, chunk...)
	}
	w.commit()
}

// The work of Open has one bound for the whole node, however far the indexes are behind.
func TestOpenDoesBoundedWork(t *testing.T) {
	const partitions, operationsPerRecord = 8, 3 // a lookup, an entry and an ID mapping
	for _, behind := range []int{openWorkMax / 3, openWorkMax + 1} {
		t.Run(fmt.Sprint(behind), func(t *testing.T) {
			w := newFixture(t, Options{})
			empty := w.s.Applied()
			w.stageNamed(behind)
			counted := &countingIndex{Index: w.index}
			o := w.s.o
			o.Index, o.Recoveries = counted, NewRecoveries(0)
			var last *Schedule
			for i := range partitions { // The partitions read the same logs.
				o.Partition = index.PartitionNumber(10 + i)
				w.must(w.index.Apply(o.Partition, &index.Change{Applied: &empty}))
				var err error
				last, err = Open(o)
				w.must(err)
			}
			if want := openWorkMax / behind * behind * operationsPerRecord; counted.operations != want {
				t.Fatalf("Open did %d index operations, want %d", counted.operations, want)
			}
			w.must(last.AwaitRecovery(t.Context()))
			if last.Pending() != int64(behind) {
				t.Fatalf("%d records are pending after the catch-up, want %d", last.Pending(), behind)
			}
		})
	}
}

// Deliveries that the index has not applied count as work too, and are not repeated.
func TestOpenPostponesDeliveries(t *testing.T) {
	w := newFixture(t, Options{})
	w.stageNamed(100)
	w.idle()
	w.must(w.s.Checkpoint(true))
	w.advance(1000)
	w.idle()
	w.opts.Recoveries = withoutOpenWork()
	w.crash(0, nil)
	settlement, to, err := w.s.Settle(w.partitionLog.End(), nil)
	if !w.s.IsRecovering() || settlement != nil || to != 0 || err != nil {
		t.Fatalf("recovering: %v; settled to %d: %v", w.s.IsRecovering(), to, err)
	}
	w.idle()
	w.check()
	w.checkIndex()
}

// A catch-up that Close or a read error interrupts continues later.
func TestPostponedCatchUpIsInterrupted(t *testing.T) {
	w := newFixture(t, Options{Recoveries: withoutOpenWork()})
	w.must(w.s.Checkpoint(true))
	w.stageNamed(1500)
	w.crash(0, nil)

	counted := &countingIndex{Index: w.index}
	counted.onLookup = func() { w.s.closing.Do(func() { close(w.s.stop) }) }
	w.s.index = counted
	if w.runOnce() || counted.operations != 500 {
		t.Fatalf("a closing schedule did %d index operations, want those of one batch", counted.operations)
	}
	w.restart()

	w.disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Err: errors.Join(vfs.ErrUnreadable, vfs.ErrIO)})
	if err := w.s.UpdateIndex(context.Background(), "7"); !errors.Is(err, ErrIndexBehind) {
		t.Fatalf("UpdateIndex during a read error = %v", err)
	}
	w.disk.Clear()
	w.advance(1000)
	w.idle()
	w.check()
	w.checkIndex()
}

// The loop runs the catch-up while others wait for it, and then releases the waiting producers.
func TestLoopFinishesRecovery(t *testing.T) {
	w := newFixture(t, Options{Recoveries: withoutOpenWork()})
	w.must(w.s.Checkpoint(true))
	w.stageNamed(100)
	w.crash(0, nil)
	o, done := w.s.o, make(chan Offset, 1)
	o.Manual, o.OnNowDone = false, func(to, _ Offset) { done <- to }
	s, err := Open(o)
	w.must(err)
	w.s = s
	if !s.MayGuess(guessesMax) || s.MayGuess(1) {
		t.Fatal("the guesses are not bounded")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.UpdateIndex(ended, "7"); !errors.Is(err, ErrIndexBehind) {
		t.Fatalf("UpdateIndex before the catch-up = %v", err)
	}
	s.Start()
	w.must(s.UpdateIndex(t.Context(), "7"))
	if _, ok, err := s.LookupID("7"); !ok || err != nil || !s.MayGuess(1) {
		t.Fatalf("after the catch-up, the lookup gives %v, %v", ok, err)
	}
	if to := <-done; to != w.staging.End() {
		t.Fatalf("producers are released up to offset %d", to)
	}
}

// watchedContext reports when a goroutine begins to wait for it.
type watchedContext struct {
	context.Context
	onWait func()
}

func (c watchedContext) Done() <-chan struct{} {
	c.onWait()
	return c.Context.Done()
}

// A catch-up that will never finish wakes those who wait for it.
func TestUnfinishedRecoveryWakesWaiters(t *testing.T) {
	for _, want := range []error{log.ErrCorrupt, ErrClosed} {
		t.Run(want.Error(), func(t *testing.T) {
			w := newFixture(t, Options{Recoveries: withoutOpenWork()})
			w.must(w.s.Checkpoint(true))
			w.stageNamed(100)
			w.crash(0, nil)
			o := w.s.o
			o.Manual = false
			s, err := Open(o)
			w.must(err)
			w.s = s
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
			defer cancel()
			waiting, woken := make(chan struct{}), make(chan error, 1)
			go func() { woken <- s.AwaitRecovery(watchedContext{ctx, sync.OnceFunc(func() { close(waiting) })}) }()
			<-waiting
			if errors.Is(want, ErrClosed) {
				w.must(s.Close())
			} else {
				w.must(w.fs.FlipBit("/p/staging/00000000000000000000.log", 100, 0))
				s.Start()
			}
			if err := <-woken; !errors.Is(err, want) {
				t.Fatalf("the waiter got %v", err)
			}
			if err := s.UpdateIndex(ctx, "7"); !errors.Is(err, want) {
				t.Fatalf("a later lookup got %v", err)
			}
		})
	}
}
