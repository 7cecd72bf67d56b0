package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/run"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Clients hash keys differently, so any partition of a workflow queue accepts a record for any run.
// It stages the record, and propagates its request to the run's home. Acknowledgements, transaction
// markers and a relay's wait thus cover it as they cover a cancellation.

// Forwarder sends requests to the homes of their runs, in their order, and waits for the commits.
type Forwarder func(ctx context.Context, topic string, requests []run.Request) error

// SetForwarder lets the partitions forward requests.
func (q *Queues) SetForwarder(f Forwarder) { q.forwarder.Store(&f) }

// checkRequests refuses a batch unless it has only requests for runs and the topic is a workflow
// queue, or neither. It makes sum send such a batch to the staging log.
func (p *Partition) checkRequests(b batch.Batch, sum *batch.ControlSummary, st *appendState) error {
	if !st.cfg.HoldsRuns {
		if sum.RunHeader == "" || !st.cfg.ScheduleEnable || st.options.IsCopy {
			return nil
		}
		return &batch.ControlError{Header: sum.RunHeader, Reason: fmt.Sprintf("needs a workflow queue, "+
			"and %s is none; create one with chronos queue create --workflows", p.topic)}
	}
	defer p.node.Validator.Inflate(b, st.limits)()
	var r batch.Reader
	if err := r.Reset(b, validator.StoredBytesMax); err != nil {
		return err
	}
	defer r.Close()
	sum.Control, sum.Schedules, sum.Misspelled = sum.Records, sum.Records, batch.NameGuess{}
	st.onlyCancels = true
	for i := 0; ; i++ {
		rec, ok, err := r.Next()
		if err != nil {
			return err
		} else if !ok {
			return p.checkRunTime(st.onlyCancels)
		}
		if err := run.CheckRecord(rec, validator.ControlNames(st.cfg)); err != nil {
			return &batch.RecordError{Index: i, Err: err}
		}
		st.onlyCancels = st.onlyCancels && run.IsStop(rec)
	}
}

var errNoForwarder = errors.New("the server does not serve its queues yet")

// forward sends staged requests to their homes. Unlike a cancellation, none may skip an offline
// partition.
func (p *Partition) forward(propagations []staging.Propagation, quit <-chan struct{}) error {
	requests := make([]run.Request, len(propagations))
	for i := range propagations {
		var err error
		requests[i], err = run.Forwarded(propagations[i].Request, p.index)
		if err != nil {
			return fmt.Errorf("read the request at staging offset %d of partition %s: %w",
				propagations[i].Request.Position.Offset, p.Name(), err)
		}
	}
	if p.node.Queues == nil || p.node.Queues.forwarder.Load() == nil {
		return p.remoteError(errNoForwarder)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// The partition cannot follow or close during a propagation. The goroutine ends with ctx.
	go func() {
		defer cancel()
		select {
		case <-quit:
		case <-p.ended:
		case <-ctx.Done():
		}
	}()
	epoch := p.LeaderEpoch()
	err := (*p.node.Queues.forwarder.Load())(ctx, p.topic, requests)
	return cmp.Or(p.checkLeader(epoch), p.remoteError(err))
}
