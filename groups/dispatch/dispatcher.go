package dispatch

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file holds the state of the broker and of each share group. A queue is the state of one
// partition for one share group, and its ledger is the in-memory table of unfinished records. An
// exchange is an RPC to the group coordinator. It carries claims, which load a ledger's durable
// copy, and changes, which update that copy.

// SessionsMaxDefault is Kafka's group.share.max.share.sessions.
const SessionsMaxDefault = 2000

const (
	// sessionPartitionsMax limits the partitions of one session, and totalPartitionsMax limits their
	// sum over all sessions.
	sessionPartitionsMax, totalPartitionsMax = 20_000, 500_000
	// ledgerBytesMax limits the total memory of all ledgers. At the limit, members receive only
	// redeliveries and no new records.
	ledgerBytesMax = 160 << 20
)

// Options configures a Dispatcher. All fields but the functions are required.
type Options struct {
	Host        Host
	SessionsMax int
	IsClustered bool // members may also fetch from other brokers
	Clock       clock.Clock
	Logger      *zap.Logger
	// SessionsOf returns the limit on a principal's sessions, or 0 if it has none.
	SessionsOf func(principal string) int64
	// ChargeLetters charges the bytes of dead letters to a principal's produce quota, and returns the
	// time until the quota allows more.
	ChargeLetters func(principal string, bytes int) time.Duration
	// MayRead reports whether a principal, which is empty if it is unknown, may read a topic. nil
	// allows everything.
	MayRead func(principal, topic string) bool
	// Stall durably stalls the runs of jobs. It is required if any Settings has StallsRuns.
	Stall func(ctx context.Context, p share.Partition, jobs []Exhausted) error
}

// Dispatcher serves all share groups on one broker. It creates the state of a group on demand, and
// enforces the broker-wide limits on sessions, partitions and memory. It stores nothing on disk:
// after a restart it loads the state of each partition from the group coordinator. It is safe for
// concurrent use.
type Dispatcher struct {
	o     Options
	id    uint64          // random; identifies this process to the coordinators
	ctx   context.Context // cancelled by Close
	tasks *task.Group

	sessions, partitions, bytes atomic.Int64
	foreignTickets              atomic.Int64  // in all groups
	claims                      atomic.Uint64 // last share.Claim.Number used
	opened                      atomic.Uint64 // number of sessions ever opened
	isDraining, isFull          atomic.Bool
	quiesced                    atomic.Pointer[[]*quiescence] // copy-on-write under mu
	ackLatency                  latencies
	journal                     journal
	users                       userSessions
	settled                     settledSet
	// namesBytes is the part of bytes that the indexes of schedule IDs take. They can be rebuilt, so
	// they hold up no group. isShedding is set while a goroutine frees them.
	namesBytes atomic.Int64
	isShedding atomic.Bool

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		groups map[string]*group
		counts map[string]*counts // by group ID; outlives the entry in groups
		// lastTicket is the highest Ticket.Number that this broker has drawn or heard of.
		lastTicket uint64
	}
}

// group is the state of one share group on this broker: a session for each member that fetches
// here, and a queue for each partition in use. It knows nothing of group membership, which the
// coordinator manages. A group is removed from the dispatcher when it has no sessions, queues
// or foreign tickets.
type group struct {
	d      *Dispatcher
	id     string
	digest groupDigest // set with counts, by the first granted claim
	counts *counts

	// mu guards the group's sessions, queues and ledgers. It is never held during I/O. After a change
	// it must be released with group.unlock.
	mu struct {
		lockorder.Mutex[lockorder.ShareGroup]
		sessions  map[string]*session // by member ID
		queues    map[share.Partition]*queue
		lastOwner ledger.Owner
		// foreignTickets has the reservations of other brokers by member ID, oldest first. The member
		// need not have a session here yet.
		foreignTickets map[string][]*foreignTicket
		// pending lists the queues that have a claim or a change for the coordinator, oldest first.
		pending   []*queue
		isWriting bool
		throttle  throttle
		keeper    keeper
		// writeDone is closed and replaced when an exchange with the coordinator ends or a queue is
		// dropped. It wakes the callers that wait for a change to become durable.
		writeDone chan struct{}
		// isRemoved means that the dispatcher has removed the group, so callers must look it up again.
		isRemoved bool
	}
}

// New returns a dispatcher without sessions.
func New(o Options) *Dispatcher {
	d := &Dispatcher{o: o, id: rand.Uint64(), tasks: task.NewGroup()}
	d.ctx = d.tasks.Context()
	d.journal.ctx, d.journal.cancel = context.WithCancel(context.Background())
	d.journal.backlogs = map[share.Partition]*backlog{}
	d.mu.groups, d.mu.counts = map[string]*group{}, map[string]*counts{}
	d.users.open = map[string]int64{}
	d.quiesced.Store(new([]*quiescence))
	return d
}

// Drain tells the dispatcher that the server is shutting down. A connection that closes afterwards
// does not count as a failed attempt for the records that its member holds.
func (d *Dispatcher) Drain() { d.isDraining.Store(true) }

// Close fails all calls and waits for the background goroutines. Every change reported to a client
// is already durable, so only the events of jobs remain to be written.
func (d *Dispatcher) Close() {
	defer d.journal.cancel()
	defer d.o.Clock.AfterFunc(closeWaitMax, d.journal.cancel).Stop()
	d.Drain()
	d.tasks.Cancel()
	for _, g := range d.groups() {
		g.mu.Lock()
		for _, s := range g.mu.sessions {
			g.endLocked(s, false)
		}
		for _, q := range g.mu.queues {
			g.dropLocked(q, ErrFenced)
		}
		g.unlock()
	}
	d.tasks.Stop()
}

// Refresh ends the retry backoffs that have passed, and sets the timers for the others again. Call
// it after the wall clock has moved forward, which the timers do not notice.
func (d *Dispatcher) Refresh() {
	for _, g := range d.groups() {
		g.mu.Lock()
		at := d.now()
		for _, q := range g.mu.queues {
			if q.ledger != nil && g.refreshLocked(q, at) == nil {
				g.reconcileLocked(q, at)
			}
		}
		g.unlock()
	}
}

func (d *Dispatcher) groups() []*group {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.mu.groups))
}

// lock returns the group with its mutex held, creating the group if needed. It returns nil if the
// dispatcher is closed.
func (d *Dispatcher) lock(id string) *group {
	for {
		g := d.find(id)
		if g == nil {
			return nil
		}
		g.mu.Lock()
		if !g.mu.isRemoved {
			return g
		}
		g.mu.Unlock()
	}
}

func (d *Dispatcher) find(id string) *group {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil { // Close cancels it before it lists the groups under mu.
		return nil
	}
	g := d.mu.groups[id]
	if g == nil {
		g = &group{d: d, id: id}
		g.mu.sessions, g.mu.queues = map[string]*session{}, map[share.Partition]*queue{}
		g.mu.writeDone, g.mu.foreignTickets = make(chan struct{}), map[string][]*foreignTicket{}
		d.mu.groups[id] = g
	}
	return g
}

// unlock releases g.mu. It first starts the writer goroutine if there is something to send, and
// removes the group from the dispatcher if the group is empty.
func (g *group) unlock() {
	hasRequest := len(g.mu.pending)+len(g.mu.keeper.holders) > 0 || g.mu.throttle.needsReport
	if hasRequest && !g.mu.isWriting {
		g.mu.isWriting = g.d.tasks.Go(g.writeLoop)
	}
	if !g.mu.isRemoved && len(g.mu.sessions)+len(g.mu.queues)+len(g.mu.foreignTickets) == 0 {
		g.mu.isRemoved = true
		if g.mu.throttle.timer != nil {
			g.mu.throttle.timer.Stop()
		}
		if g.mu.keeper.timer != nil {
			g.mu.keeper.timer.Stop()
		}
		g.d.mu.Lock()
		delete(g.d.mu.groups, g.id)
		g.d.mu.Unlock()
	}
	g.mu.Unlock()
}

// sleep waits for the given time. It returns false if the dispatcher closes first.
func (d *Dispatcher) sleep(pause time.Duration) bool {
	return task.Sleep(d.o.Clock, pause, d.ctx.Done())
}

// atMemoryLimit reports whether the ledgers have reached ledgerBytesMax. It logs one warning, and
// warns again only after the usage has fallen below half of the limit. The indexes of schedule IDs
// do not count, and are freed instead, also in idle queues.
func (d *Dispatcher) atMemoryLimit() bool {
	bytes, names := d.bytes.Load(), d.namesBytes.Load()
	if bytes >= ledgerBytesMax && names > 0 && !d.isShedding.Swap(true) {
		d.tasks.Go(func() {
			defer d.isShedding.Store(false)
			d.Refresh()
		})
	}
	bytes -= names
	if bytes >= ledgerBytesMax && !d.isFull.Swap(true) {
		d.o.Logger.Warn("share groups receive no new records because acquired and retrying records "+
			"have reached the memory limit; run chronos queue describe to find the responsible group",
			zap.Int64("bytes", bytes))
	} else if bytes < ledgerBytesMax/2 && d.isFull.Load() {
		d.isFull.Store(false)
	}
	return bytes >= ledgerBytesMax
}

func (d *Dispatcher) now() ledger.Moment {
	now, running := d.o.Clock.Read()
	return ledger.Moment{Now: clock.ToMs(now), Running: running}
}
