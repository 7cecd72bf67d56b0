package partition

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file is needed only below feature level 5, which has ids_jobs.go instead. It passes stored
// cancellations on to a sweep of the share groups. A cancellation in a transaction starts no sweep.
//
// A retry or a duplicate repeats the sweep, because that of its original may have failed. It takes
// the stored time of the original, so it cannot reach a later job.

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
	// before has the cancellations that a new batch stores. It is nil for a retry.
	before map[string]clock.UnixMs
	// lacksTimes is set if an older broker has reported a duplicate without its original's time.
	lacksTimes bool
	// isOmitted is set if a transaction cancels an ID that may have jobs.
	isOmitted bool
}

const omittedSweepWarning = "below feature level 5, a cancellation in a transaction does not " +
	"reach the jobs of share groups; cancel outside the transaction, or run chronos cluster upgrade"

const unsweptWarning = "a duplicate of a cancellation may not have reached the jobs of share " +
	"groups, because a broker with an older version has its original; if the original has failed, " +
	"cancel the ID with a new message ID"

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
	w.cancelMs, w.cancelDigest, st.sweep.before = w.now, digestOf(before), before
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

// cancelJobs returns an ack that also waits for the sweep of the client's batch b.
func (p *Partition) cancelJobs(
	b batch.Batch, ack *progress.Ack, st *appendState,
) (*progress.Ack, error) {
	c := p.node.cancellerOf(p.Topic())
	if c == nil {
		return ack, nil
	}
	before, err := p.storedCancellations(st)
	if err != nil {
		return nil, p.readError(err)
	}
	isMissing := func(id string) bool { return before[id] == 0 }
	if st.messageIDs != nil && slices.ContainsFunc(st.scheduleIDs.Cancelled, isMissing) {
		if err := p.addDuplicates(before, b, st); err != nil {
			return nil, err
		}
	}
	if slices.ContainsFunc(st.scheduleIDs.Cancelled, isMissing) {
		p.Logger().Warn("a repeated cancellation is not applied to the jobs of share groups again, " +
			"because the time of its original is unknown; if the original has failed, cancel the ID anew")
	}
	if len(before) == 0 {
		return ack, nil
	}
	return c.AfterAppend(Cancellations{p.Topic(), before, ack}), nil
}

// storedCancellations returns a new map with the append time of each cancellation that the batch
// has stored. For a retry, these are the ones that it shares with its original.
func (p *Partition) storedCancellations(st *appendState) (map[string]clock.UnixMs, error) {
	if st.sweep.before != nil {
		return maps.Clone(st.sweep.before), nil
	}
	before, e := map[string]clock.UnixMs{}, &st.sweep.stored
	for _, id := range st.scheduleIDs.Cancelled {
		before[id] = e.CancelMs
	}
	if e.CancelMs != 0 && e.CancelDigest == digestOf(before) {
		return before, nil // This needs no read, and holds even after cleaning.
	}
	requested := before
	before = map[string]clock.UnixMs{}
	if e.Kind != progress.Staging {
		return before, nil
	}
	stored, err := readStaged(p.logOf(progress.Staging), e.Base)
	if errors.Is(err, log.ErrOffsetOutOfRange) || errors.Is(err, producers.ErrInvalidTxnState) {
		return before, nil // Cleaning has removed the batch.
	} else if err != nil {
		return nil, err
	}
	return before, staging.EachCancellation(stored, func(id []byte, at clock.UnixMs) {
		if _, isRequested := requested[string(id)]; isRequested {
			before[string(id)] = at
		}
	})
}

// addDuplicates adds the cancellations of b whose message IDs an earlier batch has used, each with
// the time of that batch. It leaves the IDs alone that before already has.
func (p *Partition) addDuplicates(
	before map[string]clock.UnixMs, b batch.Batch, st *appendState,
) error {
	byIndex, err := p.cancellationsWithMessageIDs(b, st)
	if err != nil {
		return err
	}
	found := map[string]clock.UnixMs{}
	for i, id := range byIndex {
		if before[id] != 0 {
			continue
		}
		at, err := p.ids.AppendTime(st.messageIDs, i)
		if err != nil {
			return p.lookupError(err)
		}
		if at > 0 {
			found[id] = max(found[id], at)
		}
	}
	maps.Copy(before, found)
	return nil
}

// cancellationsWithMessageIDs returns the cancelled IDs of b by their index in st.messageIDs. It
// leaves out the duplicates of b's own records, whose originals need no second sweep.
func (p *Partition) cancellationsWithMessageIDs(
	b batch.Batch, st *appendState,
) (map[int]string, error) {
	firstUse := map[string]int{}
	for i, id := range slices.Backward(st.messageIDs.IDs()) {
		firstUse[id] = i
	}
	defer p.node.Validator.Inflate(b, st.limits)()
	var r batch.Reader
	if err := r.Reset(b, validator.StoredBytesMax); err != nil {
		return nil, err
	}
	defer r.Close()
	byIndex, names := map[int]string{}, validator.ControlNames(st.cfg)
	for {
		record, ok, err := r.Next()
		if err != nil || !ok {
			return byIndex, err
		}
		c, _, _ := batch.ParseControl(record, names) // The append has validated it.
		if i, isFirst := firstUse[string(c.MessageID)]; isFirst && c.Cancel != nil {
			byIndex[i] = string(c.Cancel)
		}
		delete(firstUse, string(c.MessageID))
	}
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
