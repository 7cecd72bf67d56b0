package queues

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file waits for the ends of runs.

const (
	// resultWaitMax is the part of a wait for results that fits into one RPC.
	resultWaitMax = 3 * time.Second
	// resultLinger is how long the first result waits for those of other homes, which one request of
	// a worker has often ended together with it.
	resultLinger = time.Millisecond
)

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
	for end := clock.Elapsed() + wait; ; wait = end - clock.Elapsed() {
		runs, err := callHome(ctx, n, awaitRunsCall, home, runsWait{lookups, min(wait, resultWaitMax)})
		if err != nil || len(runs) > 0 || wait <= resultWaitMax {
			return runs, err
		}
	}
}
