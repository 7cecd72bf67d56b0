package dispatch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// SessionsMaxDefault is Kafka's group.share.max.share.sessions.
const SessionsMaxDefault = 2000

const (
	// sessionPlacesMax bounds the partitions of a session, placesMax those of all together.
	sessionPlacesMax, placesMax = 20_000, 500_000
	// ledgerBytesMax bounds the memory of all ledgers together. Beyond it only those records are
	// handed out that come again.
	ledgerBytesMax = 160 << 20
)

// Options are what a Dispatcher is made of. All must be set.
type Options struct {
	Host        Host
	SessionsMax int
	Clock       clock.Clock
	Logger      *zap.Logger
}

// Dispatcher serves all share groups at one node. Any goroutine may call it.
type Dispatcher struct {
	o       Options
	life    context.Context // ends with Close
	end     context.CancelFunc
	running sync.WaitGroup

	sessions, places, bytes atomic.Int64
	claims                  atomic.Uint64 // the last number of any
	opened                  atomic.Uint64 // how many sessions were
	isDraining, isFull      atomic.Bool
	quiesced                atomic.Pointer[[]*quiescence] // replaced under mu
	ackLatency              latencies

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		groups   map[string]*group
		counts   map[string]*counts // by group; they outlive it
		isClosed bool
	}
}

// group is one share group at this node, for as long as it has a session or a queue here.
type group struct {
	d      *Dispatcher
	id     string
	counts *counts

	// mu owns the group's sessions and queues, with all that is in them. It is held for moments.
	mu struct {
		lockorder.Mutex[lockorder.ShareGroup]
		sessions   map[string]*session // by member id
		queues     map[share.Partition]*queue
		lastHolder ledger.Holder
		// pending are the queues that have something for the coordinator, the oldest first.
		pending   []*queue
		isWriting bool
		// settled is closed, and made anew, when a queue's changes have become durable or never will.
		settled chan struct{}
		isGone  bool // from the dispatcher: whoever finds that looks again
	}
}

// New returns a dispatcher without sessions.
func New(o Options) *Dispatcher {
	d := &Dispatcher{o: o}
	d.life, d.end = context.WithCancel(context.Background())
	d.mu.groups, d.mu.counts = map[string]*group{}, map[string]*counts{}
	d.quiesced.Store(new([]*quiescence))
	return d
}

// Drain says that connections close from now on because the server stops. That is not held against
// the records which their members have.
func (d *Dispatcher) Drain() { d.isDraining.Store(true) }

// Close fails all calls and waits for the goroutines. All that was answered is durable already.
func (d *Dispatcher) Close() {
	d.Drain()
	d.mu.Lock()
	d.mu.isClosed = true
	d.mu.Unlock()
	d.end()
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
	d.running.Wait()
}

func (d *Dispatcher) groups() []*group {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.mu.groups))
}

// lock returns the group of an id with its lock held; nil once the dispatcher is closed.
func (d *Dispatcher) lock(id string) *group {
	for {
		g := d.find(id)
		if g == nil {
			return nil
		}
		if g.mu.Lock(); !g.mu.isGone {
			return g
		}
		g.mu.Unlock()
	}
}

func (d *Dispatcher) find(id string) *group {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.isClosed {
		return nil
	}
	g := d.mu.groups[id]
	if g == nil {
		g = &group{d: d, id: id}
		g.mu.sessions, g.mu.queues = map[string]*session{}, map[share.Partition]*queue{}
		g.mu.settled = make(chan struct{})
		d.mu.groups[id] = g
	}
	return g
}

// unlock ends every transition: it has what is pending written, and forgets a group that is empty.
func (g *group) unlock() {
	if len(g.mu.pending) > 0 && !g.mu.isWriting {
		g.mu.isWriting = g.d.spawn(g.write)
	}
	if !g.mu.isGone && len(g.mu.sessions) == 0 && len(g.mu.queues) == 0 {
		g.mu.isGone = true
		g.d.mu.Lock()
		delete(g.d.mu.groups, g.id)
		g.d.mu.Unlock()
	}
	g.mu.Unlock()
}

// spawn runs f on a goroutine for which Close waits, unless that has begun. f ends soon after life.
func (d *Dispatcher) spawn(f func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.mu.isClosed {
		d.running.Go(f)
	}
	return !d.mu.isClosed
}

// sleep reports false when the dispatcher closes first.
func (d *Dispatcher) sleep(pause time.Duration) bool {
	timer := d.o.Clock.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-d.life.Done():
		return false
	}
}

// hasNoRoom says whether the ledgers are at their bound, and tells the log when they get there.
func (d *Dispatcher) hasNoRoom() bool {
	bytes := d.bytes.Load()
	if bytes >= ledgerBytesMax && !d.isFull.Swap(true) {
		d.o.Logger.Warn("share groups get no new records, for too many are held or wait for a retry;"+
			" chronos share describe says whose", zap.Int64("bytes", bytes))
	} else if bytes < ledgerBytesMax/2 && d.isFull.Load() {
		d.isFull.Store(false)
	}
	return bytes >= ledgerBytesMax
}

func (d *Dispatcher) now() ledger.Moment {
	now, running := d.o.Clock.Read()
	return ledger.Moment{Now: clock.ToMs(now), Running: running}
}
