package pull

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// JobsMax limits the jobs of one poll, and of one take.
	JobsMax = 1000
	// shortWait is the wait below which a poll asks every leader. A longer one relies on peeks.
	shortWait = time.Second
	// A wait of at least longWait ends at a multiple of waitStep, and so up to that much early. An
	// idle broker then wakes once for many polls, which costs a fraction of waking for each.
	longWait, waitStep = 10 * time.Second, time.Second
	// outageAfter is how long all leaders must have failed for a long poll to end with their error.
	outageAfter = 10 * time.Second
)

// Request is a poll.
type Request struct {
	Caller
	Max int // from 1 to JobsMax
	// Wait is how long the poll may wait for a job.
	Wait time.Duration
	// These functions may be nil, and other goroutines call them too. A poll whose login IsRevoked
	// ends without jobs. Charge adds bytes to the principal's quota, and returns how long it must
	// wait. Burst returns the most bytes for one take, or 0.
	IsRevoked func() bool
	Charge    func(bytes int) time.Duration
	Burst     func() int
	// Settle is applied at once. If that fails, so does the poll.
	Settle []Settlement
}

func (r *Request) isRevoked() bool { return r.IsRevoked != nil && r.IsRevoked() }

// Delivery is the result of a poll.
type Delivery struct {
	Jobs            []Job
	Lock, TimeLimit time.Duration
	Settled         Settled

	g      *group
	caller *Caller
	queue  *pollQueue // nil without jobs
}

// Finish must be called once, after the attempt to send the jobs. If that has failed, it makes the
// jobs ready again, and they lose no attempt.
func (d *Delivery) Finish(isSent bool) {
	d.release(isSent)
	d.g.leave(d.caller, true)
}

func (d *Delivery) release(isSent bool) {
	if d.queue != nil {
		d.g.n.mu.Lock()
		d.queue.heldBytes -= bytesOf(d.Jobs)
		d.queue.pumpLocked()
		d.g.n.mu.Unlock()
	}
	if !isSent {
		d.g.putBack(d.Jobs)
	}
}

// Receive waits for jobs in the topics of a group that the caller may read.
func (n *Node) Receive(ctx context.Context, groupID string, r *Request) (*Delivery, error) {
	if err := n.authorize(&r.Caller, r.Settle); err != nil {
		return nil, err
	}
	g, err := n.enter(groupID, &r.Caller, true)
	if err != nil {
		if len(r.Settle) > 0 { // The limits on polls must not make finished jobs run again.
			_, _ = n.Settle(groupID, &r.Caller, r.Settle) // The worker gets err, and may repeat them.
		}
		return nil, err
	}
	d := &Delivery{g: g, caller: &r.Caller}
	if len(r.Settle) > 0 && r.Wait >= shortWait {
		err = g.settleWhileReceiving(ctx, r, d)
	} else {
		d.Settled, err = g.settle(r.Settle)
		if err == nil {
			err = g.receive(ctx, r, d) // The settlements may have made room for these jobs.
		}
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		d.Finish(false)
		return nil, err
	}
	return d, nil
}

// heldMax is how long a poll's jobs may wait for its settlements, while their locks run.
const heldMax = time.Second

// settleWhileReceiving lets the settlements and the acquisition share a commit.
func (g *group) settleWhileReceiving(ctx context.Context, r *Request, d *Delivery) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	settled := make(chan error, 1)
	// This function waits for the goroutine, which ends within settleWaitMax.
	go func() {
		var err error
		d.Settled, err = g.settle(r.Settle)
		if err != nil {
			cancel()
		}
		settled <- err
	}()
	err := g.receive(ctx, r, d)
	receivedAt := g.n.now()
	if err = cmp.Or(<-settled, err); err == nil && g.n.now()-receivedAt > heldMax {
		d.release(false)
		d.Jobs, d.queue = nil, nil
	}
	return err
}

// receive sets the jobs of d, if there are any in time.
func (g *group) receive(ctx context.Context, r *Request, d *Delivery) error {
	n := g.n
	end := n.now() + r.Wait
	if r.Wait >= longWait {
		end -= (end%waitStep + waitStep) % waitStep // The clock may count from any value.
	}
	for ctx.Err() == nil && n.stopping.Err() == nil && !r.isRevoked() {
		q, err := g.queueFor(ctx, &r.Caller)
		if err != nil {
			return err
		}
		if wait, left := q.throttle(r), end-n.now(); wait > 0 {
			if left <= 0 || !g.delay(ctx, min(wait, left)) {
				return nil
			}
			continue
		}
		p, failedFor := &poll{}, outageAfter
		if r.Wait < shortWait || q.isStranded() {
			p, failedFor = q.askEach(ctx, r), 0
		}
		if len(p.jobs) == 0 && !p.isOutdated && q.isStranded() {
			return errIsolated
		}
		if left := end - n.now(); len(p.jobs) == 0 && !p.isOutdated && left > 0 {
			p = q.await(ctx, r, nil, left)
		}
		d.Jobs, d.Lock, d.TimeLimit = p.jobs, p.lock, p.timeLimit
		if len(p.jobs) > 0 {
			d.queue = q
			return nil
		}
		if !p.isOutdated {
			return q.outage(failedFor)
		}
	}
	return nil
}

// delay waits, and returns false if the poll has to end first.
func (g *group) delay(ctx context.Context, d time.Duration) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.n.stopping, cancel)()
	return task.Sleep(g.n.o.Clock, d, ctx.Done())
}

// queueFor returns the queue of the polls that have the same principal and permitted topics.
func (g *group) queueFor(ctx context.Context, c *Caller) (*pollQueue, error) {
	for {
		all, err := g.awaitTopics(ctx)
		if err != nil {
			return nil, err
		}
		topics := slices.DeleteFunc(slices.Clone(all), func(t string) bool { return !c.MayRead(t) })
		if len(topics) == 0 { // The caller may not be allowed to learn the names.
			return nil, fmt.Errorf("%w: the request needs Read on the group and on its topic",
				ErrNotAuthorized)
		}
		if q := g.openQueue(all, topics, c.Principal); q != nil {
			select {
			case <-q.opened:
			case <-ctx.Done():
			case <-g.n.stopping.Done():
			}
			return q, ctx.Err()
		}
	}
}

// openQueue returns nil if all is no longer the list of the group's topics.
func (g *group) openQueue(all, topics []string, principal string) *pollQueue {
	g.n.mu.Lock()
	defer g.n.mu.Unlock()
	if !slices.Equal(all, g.topics) {
		return nil
	}
	key := queueKey{principal, strings.Join(topics, " ")}
	if g.queues[key] == nil {
		g.queues[key] = g.newQueueLocked(principal, topics)
	}
	g.queues[key].usedAt = g.n.now()
	return g.queues[key]
}
