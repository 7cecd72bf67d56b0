package partition

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file is needed only below feature level 5, which has ids_jobs.go instead. It passes stored
// cancellations on to a sweep of the share groups. A cancellation in a transaction starts no sweep.
//
// A sweep takes its IDs and their times from the staging log, so repeating it cannot reach a later
// job. A retry or a duplicate does repeat it, because the sweep of its original may have failed.

// Cancellations are stored cancellations that a batch has to sweep.
type Cancellations struct {
	Topic string
	// Before has the append time of each schedule ID's cancellation. Records that are delivered later
	// are spared.
	Before map[string]clock.UnixMs
	Append *progress.Ack
}

// JobCanceller cancels jobs. Its methods must not block.
type JobCanceller interface {
	// MayHaveJobs returns false if a sweep of the topic would find nothing.
	MayHaveJobs(topic string) bool
	// BeforeAppend is called before a new batch's other records can be delivered, so c.Append is nil.
	// It runs with Partition.mu held. done is called after AfterAppend, or after a failure.
	BeforeAppend(c Cancellations) (done func())
	// AfterAppend returns an ack that completes after c.Append, when the jobs have been cancelled too.
	// It is also called for a retry or a duplicate.
	AfterAppend(c Cancellations) *progress.Ack
}

// SetJobCanceller sets the canceller of all partitions. It may be called at any time.
func (n *Node) SetJobCanceller(c JobCanceller) { n.canceller.Store(&c) }

// cancellerOf returns nil if a sweep of the topic would find nothing.
func (n *Node) cancellerOf(topic string) JobCanceller {
	if c := n.canceller.Load(); c != nil && (*c).MayHaveJobs(topic) {
		return *c
	}
	return nil
}

// sweep is what a batch needs in order to cancel jobs below feature level 5.
type sweep struct {
	isOn bool
	// stored is a copy of the entry of the batch, or of its original if the batch is a retry.
	stored producers.Entry
	done   func() // the result of BeforeAppend, or nil
}

func (s *sweep) end() {
	if s.done != nil {
		s.done()
	}
}

// beginSweepLocked announces the cancellations of a batch that is about to be appended.
func (p *Partition) beginSweepLocked(st *appendState, w *written) error {
	before := map[string]clock.UnixMs{}
	err := staging.EachCancellation(w.stored,
		func(id []byte, at clock.UnixMs) { before[string(id)] = at })
	w.cancelMs, w.cancelDigest = w.now, digestOf(before)
	if c := p.node.cancellerOf(p.Topic()); c != nil && len(before) > 0 {
		st.sweep.done = c.BeforeAppend(Cancellations{Topic: p.Topic(), Before: before})
	}
	return err
}

// digestOf identifies a set of schedule IDs.
func digestOf(ids map[string]clock.UnixMs) (digest uint64) {
	for id := range ids {
		digest += staging.HashIDString(id)
	}
	return digest
}

// cancelJobs returns an ack that also waits for the sweep.
func (p *Partition) cancelJobs(ack *progress.Ack, st *appendState) (*progress.Ack, error) {
	c := p.node.cancellerOf(p.Topic())
	if c == nil {
		return ack, nil
	}
	before, missing, err := p.findCancellations(st.scheduleIDs.Cancelled, &st.sweep.stored)
	if err != nil {
		return nil, p.readError(err)
	}
	if missing > 0 {
		p.Logger().Warn("a repeated cancellation is not applied to the jobs of share groups again, "+
			"because its original is too old or in another partition; if the original has failed, "+
			"cancel the ID anew", zap.Int("ids", missing))
	}
	if len(before) == 0 {
		return ack, nil
	}
	return c.AfterAppend(Cancellations{p.Topic(), before, ack}), nil
}

const (
	// The search for the original of a cancellation reads about searchBytesMax at most. It goes back
	// by searchOffsetsMin offsets, and then twice as far each time.
	searchBytesMax   = 32 << 20
	searchOffsetsMin = 64
)

var errSearchEnded = errors.New("the search has read enough")

// findCancellations returns the time of the last cancellation of each ID that is stored in the
// batch e or before it, and the number of IDs for which it has found none.
func (p *Partition) findCancellations(
	ids []string, e *producers.Entry,
) (before map[string]clock.UnixMs, missing int, err error) {
	before = make(map[string]clock.UnixMs, len(ids))
	for _, id := range ids {
		before[id] = e.CancelMs
	}
	if e.CancelMs != 0 && e.CancelDigest == digestOf(before) {
		return before, 0, nil // This needs no read, and holds even after cleaning.
	}
	for id := range before {
		before[id] = 0
	}
	missing = len(before)
	note := func(id []byte, at clock.UnixMs) {
		last, isWanted := before[string(id)]
		if isWanted && last == 0 {
			missing--
		}
		if isWanted {
			before[string(id)] = max(last, at)
		}
	}
	l, bytes := p.logs()[progress.Staging], 0
	to := e.End
	if e.Kind != progress.Staging {
		to = batch.Offset(p.hw[progress.Staging].Load())
	}
	for n := batch.Offset(searchOffsetsMin); err == nil && missing > 0 && l != nil; n *= 2 {
		from := max(to-n, l.Start())
		if from >= to {
			break
		}
		err = l.Batches(from, to, func(b batch.Batch) error {
			if bytes >= searchBytesMax {
				return errSearchEnded
			}
			bytes += len(b)
			return staging.EachCancellation(b, note)
		})
		to = from
	}
	if errors.Is(err, errSearchEnded) || errors.Is(err, log.ErrOffsetOutOfRange) {
		err = nil
	}
	maps.DeleteFunc(before, func(_ string, at clock.UnixMs) bool { return at == 0 })
	return before, missing, err
}

const noEffect = "had no effect"

func unmatchedWarning(id, effect string) string {
	return fmt.Sprintf("%s: the topic has no pending record with ID %q, so the cancellation %s",
		batch.HeaderScheduleCancel, id, effect)
}

// WithoutWarningFor returns an append's warnings without the one that says that the cancellation of
// id had no effect. It does not modify its argument.
func WithoutWarningFor(warnings []string, id string) []string {
	if i := slices.Index(warnings, unmatchedWarning(id, noEffect)); i >= 0 {
		return slices.Concat(warnings[:i], warnings[i+1:])
	}
	return warnings
}
