package queues

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file waits for the ends of runs.

const (
	// remoteWaitsMax leaves most of the RPCs that a broker may have in flight to other work.
	remoteWaitsMax = 4096
	// resultLinger is how long the first result waits for those of other homes, which one request of
	// a worker has often ended together with it.
	resultLinger = time.Millisecond
)

// resultWaits has the lengths of the calls that make up one wait. An abandoned RPC runs to its end,
// so it must not be much longer than the wait has been.
var resultWaits = task.NewBackoff(100*time.Millisecond, 3*time.Second)

type runsWait struct {
	Lookups []run.Lookup  `json:"lookups"`
	Wait    time.Duration `json:"wait"`
}

var awaitRunsCall = Call[atHome[runsWait], []*run.Run]{Name: "await runs"}

// AwaitRuns gives the first of some runs time to start and end. It returns at least one that has
// ended, or none after that time. It fails only if no home has a result.
func (n *Node) AwaitRuns(
	ctx context.Context, queue string, lookups []run.Lookup, wait time.Duration,
) (ended []*run.Run, err error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return nil, err
	}
	byHome := map[share.Partition][]run.Lookup{}
	for _, l := range lookups {
		home := homeOf(t, l.ID)
		byHome[home] = append(byHome[home], l)
	}
	if len(byHome) == 1 {
		return n.awaitAtHome(ctx, homeOf(t, lookups[0].ID), lookups, wait)
	}
	type response struct {
		runs []*run.Run
		err  error
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan response, len(byHome))
	for home, own := range byHome {
		calls.Go(func() {
			runs, err := n.awaitAtHome(ctx, home, own, wait)
			responses <- response{runs, err}
		})
	}
	var lingered <-chan time.Time
	for range byHome {
		select {
		case r := <-responses:
			ended, err = append(ended, r.runs...), cmp.Or(err, r.err)
		case <-lingered:
			return ended, nil
		}
		if len(ended) > 0 && lingered == nil {
			timer := n.o.Replicas.Clock().NewTimer(resultLinger)
			defer timer.Stop()
			lingered = timer.C()
		}
	}
	if len(ended) > 0 {
		return ended, nil
	}
	return nil, err
}

func (n *Node) awaitAtHome(
	ctx context.Context, home share.Partition, lookups []run.Lookup, wait time.Duration,
) ([]*run.Run, error) {
	clock := n.o.Replicas.Clock()
	end := clock.Elapsed() + wait
	for part := resultWaits.Min; ; part = resultWaits.Next(part) {
		runs, err := n.awaitOnce(ctx, home, runsWait{lookups, min(wait, part)})
		wait = end - clock.Elapsed()
		if err != nil || len(runs) > 0 || wait <= 0 {
			return runs, err
		}
	}
}

func (n *Node) awaitOnce(
	ctx context.Context, home share.Partition, q runsWait,
) ([]*run.Run, error) {
	if _, err := n.Leading(home); err != nil {
		select {
		case n.remoteWaits <- struct{}{}:
			defer func() { <-n.remoteWaits }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return callHome(ctx, n, awaitRunsCall, home, q)
}
