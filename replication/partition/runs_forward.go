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
		return p.refuseRequest(sum.RunHeader, st)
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

// refuseRequest returns the error for a request to another topic. It is retriable for as long as a
// declaration may still make that a workflow queue.
func (p *Partition) refuseRequest(header string, st *appendState) error {
	isUnused, err := p.IsUnused()
	switch {
	case err != nil:
		return p.readError(err)
	case isUnused && !st.cfg.HoldsJobs(), p.config.Load().HoldsRuns: // It may just have become one.
		return fmt.Errorf("%.0wthe header %s needs a workflow queue, and %s is none yet; declare it, or "+
			"run chronos queue create --workflows", ErrNotEnoughReplicas, header, p.topic)
	}
	return &batch.ControlError{Header: header, Reason: fmt.Sprintf("needs a workflow queue, and %s is "+
		"none; create one with chronos queue create --workflows", p.topic)}
}

var errIsUsed = errors.New("the partition has a record")

// IsUnused reports whether the partition has never stored anything but transaction markers. A
// producer whose requests are refused leaves those when it aborts.
func (p *Partition) IsUnused() (bool, error) {
	if p.log.Start() > 0 || !p.IsStagingEmpty() {
		return false, nil
	}
	err := p.log.Headers(0, p.log.End(), func(h batch.Batch, _ int) error {
		if h.IsControl() {
			return nil
		}
		return errIsUsed
	})
	if errors.Is(err, errIsUsed) {
		return false, nil
	}
	return err == nil, err
}

var errNoForwarder = errors.New("the server does not serve its queues yet")

// forward sends staged requests to their homes. Unlike a cancellation, none may skip an offline
// partition.
func (p *Partition) forward(propagations []staging.Propagation, quit <-chan struct{}) error {
	requests := make([]run.Request, 0, len(propagations))
	for i := range propagations {
		staged := propagations[i].Request
		if staged == nil { // A schedule ID came while the topic was becoming a workflow queue.
			continue
		}
		request, err := run.Forwarded(staged, p.index)
		if err != nil {
			return fmt.Errorf("read the request at staging offset %d of partition %s: %w",
				staged.Position.Offset, p.Name(), err)
		}
		requests = append(requests, request)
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
