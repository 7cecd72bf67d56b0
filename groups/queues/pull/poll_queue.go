package pull

import (
	"container/list"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// staysFor is how long a leader assumes that a queue's workers want its jobs; see attend.
	staysFor = 2 * RefreshEvery
	// adviceSpread is the time within which each leader of a group with priorities hears from the
	// coordinator which topics have jobs.
	adviceSpread = 150 * time.Millisecond
)

type queueKey struct{ principal, topics string }

// pollQueue holds the waiting polls that can take each other's jobs. Node.mu guards it.
type pollQueue struct {
	g         *group
	principal string
	topics    []string
	opened    chan struct{} // closed once leaders is set
	ctx       context.Context
	cancel    context.CancelFunc            // ends the peeks when the queue is dropped
	turnAt    atomic.Pointer[time.Duration] // nil within the quota; see throttle

	polls   list.List // of *poll, oldest first
	leaders []*leader
	turn    int // the index of the leader that is asked first, so that none of them starves
	// heldBytes is the size of the jobs that polls have got and not sent yet.
	heldBytes int
	usedAt    time.Duration
	isDropped bool
}

// poll is one wait of a request. It is either in a list, or part of a take, or done.
type poll struct {
	r       *Request
	list    *list.List
	element *list.Element // nil unless the poll is in list
	done    chan struct{}
	// isDue ends the poll after its take. isGone means that its request has stopped waiting.
	isDue, isGone bool

	jobs            []Job
	lock, timeLimit time.Duration
	// isOutdated means that the poll's topics, rights or quota have changed, so it starts again.
	isOutdated bool
}

func (p *poll) unlinkLocked() {
	p.list.Remove(p.element)
	p.element = nil
}

func (g *group) newQueueLocked(principal string, topics []string) *pollQueue {
	q := &pollQueue{g: g, principal: principal, topics: topics, opened: make(chan struct{})}
	q.ctx, q.cancel = context.WithCancel(g.n.stopping)
	g.n.spawnLocked(func() {
		defer close(q.opened)
		q.route()
		if q.attend() {
			task.Sleep(g.n.o.Clock, adviceSpread, q.ctx.Done())
		}
	})
	return q
}

func (q *pollQueue) dropLocked() {
	q.isDropped = true
	q.cancel()
	outdateLocked(&q.polls)
	for _, l := range q.leaders {
		outdateLocked(&l.askers)
	}
}

func outdateLocked(polls *list.List) {
	for polls.Len() > 0 {
		p := first(polls)
		p.unlinkLocked()
		p.isOutdated = true
		close(p.done)
	}
}

func first(polls *list.List) *poll {
	p, _ := polls.Front().Value.(*poll)
	return p
}

// route looks up the leaders, and replaces those whose partitions have changed.
func (q *pollQueue) route() {
	n := q.g.n
	led := n.o.Backend.Leaders(q.topics)
	n.mu.Lock()
	defer n.mu.Unlock()
	q.leaders = slices.DeleteFunc(slices.Clone(q.leaders), func(l *leader) bool {
		l.isReplaced = !slices.Equal(l.partitions, led[l.node])
		if l.isReplaced {
			outdateLocked(&l.askers)
		} else {
			delete(led, l.node)
		}
		return l.isReplaced
	})
	for _, node := range slices.Sorted(maps.Keys(led)) {
		q.leaders = append(q.leaders, &leader{q: q, node: node, partitions: led[node], mayHave: true})
	}
	q.pumpLocked()
}

// attend keeps a session open at each leader of a group with priorities. A leader reports its ready
// topics only while it has one, so the others would deliver less urgent jobs to a worker that was
// busy in between. attend reports whether there is more than one such leader.
func (q *pollQueue) attend() bool {
	n := q.g.n
	if !n.o.Backend.HasPriorities(q.g.id) {
		return false
	}
	ctx, cancel := context.WithTimeout(q.ctx, RefreshEvery/2)
	defer cancel()
	n.mu.Lock()
	leaders := q.leaders
	n.mu.Unlock()
	var calls sync.WaitGroup
	for _, l := range leaders {
		// The goroutine ends with ctx. A leader that fails is asked again at the next refresh.
		calls.Go(func() { _, _ = l.lease(ctx, LeaseRequest{Records: 1, Peeks: true, Stays: staysFor}) })
	}
	calls.Wait()
	return len(leaders) > 1
}

// askEach asks one leader after the other, until a poll has jobs or is outdated.
func (q *pollQueue) askEach(ctx context.Context, r *Request) *poll {
	q.g.n.mu.Lock()
	q.turn++
	leaders, turn := q.leaders, q.turn
	q.g.n.mu.Unlock()
	for i := range leaders {
		if p := q.await(ctx, r, leaders[(turn+i)%len(leaders)], 0); len(p.jobs) > 0 || p.isOutdated {
			return p
		}
	}
	return &poll{}
}

// await waits for the jobs of any leader, or else for one response of the leader only.
func (q *pollQueue) await(ctx context.Context, r *Request, only *leader, wait time.Duration) *poll {
	n, p := q.g.n, &poll{r: r, list: &q.polls, done: make(chan struct{})}
	var due <-chan time.Time
	if only != nil {
		p.list = &only.askers
	} else {
		timer := n.o.Clock.NewTimer(wait)
		defer timer.Stop()
		due = timer.C()
	}
	n.mu.Lock()
	p.isOutdated = q.isDropped || only != nil && only.isReplaced
	if !p.isOutdated {
		p.element = p.list.PushBack(p)
		q.pumpLocked()
	}
	for isWaiting := !p.isOutdated; isWaiting; {
		n.mu.Unlock()
		isDue := false
		select {
		case <-due:
			isDue = true
		case <-p.done:
		case <-ctx.Done():
		case <-n.stopping.Done():
		}
		n.mu.Lock()
		// A poll that is due in the middle of a take waits for the take's jobs.
		p.isDue, isWaiting = true, isDue && p.element == nil
	}
	p.isGone = true
	if p.element != nil {
		p.unlinkLocked()
	}
	n.mu.Unlock()
	return p
}

// pumpLocked starts the takes and peeks that the waiting polls need.
func (q *pollQueue) pumpLocked() {
	if q.isDropped || q.g.n.stopping.Err() != nil {
		return
	}
	turn := q.turn
	for i := range q.leaders {
		if at := (turn + i) % len(q.leaders); q.leaders[at].startTakeLocked() {
			q.turn = at + 1
		}
	}
	for _, l := range q.leaders {
		if q.polls.Len() > 0 && !l.mayHave && !l.isPeeking && !l.isPausing {
			l.isPeeking = true
			q.g.n.spawnLocked(l.peek)
		}
	}
}

// outage returns an error if every leader has been failing for at least the given time.
func (q *pollQueue) outage(failedFor time.Duration) (err error) {
	n := q.g.n
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range q.leaders {
		if err = l.err; err == nil || n.now()-l.failedAt < failedFor || n.stopping.Err() != nil {
			return nil
		}
	}
	return err
}

// isStranded reports whether this broker is isolated, and misses some of the queue's leaders.
func (q *pollQueue) isStranded() bool {
	n := q.g.n
	if !n.o.Backend.IsIsolated() {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(q.leaders, func(l *leader) bool { return l.err != nil })
}

// wakeIfStranded makes the waiting polls start again, so that they notice the isolation.
func (q *pollQueue) wakeIfStranded() {
	if q.isStranded() {
		q.g.n.mu.Lock()
		defer q.g.n.mu.Unlock()
		outdateLocked(&q.polls)
	}
}
