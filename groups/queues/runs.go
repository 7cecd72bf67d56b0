package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues/keyorder"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file sends the requests and lookups of a workflow queue to the homes of their runs.

const (
	// homeWaitMax is how long a call to a home is repeated. It is longer than a failover.
	homeWaitMax = 15 * time.Second
	// forwardWaitMax is shorter, because a forwarding partition cannot follow, and tries again.
	forwardWaitMax = 3 * time.Second
	// forwardedBytesMax limits the data of the requests that are forwarded together, but for the last.
	forwardedBytesMax = 4 << 20
)

var homeBackoff = task.NewBackoff(10*time.Millisecond, 250*time.Millisecond)

// atHome is a request for one partition of a workflow queue.
type atHome[Q any] struct {
	Home share.Partition `json:"home"`
	Q    Q               `json:"q"`
}

var (
	changeRunsCall = Call[atHome[[]run.Request], []run.Result]{Name: "change runs"}
	getRunCall     = Call[atHome[run.Lookup], *run.Run]{Name: "get a run"}
	listRunsCall   = Call[atHome[run.Query], run.Page]{Name: "list runs"}
	countRunsCall  = Call[atHome[none], run.Counts]{Name: "count runs"}
)

func (n *Node) serveRuns() {
	n.remoteWaits = make(chan struct{}, remoteWaitsMax)
	handleAtHome(n, changeRunsCall, (*partition.Runs).Do)
	handleAtHome(n, listRunsCall, (*partition.Runs).List)
	handleAtHome(n, getRunCall,
		func(r *partition.Runs, ctx context.Context, l run.Lookup) (*run.Run, error) {
			runs, err := r.Load(ctx, []run.Lookup{l}, 1)
			if err != nil {
				return nil, err
			}
			return runs[0], nil
		})
	handleAtHome(n, awaitRunsCall,
		func(r *partition.Runs, ctx context.Context, q runsWait) ([]*run.Run, error) {
			return r.AwaitEnded(ctx, q.Lookups, q.Wait)
		})
	handleAtHome(n, countRunsCall,
		func(r *partition.Runs, ctx context.Context, _ none) (run.Counts, error) { return r.Count(ctx) })
	commitRunsCall.Handle(n, n.handleCommits)
	n.o.Replicas.Queues().SetForwarder(n.forward)
	n.sweeper = startSweeper(n)
}

func handleAtHome[Q, A any](
	n *Node, c Call[atHome[Q], A], handle func(*partition.Runs, context.Context, Q) (A, error),
) {
	c.Handle(n, func(ctx context.Context, _ string, q *atHome[Q]) (a A, _ error) {
		runs, err := n.runsOf(q.Home)
		if err != nil {
			return a, err
		}
		return handle(runs, ctx, q.Q)
	})
}

func (n *Node) runsOf(home share.Partition) (*partition.Runs, error) {
	p, err := n.Leading(home)
	if err != nil {
		return nil, err
	}
	if !p.Config().HoldsRuns {
		return nil, notWorkflowQueue(p.Topic())
	}
	return p.Runs(), nil
}

func notWorkflowQueue(name string) error {
	return fmt.Errorf("%w: %s is not a workflow queue; create one with chronos queue create "+
		"--workflows", ErrRefused, name)
}

// IsWorkflowQueue reports whether a name is that of a workflow queue and its share group.
func (n *Node) IsWorkflowQueue(name string) bool {
	return n.o.Replicas.Image().IsWorkflowGroup(name)
}

// workflowQueue waits for the latest metadata before it refuses a name.
func (n *Node) workflowQueue(ctx context.Context, name string) (*metadata.Topic, error) {
	if t := n.o.Replicas.Image().WorkflowQueue(name); t != nil {
		return t, nil
	}
	if err := n.peers.Sync(ctx); err != nil {
		return nil, err
	}
	switch t := n.o.Replicas.Image().Topic(name); {
	case t == nil:
		return nil, fmt.Errorf("%w: %s; check the queue's name, or create the queue first",
			metadata.ErrUnknownTopic, name)
	case !t.Config.HoldsRuns:
		return nil, notWorkflowQueue(name)
	default:
		return t, nil
	}
}

// homeOf returns the partition of a run. It is that of Java's partitioner, except for a child.
func homeOf(t *metadata.Topic, id string) share.Partition {
	index, isChild := run.HomeOfChild(id)
	if !isChild || int(index) >= len(t.Partitions) {
		index = keyorder.JavaPartition([]byte(id), int32(len(t.Partitions)))
	}
	return KeyOf(t, index)
}

// callHome repeats a call until the partition's leader has responded.
func callHome[Q, A any](
	ctx context.Context, n *Node, c Call[atHome[Q], A], home share.Partition, q Q,
) (A, error) {
	clock := n.o.Replicas.Clock()
	_, began := clock.Read()
	for pause := homeBackoff.Min; ; pause = homeBackoff.Next(pause) {
		a, err := c.AtLeader(ctx, n, home, &atHome[Q]{home, q})
		if err == nil || errors.Is(err, ErrRefused) {
			return a, err
		}
		_, now := clock.Read()
		if TopicOf(n.o.Replicas.Image(), home) == nil {
			return a, fmt.Errorf("%w: the queue was deleted", metadata.ErrUnknownTopic)
		}
		if now-began < homeWaitMax && !n.o.Replicas.IsIsolated() && task.Sleep(clock, pause, ctx.Done()) {
			continue
		}
		if !errors.Is(err, partition.ErrNotEnoughReplicas) { // Another error may name files.
			err = errors.New("see chronos doctor")
		}
		return a, fmt.Errorf("%w: partition %d of the queue does not serve its runs, and the request "+
			"may have taken effect; %v", ErrUnavailable, home.Index, err.Error())
	}
}

// callHomes sends each item to its home, all homes at once, and returns a result for each item.
func callHomes[T any](
	ctx context.Context, n *Node, c Call[atHome[[]T], []run.Result], all []T,
	homeOf func(*T) share.Partition,
) ([]run.Result, error) {
	items, places := map[share.Partition][]T{}, map[share.Partition][]int{}
	for i := range all {
		home := homeOf(&all[i])
		items[home], places[home] = append(items[home], all[i]), append(places[home], i)
	}
	results, errs := make([]run.Result, len(all)), make([]error, len(all))
	var calls sync.WaitGroup
	for home, own := range places {
		call := func() {
			got, err := callHome(ctx, n, c, home, items[home])
			if err == nil && len(got) != len(own) {
				err = fmt.Errorf("%w: a broker has sent %d results for %d requests", ErrUnavailable,
					len(got), len(own))
			}
			for i := 0; i < len(own) && err == nil; i++ {
				results[own[i]] = got[i]
			}
			errs[own[0]] = err
		}
		if len(places) == 1 { // A new goroutine would have to grow its stack.
			call()
		} else {
			calls.Go(call)
		}
	}
	calls.Wait()
	return results, cmp.Or(errs...)
}

// ChangeRuns applies requests, in their order for each run. After ErrUnavailable, any of them may
// have taken effect.
func (n *Node) ChangeRuns(
	ctx context.Context, queue string, requests []run.Request,
) ([]run.Result, error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return nil, err
	}
	return callHomes(ctx, n, changeRunsCall, requests,
		func(r *run.Request) share.Partition { return homeOf(t, r.ID) })
}

// forward implements partition.Forwarder. The marks of the homes drop what a retry repeats.
func (n *Node) forward(ctx context.Context, queue string, requests []run.Request) error {
	for len(requests) > 0 {
		count, bytes := 0, 0
		for ; count < min(len(requests), run.EntriesMax) && bytes < forwardedBytesMax; count++ {
			bytes += len(requests[count].Data)
		}
		limited, cancel := context.WithTimeout(ctx, forwardWaitMax)
		_, err := n.ChangeRuns(limited, queue, requests[:count])
		cancel()
		if err != nil {
			return err
		}
		requests = requests[count:]
	}
	return nil
}

// GetRun returns a run, or nil if there is none.
func (n *Node) GetRun(ctx context.Context, queue string, l run.Lookup) (*run.Run, error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return nil, err
	}
	return callHome(ctx, n, getRunCall, homeOf(t, l.ID), l)
}

// RunPage is a page of the runs of a queue. The next one begins at Partition and From, unless
// IsLast is set.
type RunPage struct {
	Heads     []run.Head
	Partition int32
	From      []byte
	IsLast    bool
}

// ListRuns lists the runs of one partition after another, from first on.
func (n *Node) ListRuns(
	ctx context.Context, queue string, first int32, q run.Query,
) (page RunPage, _ error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return page, err
	}
	end := int32(len(t.Partitions))
	if q.Parent != "" {
		first = homeOf(t, q.Parent).Index
		end = first + 1
	}
	for page.Partition = first; page.Partition < end; page.Partition++ {
		got, err := callHome(ctx, n, listRunsCall, KeyOf(t, page.Partition), q)
		page.Heads, page.From = append(page.Heads, got.Heads...), got.Next
		if err != nil || got.Next != nil {
			return page, err
		}
		q.From, q.Limit = nil, q.Limit-len(got.Heads)
	}
	page.IsLast = true
	return page, nil
}

// CountRuns returns the number of a queue's runs in each state.
func (n *Node) CountRuns(ctx context.Context, queue string) (sum run.Counts, _ error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return sum, err
	}
	all, err := InParallel(KeysOf(t), func(home share.Partition) (run.Counts, error) {
		return callHome(ctx, n, countRunsCall, home, none{})
	})
	for _, one := range all {
		sum.Add(one)
	}
	return sum, err
}
