package pull

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// RefreshEvery is how often a broker reports a group's workers and looks up its topics.
	RefreshEvery = 2 * time.Second
	// ActiveFor is how long a worker counts as active after a request.
	ActiveFor = 30 * time.Second
	// WorkersMax limits the workers that are counted for one group.
	WorkersMax = 1024
	// lookupWaitMax is how long a poll waits for the first lookup, which may meet an election.
	lookupWaitMax = 10 * time.Second
	// queueKeptFor is how long a pollQueue stays without polls, while its group has requests.
	queueKeptFor = 10 * time.Minute
)

// group is the state of a share group that has HTTP workers at this broker. Node.mu guards it.
type group struct {
	n  *Node
	id string

	// loaded is closed once a lookup has set topics, or has failed for good.
	loaded chan struct{}
	topics []string
	err    error // of the last lookup

	requests int
	usedAt   time.Duration
	// workers counts the requests in progress of each worker that the next report names.
	workers map[WorkerID]int

	queues map[queueKey]*pollQueue
	lanes  map[int32]*lane // by leader
}

func (n *Node) newGroupLocked(id string) *group {
	g := &group{
		n: n, id: id, loaded: make(chan struct{}), workers: map[WorkerID]int{},
		queues: map[queueKey]*pollQueue{}, lanes: map[int32]*lane{},
	}
	n.mu.groups[id] = g
	n.spawnLocked(g.refreshLoop)
	return g
}

// countLocked adds 1 or -1 to the requests in progress.
func (g *group) countLocked(c *Caller, isPoll bool, delta int) {
	g.requests, g.usedAt = g.requests+delta, g.n.now()
	if has, isKnown := g.workers[c.Worker]; isKnown || delta > 0 && len(g.workers) < WorkersMax {
		g.workers[c.Worker] = max(has+delta, 0)
	}
	if isPoll {
		g.n.countPollLocked(c.Principal, delta)
	}
}

// refreshLoop runs until the group has been idle for ActiveFor, or turns out not to exist.
func (g *group) refreshLoop() {
	n := g.n
	for pause := time.Duration(0); ; {
		n.mu.Lock()
		workers := slices.Collect(maps.Keys(g.workers))
		maps.DeleteFunc(g.workers, func(_ WorkerID, requests int) bool { return requests == 0 })
		n.mu.Unlock()
		topics, isFinal, err := n.o.Backend.Topics(n.stopping, g.id, workers)
		n.mu.Lock()
		isOver := g.applyLocked(topics, isFinal, err)
		queues, isLoaded := slices.Collect(maps.Values(g.queues)), g.topics != nil
		n.mu.Unlock()
		for _, q := range queues {
			q.route()
			q.attend()
		}
		if pause = backoff.Next(pause); isLoaded {
			pause = RefreshEvery
		}
		if isOver || !task.Sleep(n.o.Clock, pause, n.stopping.Done()) {
			return
		}
	}
}

// applyLocked takes the result of a lookup, and reports whether it has removed the group. While the
// coordinator is unavailable, the known topics stay.
func (g *group) applyLocked(topics []string, isFinal bool, err error) (isOver bool) {
	now, wasLoaded := g.n.now(), g.topics != nil
	isOver = isFinal || g.requests == 0 && now-g.usedAt >= ActiveFor
	hasChanged := isOver || err == nil && !slices.Equal(topics, g.topics)
	g.err = err
	if hasChanged {
		g.topics = topics
	}
	if hasChanged && !wasLoaded {
		close(g.loaded)
	}
	for key, q := range g.queues {
		if hasChanged || q.polls.Len() == 0 && now-q.usedAt >= queueKeptFor {
			q.dropLocked()
			delete(g.queues, key)
		}
	}
	if isOver {
		g.topics = nil
		delete(g.n.mu.groups, g.id)
	}
	return isOver
}

// awaitTopics returns the group's topics, which must not be modified.
func (g *group) awaitTopics(ctx context.Context) ([]string, error) {
	n := g.n
	if !task.IsClosed(g.loaded) {
		timeout := n.o.Clock.NewTimer(lookupWaitMax)
		defer timeout.Stop()
		select {
		case <-g.loaded:
		case <-timeout.C():
		case <-ctx.Done():
		case <-n.stopping.Done():
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case g.topics != nil:
		return g.topics, nil
	case n.stopping.Err() != nil:
		return nil, errStopping
	}
	return nil, cmp.Or(g.err,
		fmt.Errorf("%w: the group's coordinator does not respond", ErrUnavailable))
}
