package pull_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// commitTime is how long a leader takes to store locks or settlements.
	commitTime = 10 * time.Millisecond
	partitions = 3
)

var (
	errNotLeader = errors.New("not the leader")
	errNoGroup   = errors.New("no such group")
)

// cluster is a pull.Backend with the group "g" and the topic "t". Its locks never expire, so a job that is locked for
// nobody stays locked.
type cluster struct {
	t          *testing.T
	isIsolated atomic.Bool

	mu      sync.Mutex
	changed chan struct{}
	leaders [partitions]int32 // -1 while there is none
	jobs    [partitions][]job
	lease   uint32
	// These count the requests.
	peeks, takes, settles int
	losesResponses        int  // the number of settle requests whose responses are lost
	isOnePerPoll          bool // all jobs are final attempts
	workers               []pull.WorkerID
}

type job struct {
	bytes, attempts int
	owner           ledger.Owner
	isDone          bool
}

func withCluster(t *testing.T, f func(c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		f(&cluster{t: t, changed: make(chan struct{}), leaders: [partitions]int32{1, 2, 3}})
	})
}

// broker returns a node that the test closes, unless it has done so itself with the returned function.
func (c *cluster) broker(pollsMax int) (*pull.Node, func()) {
	n := pull.New(pull.Options{Backend: c, Clock: clock.Real(), PollsMax: pollsMax, PollsOf: func(principal string) int64 {
		return map[string]int64{"User:limited": 1}[principal]
	}})
	stop := sync.OnceFunc(n.Close)
	c.t.Cleanup(stop)
	return n, stop
}

// do changes or reads the cluster.
func (c *cluster) do(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *cluster) enqueue(index, jobs int) {
	c.do(func() { c.jobs[index] = append(c.jobs[index], make([]job, jobs)...) })
}

// count returns the number of jobs that are ready and locked, and the attempts of all jobs.
func (c *cluster) count() (ready, locked, attempts int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, j := range slices.Concat(c.jobs[:]...) {
		attempts += j.attempts
		if j.owner != 0 && !j.isDone {
			locked++
		} else if !j.isDone {
			ready++
		}
	}
	return ready, locked, attempts
}

func (c *cluster) want(ready, locked, attempts int) {
	c.t.Helper()
	if r, l, a := c.count(); r != ready || l != locked || a != attempts {
		c.t.Fatalf("%d jobs are ready and %d locked, with %d attempts; want %d, %d and %d", r, l, a, ready, locked, attempts)
	}
}

func (c *cluster) Topics(_ context.Context, group string, workers []pull.WorkerID) ([]string, bool, error) {
	if group != "g" {
		return nil, true, errNoGroup
	}
	c.do(func() { c.workers = workers })
	return []string{"t"}, false, nil
}

func (c *cluster) HasPriorities(string) bool { return false }

func (c *cluster) IsIsolated() bool { return c.isIsolated.Load() }

func (c *cluster) Leaders([]string) map[int32][]share.Partition {
	c.mu.Lock()
	defer c.mu.Unlock()
	led := map[int32][]share.Partition{}
	for i, node := range c.leaders {
		led[node] = append(led[node], share.Partition{Index: int32(i)})
	}
	return led
}

func (c *cluster) Locate(p share.Partition) (string, int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return "t", c.leaders[p.Index]
}

func (c *cluster) Lease(ctx context.Context, node int32, _ string, q *pull.LeaseRequest) (pull.Leased, error) {
	c.mu.Lock()
	if q.Peeks {
		c.peeks++
	} else {
		c.takes++
	}
	c.mu.Unlock()
	for timeout := time.After(q.Wait); ; {
		got, changed, err := c.tryLease(node, q)
		if len(got.Jobs) > 0 {
			advance(commitTime)
		}
		if got.HasSome || err != nil {
			return got, err
		}
		select {
		case <-changed:
		case <-timeout:
			return got, nil
		case <-ctx.Done():
			return got, ctx.Err()
		}
	}
}

func (c *cluster) tryLease(node int32, q *pull.LeaseRequest) (got pull.Leased, changed chan struct{}, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if node < 0 || slices.ContainsFunc(q.Partitions, func(p share.Partition) bool { return c.leaders[p.Index] != node }) {
		return got, nil, errNotLeader
	}
	c.lease++
	got.IsOnePerPoll = c.isOnePerPoll
	for _, p := range q.Partitions {
		for i := range c.jobs[p.Index] {
			j := &c.jobs[p.Index][i]
			if j.owner != 0 || len(got.Jobs) == q.Records || c.isOnePerPoll && len(got.Jobs) == max(q.Polls, 1) {
				continue
			}
			got.HasSome = true
			if !q.Peeks {
				j.owner, j.attempts = ledger.NewLease(c.lease), j.attempts+1
				got.Jobs = append(got.Jobs, pull.Job{
					Receipt: pull.Receipt{Partition: p, Offset: batch.Offset(i), Lease: j.owner}, Value: make([]byte, j.bytes),
				})
			}
		}
	}
	return got, c.changed, nil
}

func (c *cluster) Settle(_ context.Context, node int32, _ string, all []pull.Settlement) (s pull.Settled, err error) {
	advance(commitTime)
	c.do(func() {
		c.settles++
		for _, one := range all {
			result, j := dispatch.Applied, &c.jobs[one.Receipt.Partition.Index][one.Receipt.Offset]
			switch {
			case node < 0 || c.leaders[one.Receipt.Partition.Index] != node:
				result = ""
			case j.owner != one.Receipt.Lease:
				result = dispatch.Lost
			case j.isDone:
				result = dispatch.Repeated
			case one.Type == ledger.Accept:
				j.isDone = true
			case one.Failure.IsPutOff:
				j.owner, j.attempts = 0, j.attempts-1
			}
			s.Results = append(s.Results, result)
		}
		if c.losesResponses > 0 {
			c.losesResponses, s, err = c.losesResponses-1, pull.Settled{}, errNotLeader
		}
	})
	return s, err
}

func anyone() pull.Caller { return pull.Caller{MayRead: func(string) bool { return true }} }

// pending is a poll in progress.
type pending struct {
	hangUp func()
	done   chan struct{}
	*pull.Delivery
	err error
}

// start begins a poll, and returns when it has ended or waits. The test must call Finish if the poll gets jobs.
func start(n *pull.Node, r pull.Request) *pending {
	ctx, cancel := context.WithCancel(context.Background())
	p := &pending{hangUp: cancel, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.Delivery, p.err = n.Receive(ctx, "g", &r)
		if p.err == nil && len(p.Jobs) == 0 {
			p.Finish(true)
		}
	}()
	synctest.Wait()
	return p
}

func long(jobs int) pull.Request { return pull.Request{Caller: anyone(), Max: jobs, Wait: time.Minute} }

// await waits for the end of a poll, which must come soon and with the given number of jobs.
func (c *cluster) await(p *pending, jobs int) *pending {
	c.t.Helper()
	select {
	case <-p.done:
	case <-time.After(time.Second):
		c.t.Fatal("the poll is still waiting")
	}
	if p.err != nil || len(p.Jobs) != jobs {
		c.t.Fatalf("the poll has ended with %+v, %v; want %d jobs", p.Delivery, p.err, jobs)
	}
	return p
}

func accept(jobs ...pull.Job) (all []pull.Settlement) {
	for _, j := range jobs {
		all = append(all, pull.Settlement{Receipt: j.Receipt, Type: ledger.Accept})
	}
	return all
}

// advance moves the fake time of a synctest bubble.
func advance(d time.Duration) { <-clock.Real().NewTimer(d).C() }
