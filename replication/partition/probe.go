package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Probe lets the tests of a whole node reach into a partition, to stop where only a crash or a race
// would. The server never makes one.
type Probe struct{ p *Partition }

// NewProbe returns the probe of a partition.
func NewProbe(p *Partition) Probe { return Probe{p} }

// Log returns one of the two logs; the staging log must exist.
func (r Probe) Log(kind progress.LogKind) *log.Log { return r.p.logOf(kind) }

// Flush makes one of the two logs durable, as a commit would that has nothing of the other.
func (r Probe) Flush(kind progress.LogKind) error {
	end, err := r.p.logOf(kind).Flush()
	if err == nil {
		r.p.flushed(kind, end)
	}
	return err
}

// IsCommitted says that both logs end at their high watermarks.
func (r Probe) IsCommitted() bool {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	return r.p.endsLocked() == r.p.marksLocked().HighWatermarks
}

// IsWaitedFor says that somebody waits for a mark to move, as at the gate.
func (r Probe) IsWaitedFor() bool {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	return r.p.mu.moved != nil
}

// Window returns the producer window, for use while nobody appends.
func (r Probe) Window() *producers.Window { return r.p.mu.window }

// ReleaseNext does the first step of a commit, or the next one: it releases one batch.
func (r Probe) ReleaseNext(id batch.ProducerID) error {
	base, released, _ := r.Window().TxnStaged.Next(id)
	return r.p.releaseBatch(id, base, released)
}

// NameLocks returns the locks of the topic's names.
func (r Probe) NameLocks() *names.Locks { return r.p.siblings.locks }

// BeginBatch counts as a batch on its way to the partition until end is called.
func (r Probe) BeginBatch() (end func()) { return r.p.siblings.begin() }

// ForgetTold leaves the partition as a start does that could tell other partitions nothing.
func (r Probe) ForgetTold() error { return r.p.learnUntold(r.p.logOf(progress.Staging), 0) }

// ReadyToTell returns how many batches other partitions would hear of now.
func (r Probe) ReadyToTell() int { return len(r.p.readyToTell()) }

// CheckIndex rebuilds the schedule's index from the two logs, in a scratch one, and compares it
// with the one that was kept step by step. Only for a Manual node that is idle.
func (p *Partition) CheckIndex(scratch index.Index) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	rebuilt, err := timer.Open(timer.Options{
		Partition: index.PartitionNumber(p.number), Staging: s.log, Visible: p.log,
		Index: scratch, Clock: p.node.Clock, Sink: noSink{}, Manual: true,
	})
	if err != nil {
		return err
	}
	want, err := dump(rebuilt)
	if err != nil {
		return err
	}
	got, err := dump(s.schedule)
	if err != nil {
		return err
	}
	for i := range max(len(want), len(got)) {
		switch {
		case i >= len(got):
			return fmt.Errorf("%w: it lacks the pending record %+v", datadir.ErrDisagree, want[i])
		case i >= len(want):
			return fmt.Errorf("%w: it holds %+v, which is not pending", datadir.ErrDisagree, got[i])
		case got[i] != want[i]:
			return fmt.Errorf("%w: entry %d is %#v, rebuilt it is %#v",
				datadir.ErrDisagree, i, got[i], want[i])
		}
	}
	return rebuilt.Close()
}

// noSink refuses everything: a schedule that is only compared must not append.
type noSink struct{}

// Deliver always fails.
func (noSink) Deliver(batch.Batch, func() bool) (batch.Offset, error) { return 0, ErrClosed }

// Command always fails.
func (noSink) Command(batch.Batch) (batch.Offset, error) { return 0, ErrClosed }

func dump(s *timer.Schedule) ([]entry.Entry, error) {
	var all []entry.Entry
	err := s.Dump(func(e entry.Entry) bool {
		all = append(all, e)
		return true
	})
	return all, err
}
