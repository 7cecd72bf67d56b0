package partition

import (
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file is needed only below feature level 5, which has ids_jobs.go instead. It passes a
// batch's cancellations on to a sweep of the share groups. A cancellation in a transaction starts
// no sweep.

// Cancellations are the cancelled schedule IDs of an appended batch.
type Cancellations struct {
	Topic string
	IDs   []string
	// Before is the time at which the batch arrived. Records that are delivered later are spared.
	Before clock.UnixMs
	Append *progress.Ack
}

// JobCanceller cancels jobs. Its methods must not block, and are also called for a retried batch.
type JobCanceller interface {
	// BeforeAppend is called before the batch's other records can be delivered, so c.Append is nil.
	// done is called after AfterAppend, or after the append has failed.
	BeforeAppend(c Cancellations) (done func())
	// AfterAppend returns an ack that completes after c.Append, when the jobs have been cancelled too.
	// That may be c.Append itself.
	AfterAppend(c Cancellations) *progress.Ack
}

// SetJobCanceller sets the canceller of all partitions. It may be called at any time.
func (n *Node) SetJobCanceller(c JobCanceller) { n.canceller.Store(&c) }

// expectCancellations announces the cancellations of a batch that is about to be appended.
func (p *Partition) expectCancellations(st *appendState) (done func()) {
	c := p.node.canceller.Load()
	if c == nil {
		return func() {}
	}
	return (*c).BeforeAppend(Cancellations{p.Topic(), st.scheduleIDs.Cancelled, st.cancelMs, nil})
}

func (p *Partition) cancelJobs(ack *progress.Ack, st *appendState) (_ *progress.Ack, err error) {
	cancel := p.node.canceller.Load()
	if cancel == nil {
		return ack, nil
	}
	c := Cancellations{p.Topic(), st.scheduleIDs.Cancelled, st.cancelMs, ack}
	if st.original != nil { // A retry spares the jobs that were sent after its original.
		c.Before, err = p.cancelTimeOf(st.original)
		if err != nil {
			return nil, p.readError(err)
		}
	}
	if c.Before == 0 {
		p.Logger().Warn("a retried cancellation is too old to be applied to the jobs of share groups",
			zap.Int("ids", len(c.IDs)))
		return ack, nil
	}
	return (*cancel).AfterAppend(c), nil
}

// cancelTimeOf returns Cancellations.Before for a stored batch. After a restart or a leader change,
// only the batch's records have that time. The result is 0 if cleaning has removed them.
func (p *Partition) cancelTimeOf(e *producers.Entry) (at clock.UnixMs, _ error) {
	if e.CancelMs != 0 || e.Kind != progress.Staging {
		return e.CancelMs, nil
	}
	stored, err := readStaged(p.logOf(progress.Staging), e.Base)
	if errors.Is(err, log.ErrOffsetOutOfRange) || errors.Is(err, producers.ErrInvalidTxnState) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	err = staging.InspectRecords(stored, func(r staging.Record) error {
		at = r.Decision.Appended
		return nil
	})
	return at, err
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
