package pull

import (
	"container/list"
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// A peek waits at a leader until it has a job, and locks nothing. A take then locks jobs without
// waiting, for the polls that are there at that moment. No job is thus locked for a poll that left
// long ago, and none waits at one broker while a poll waits at another.

const (
	// peekWait is shorter than the timeout of an RPC. A lost response delays jobs by about as much.
	peekWait = 3 * time.Second
	// takesMax limits the concurrent takes of a queue at one leader. The second one collects the
	// polls for the next commit.
	takesMax = 2
	// heldBytesMax is the size of unsent jobs at which a queue starts no more takes.
	heldBytesMax = 32 << 20
)

// leader is a pollQueue's view of a broker that leads some of its partitions. Node.mu guards the
// fields after partitions.
type leader struct {
	q          *pollQueue
	node       int32
	partitions []share.Partition

	askers list.List // the polls that want one response of this leader, and do not wait
	// mayHave is false from a take that has left nothing, until a peek finds a job.
	mayHave               bool
	takes                 int
	isPeeking, isReplaced bool

	// err is set while requests fail, and failedAt is the time of the first of them.
	err             error
	failedAt, pause time.Duration
	isPausing       bool
}

func (l *leader) lease(ctx context.Context, r LeaseRequest) (Leased, error) {
	r.Principal, r.Partitions = l.q.principal, l.partitions
	return l.q.g.n.o.Backend.Lease(ctx, l.node, l.q.g.id, &r)
}

func (l *leader) peek() {
	n := l.q.g.n
	found, err := l.lease(l.q.ctx, LeaseRequest{Records: 1, Wait: peekWait, Peeks: true})
	n.mu.Lock()
	defer n.mu.Unlock()
	l.isPeeking, l.mayHave = false, l.mayHave || found.HasSome
	l.noteLocked(err)
	l.q.pumpLocked()
}

// noteLocked records the outcome of a request. After an error, the leader is not asked until a
// pause has passed and the partitions' leaders have been looked up again.
func (l *leader) noteLocked(err error) {
	n := l.q.g.n
	if l.err == nil {
		l.failedAt, l.pause = n.now(), 0
	}
	l.err = err
	if err == nil || l.isPausing || l.isReplaced {
		return
	}
	pause := backoff.Next(l.pause)
	l.pause, l.isPausing = pause, true
	n.spawnLocked(func() {
		if task.Sleep(n.o.Clock, pause, l.q.ctx.Done()) {
			l.q.wakeIfStranded() // before the next take claims the polls
			n.mu.Lock()
			l.isPausing, l.mayHave = false, true
			n.mu.Unlock()
			l.q.route()
		}
	})
}

// startTakeLocked starts a take if the leader may have jobs for some polls.
func (l *leader) startTakeLocked() (hasStarted bool) {
	if l.isPausing || l.takes == takesMax || l.q.heldBytes >= heldBytesMax {
		return false
	}
	var polls []*poll
	wanted := 0
	collect := func(from *list.List) {
		for from.Len() > 0 && wanted < JobsMax {
			p := first(from)
			p.unlinkLocked()
			polls, wanted = append(polls, p), wanted+p.r.Max
		}
	}
	collect(&l.askers)
	if l.mayHave {
		collect(&l.q.polls)
	}
	if len(polls) == 0 {
		return false
	}
	n := l.q.g.n
	l.takes, n.mu.busy = l.takes+1, n.mu.busy+1
	n.spawnLocked(func() { l.take(polls) })
	return true
}

// take locks jobs for polls. It does not end with any of them, because a leader that has locked
// jobs must be told if nobody gets them.
func (l *leader) take(polls []*poll) {
	q, n := l.q, l.q.g.n
	var denied []*poll
	r, wanted := polls[0].r, 0 // All polls of a queue have one quota.
	if q.throttle(r) > 0 {
		denied, polls = polls, nil
	}
	polls = slices.DeleteFunc(polls, func(p *poll) bool {
		isHidden := func(topic string) bool { return !p.r.MayRead(topic) }
		if p.r.isRevoked() || slices.ContainsFunc(q.topics, isHidden) {
			denied = append(denied, p)
			return true
		}
		wanted = min(wanted+p.r.Max, JobsMax)
		return false
	})
	var got Leased
	var err error
	if wanted > 0 {
		lease := LeaseRequest{Records: wanted, Polls: len(polls)}
		if r.Burst != nil {
			lease.Bytes = r.Burst()
		}
		got, err = l.lease(n.ctx, lease)
	}
	if q.throttle(r) > 0 { // Another take has used up the quota meanwhile.
		denied, polls = append(denied, polls...), nil
	} else {
		q.charge(r, bytesOf(got.Jobs))
	}
	n.mu.Lock()
	for _, p := range denied {
		if !p.isGone {
			p.isOutdated = true
			close(p.done)
		}
	}
	l.takes--
	if wanted > 0 {
		l.mayHave = len(got.Jobs) >= wanted || got.IsOnePerPoll && len(got.Jobs) >= len(polls)
		l.noteLocked(err)
	}
	left := l.dealLocked(polls, &got)
	q.pumpLocked()
	n.mu.Unlock()
	q.g.putBack(left)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.releaseLocked()
}

// dealLocked gives the jobs to the polls in turn, and returns those that none of them takes. A poll
// without jobs goes on waiting in its place.
func (l *leader) dealLocked(polls []*poll, got *Leased) (left []Job) {
	q := l.q
	polls = slices.DeleteFunc(polls, func(p *poll) bool { return p.isGone })
	left = got.Jobs
	for open := slices.Clone(polls); len(left) > 0 && len(open) > 0; {
		for _, p := range open[:min(len(open), len(left))] {
			p.jobs, p.lock, p.timeLimit = append(p.jobs, left[0]), got.Lock, got.TimeLimit
			q.heldBytes, left = q.heldBytes+left[0].Bytes(), left[1:]
		}
		if got.IsOnePerPoll {
			break // The other jobs were meant for polls that have left.
		}
		open = slices.DeleteFunc(open, func(p *poll) bool { return len(p.jobs) == p.r.Max })
	}
	for _, p := range slices.Backward(polls) {
		isAsker := p.list == &l.askers
		// A take that has found jobs may have stopped early, so an asker tries again.
		isOver := len(p.jobs) > 0 || p.isDue || isAsker && len(got.Jobs) == 0
		p.isOutdated = !isOver && (q.isDropped || isAsker && l.isReplaced)
		if isOver || p.isOutdated {
			close(p.done)
		} else {
			p.element = p.list.PushFront(p)
		}
	}
	return left
}
