package pull

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The errors of a Node, in addition to those of its Backend.
var (
	// ErrUnavailable means that a retry may succeed, also at another broker.
	ErrUnavailable = errors.New("temporarily unavailable")
	// ErrBusy means that the broker is at one of its limits.
	ErrBusy = errors.New("the broker is busy")
	// ErrUserLimit means that the caller has too many polls.
	ErrUserLimit = errors.New("too many polls")
	// ErrNotAuthorized means that Caller.MayRead has failed.
	ErrNotAuthorized = errors.New("not authorized")
)

var errIsolated = fmt.Errorf("%w: this broker cannot reach the metadata quorum; try another broker",
	ErrUnavailable)

var errStopping = fmt.Errorf("%w: the server is shutting down; send the request again",
	ErrUnavailable)

const (
	// groupsMax limits the groups that have HTTP workers at one broker.
	groupsMax = 10_000
	// pollsPerFree is how many polls a user may have for each one that remains for the others.
	pollsPerFree = 15
	// closeGrace is how long Close lets settlements and responses finish.
	closeGrace = 2 * time.Second
)

// backoff gives the pause before a failed request to another broker is repeated.
var backoff = task.NewBackoff(10*time.Millisecond, 250*time.Millisecond)

// Options configures a Node. All fields are required.
type Options struct {
	Backend Backend
	Clock   clock.Clock
	// PollsMax limits the polls in progress. PollsOf returns the limit of a principal, or 0 for none.
	PollsMax int
	PollsOf  func(principal string) int64
	// HasUsers is set if clients authenticate, so that a part of PollsMax is kept from each.
	HasUsers bool
}

// Caller describes the sender of a request.
type Caller struct {
	Principal string
	Worker    WorkerID
	// MayRead reports whether the caller may currently read both the group and one of its topics.
	// Other goroutines call it too.
	MayRead func(topic string) bool
}

// Node serves the HTTP workers of one server. It is safe for concurrent use.
type Node struct {
	o Options
	// stopping ends when Close begins, and ctx when its grace period is over.
	stopping, ctx context.Context
	stop, cancel  context.CancelFunc
	drained       chan struct{} // closed when nothing is busy after Close has begun
	running       sync.WaitGroup

	// mu also guards all groups, with their queues and polls. No Backend method is called under it.
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		groups  map[string]*group
		polls   int
		pollsBy map[string]int64 // by principal
		// busy counts the requests and the takes in progress, and the node itself until Close.
		busy int
	}
}

// New returns a Node. It has no goroutines until a worker arrives.
func New(o Options) *Node {
	n := &Node{o: o, drained: make(chan struct{})}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.stopping, n.stop = context.WithCancel(n.ctx)
	n.mu.groups, n.mu.pollsBy, n.mu.busy = map[string]*group{}, map[string]int64{}, 1
	return n
}

// Close ends the waiting polls without jobs, and refuses further requests. It gives settlements,
// and the return of undelivered jobs, a short time to finish. It must be called once.
func (n *Node) Close() {
	n.mu.Lock()
	n.stop()
	n.releaseLocked()
	n.mu.Unlock()
	task.Sleep(n.o.Clock, closeGrace, n.drained)
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.running.Wait()
}

// Polls returns the number of polls in progress, and their limit.
func (n *Node) Polls() (polls, limit int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.polls, n.o.PollsMax
}

// releaseLocked undoes an increment of busy. Nothing increments it once Close has begun.
func (n *Node) releaseLocked() {
	n.mu.busy--
	if n.mu.busy == 0 {
		close(n.drained)
	}
}

// spawnLocked runs f on a goroutine that Close waits for, unless n.ctx has ended. f must return
// soon after that. A task.Group would add a lock to each take and settlement.
func (n *Node) spawnLocked(f func()) {
	if n.ctx.Err() == nil {
		n.running.Go(f)
	}
}

func (n *Node) now() time.Duration {
	_, running := n.o.Clock.Read()
	return running
}

// enter registers a request, which must end with leave.
func (n *Node) enter(groupID string, c *Caller, isPoll bool) (*group, error) {
	var userLimit int64
	if isPoll {
		userLimit = n.o.PollsOf(c.Principal)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	g := n.mu.groups[groupID]
	switch {
	case n.stopping.Err() != nil:
		return nil, errStopping
	case g == nil && len(n.mu.groups) >= groupsMax:
		return nil, fmt.Errorf("%w: %d groups have HTTP workers here; use another broker", ErrBusy,
			groupsMax)
	case isPoll:
		if err := n.admitPollLocked(c.Principal, userLimit); err != nil {
			return nil, err
		}
	}
	if g == nil {
		g = n.newGroupLocked(groupID)
	}
	n.mu.busy++
	g.countLocked(c, isPoll, 1)
	return g, nil
}

func (n *Node) admitPollLocked(principal string, userLimit int64) error {
	free := int64(n.o.PollsMax - n.mu.polls)
	hasItsShare := n.o.HasUsers && n.mu.pollsBy[principal] >= pollsPerFree*free
	switch {
	case free <= 0 || hasItsShare:
		return fmt.Errorf("%w: %d polls are waiting; let each poll ask for more jobs, or raise "+
			"--http-max-worker-connections and the file descriptor limit", ErrBusy, n.mu.polls)
	case userLimit > 0 && n.mu.pollsBy[principal] >= userLimit:
		return fmt.Errorf("%w: %s has %d at this broker, and its quota max_share_sessions is %d; "+
			"let each poll ask for more jobs, or raise the quota",
			ErrUserLimit, principal, n.mu.pollsBy[principal], userLimit)
	}
	return nil
}

func (n *Node) countPollLocked(principal string, delta int) {
	n.mu.polls += delta
	n.mu.pollsBy[principal] += int64(delta)
	if n.mu.pollsBy[principal] == 0 {
		delete(n.mu.pollsBy, principal)
	}
}

// AsPoll counts another long wait as a poll. The context of wait also ends when Close begins.
func (n *Node) AsPoll(
	ctx context.Context, principal string, wait func(context.Context) error,
) error {
	userLimit := n.o.PollsOf(principal)
	n.mu.Lock()
	err := n.admitPollLocked(principal, userLimit)
	if err == nil {
		n.countPollLocked(principal, 1)
	}
	n.mu.Unlock()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.stopping, cancel)()
	err = wait(ctx)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.countPollLocked(principal, -1)
	return err
}

func (g *group) leave(c *Caller, isPoll bool) {
	g.n.mu.Lock()
	defer g.n.mu.Unlock()
	g.countLocked(c, isPoll, -1)
	g.n.releaseLocked()
}
