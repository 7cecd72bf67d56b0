package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Probe gives tests of a whole node access to a partition's internals, so that they can create
// states that only a crash or a race would produce. The server does not use it.
type Probe struct{ p *Partition }

// NewProbe returns the probe of a partition.
func NewProbe(p *Partition) Probe { return Probe{p} }

// Log returns one of the two logs; the staging log must exist.
func (r Probe) Log(kind progress.LogKind) *log.Log { return r.p.logOf(kind) }

// Flush syncs one of the two logs, like a group commit that does not include the other log.
func (r Probe) Flush(kind progress.LogKind) error {
	end, err := r.p.logOf(kind).Flush()
	if err == nil {
		r.p.onFlushed(kind, end)
	}
	return err
}

// IsCommitted reports whether both logs end at their high watermarks.
func (r Probe) IsCommitted() bool {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	return r.p.endsLocked() == r.p.watermarksLocked().HighWatermarks
}

// HasWaiters reports whether a goroutine waits for a watermark to move, for example at the gate.
func (r Probe) HasWaiters() bool {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	return r.p.mu.moved != nil
}

// ProducerState returns the producer state. It must not be used concurrently with appends.
func (r Probe) ProducerState() *producers.State { return r.p.mu.producerState }

// ReleaseNext releases the producer's next txn-staged batch, which is one step of a transaction's
// commit.
func (r Probe) ReleaseNext(id batch.ProducerID) error {
	base, released, _ := r.ProducerState().TxnStaged.Next(id)
	return r.p.releaseBatch(id, base, released, &jobCheck{s: r.p.Schedule(), isCautious: true})
}

// IDLocks returns the topic's record ID locks.
func (r Probe) IDLocks() *recordid.Locks { return r.p.siblings().locks }

// Siblings returns the partition's current Siblings.
func (r Probe) Siblings() *Siblings { return r.p.siblings() }

// Annotate appends an annotation to the staging log.
func (r Probe) Annotate(a staging.Annotation) error {
	commands := staging.BuildCommands(clock.ToMs(r.p.node.Clock.Now()), nil)
	_, err := sink(r).Command(staging.WithAnnotations(commands, []staging.Annotation{a}))
	return err
}

// BeginBatch simulates a batch in flight until end is called.
func (r Probe) BeginBatch() (end func()) { return r.p.siblings().begin() }

// ResetPropagation marks all batches as unpropagated, as after a restart at which the propagation
// failed.
func (r Probe) ResetPropagation() error {
	return r.p.recoverUnpropagated(r.p.logOf(progress.Staging), 0)
}

// ReadyToPropagate returns the number of batches that Propagate would handle now.
func (r Probe) ReadyToPropagate() int { return len(r.p.readyToPropagate()) }

// CheckIndex rebuilds the schedule index from the two logs into scratch, and compares it with the
// live index. The node must be idle and in manual mode.
func (p *Partition) CheckIndex(scratch index.Index) error {
	s := p.staging.Load()
	if s == nil {
		return nil
	}
	rebuilt, err := timer.Open(timer.Options{
		Partition: index.PartitionNumber(p.number), Staging: s.log, PartitionLog: p.log,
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
			return fmt.Errorf("%w: the index lacks the pending record %+v", datadir.ErrInconsistent, want[i])
		case i >= len(want):
			return fmt.Errorf("%w: the index has %+v, which is not pending", datadir.ErrInconsistent, got[i])
		case got[i] != want[i]:
			return fmt.Errorf("%w: index entry %d is %#v, but %#v after a rebuild",
				datadir.ErrInconsistent, i, got[i], want[i])
		}
	}
	if got, want := s.schedule.Applied().Ended, rebuilt.Applied().Ended; got != want {
		return fmt.Errorf("%w: the index has %d ended records, but %d after a rebuild",
			datadir.ErrInconsistent, got, want)
	}
	return rebuilt.Close()
}

// noSink rejects all appends. CheckIndex uses it for a schedule that must not write.
type noSink struct{}

// Deliver always fails.
func (noSink) Deliver(batch.Batch, func() bool) (batch.Offset, error) { return 0, ErrClosed }

// Command always fails.
func (noSink) Command(batch.Batch) (batch.Offset, error) { return 0, ErrClosed }

// CommandIf always fails.
func (noSink) CommandIf(batch.Batch, func() bool) (batch.Offset, error) { return 0, ErrClosed }

func dump(s *timer.Schedule) ([]entry.Entry, error) {
	var all []entry.Entry
	err := s.Dump(func(e entry.Entry) bool {
		all = append(all, e)
		return true
	})
	return all, err
}

// DefersCommit reports whether a connection has yet to start the commit of its appends.
func (Probe) DefersCommit(o *Origin) bool { return o.deferred.Load() != nil }
