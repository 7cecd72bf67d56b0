package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Broker is a node's part in a cluster. Its life is New, Enter, Open, Start, AwaitReady, Serve,
// Leave, Close; it takes frames from New on.
type Broker struct {
	o     Options
	token string // of this process
	life  context.Context
	end   context.CancelFunc
	ticks atomic.Int64
	calls calls

	contacts contacts

	elections atomic.Int64 // that it has won; counted by beat

	// Enter sets these.
	self                 atomic.Pointer[identity]
	disk                 Disk
	isNew                bool
	isAnswering, hasData atomic.Bool

	// Open sets these, and then isOpen.
	node     *partition.Node
	store    *metadata.Store
	host     Host
	commands *commands
	stalls   *vfs.StallTimer // of the node's disk; nil if that is not timed
	isOpen   atomic.Bool

	// members is replaced by tend, like followed, which is the last image that it is through with.
	members  atomic.Pointer[map[metadata.ReplicaGroupID]*Member]
	followed atomic.Pointer[metadata.Image]
	tending  tending
	repairs  repairs
	view     atomic.Pointer[View] // stored by beat
	leading  map[metadata.ReplicaGroupID]leading

	pulse, tender, steerer            loop
	serves, leaves, owesNews          atomic.Bool
	isAdmitting, isChanging, isUntidy atomic.Bool
	proposing                         atomic.Pointer[proposing]
	transferHook                      atomic.Pointer[TransferHook]

	loops, running sync.WaitGroup // the goroutines of Start, and those of spawn

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		standings map[int32]*standing // at most newsMax, like news
		news      map[int32]*news
		changed   chan struct{}
		jobs      []func() // of a broker without goroutines
		isClosed  bool
	}
}

// ticks counts the broker's time. It stands still with the process.
type ticks int64

func ticksIn(d time.Duration) ticks { return ticks((d + tick - 1) / tick) }

func (b *Broker) now() ticks { return ticks(b.ticks.Load()) }

// New returns a broker that has no data directory yet.
func New(o Options) *Broker {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.Logger, o.Weight = cmp.Or(o.Logger, zap.NewNop()), cmp.Or(o.Weight, 100)
	o.Limits.ReserveBytes = cmp.Or(o.Limits.ReserveBytes, 1<<20)
	b := &Broker{o: o, token: rand.Text(), pulse: newLoop(), tender: newLoop(), steerer: newLoop()}
	b.repairs.loop = newLoop()
	b.life, b.end = context.WithCancel(context.Background())
	b.self.Store(&identity{})
	b.leading = map[metadata.ReplicaGroupID]leading{}
	b.members.Store(&map[metadata.ReplicaGroupID]*Member{})
	b.mu.standings, b.mu.news = map[int32]*standing{}, map[int32]*news{}
	b.mu.changed = make(chan struct{})
	b.calls.b, b.calls.mu.serial = b, binary.BigEndian.Uint64([]byte(rand.Text()))>>12
	b.calls.mu.verbs, b.calls.mu.waiting = map[string]func([]byte) *answer{}, map[uint64]*waiting{}
	return b
}

// SnapshotEvery is for the store.
func (b *Broker) SnapshotEvery() int { return b.o.Limits.SnapshotEvery }

// Node returns the broker's id.
func (b *Broker) Node() int32 { return b.o.Node }

// Await lets a tick of all brokers go by. Only for a broker without goroutines.
func (b *Broker) Await() error { return b.o.Await() }

// Member returns this broker's part in a group; nil if it has none.
func (b *Broker) Member(id metadata.ReplicaGroupID) *Member { return (*b.members.Load())[id] }

func (b *Broker) runnerOf(id metadata.ReplicaGroupID) *runner {
	if id == metadata.MetadataGroup {
		return &b.commands.runner
	}
	if m := b.Member(id); m != nil {
		return &m.runner
	}
	return nil
}

// eachRunner calls fn for the groups that are open, by id.
func (b *Broker) eachRunner(fn func(id metadata.ReplicaGroupID, r *runner)) {
	ids := slices.AppendSeq([]metadata.ReplicaGroupID{metadata.MetadataGroup},
		maps.Keys(*b.members.Load()))
	slices.Sort(ids)
	for _, id := range ids {
		if r := b.runnerOf(id); r != nil && r.Group() != nil {
			fn(id, r)
		}
	}
}

// Start lets an open broker run.
func (b *Broker) Start() {
	b.serveMetadata()
	b.serveNames()
	b.serveRepairs()
	b.beat()
	b.isOpen.Store(true)
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) { r.Start() })
	if b.o.Await != nil {
		return
	}
	// All end with life, and Close waits for them.
	b.loops.Go(b.runTicks)
	b.loops.Go(func() { b.pulse.run(b.life, b.beat) })
	b.loops.Go(func() { b.tender.run(b.life, b.tend) })
	b.loops.Go(func() { b.steerer.run(b.life, b.steer) })
	b.loops.Go(func() { b.repairs.run(b.life, b.repair) })
}

func (b *Broker) runTicks() {
	for b.pause(b.life, tick) == nil {
		b.Tick()
	}
}

// Tick lets time pass. Only the owner of a broker without goroutines calls it.
func (b *Broker) Tick() {
	if !b.isOpen.Load() {
		return
	}
	if b.stalls != nil {
		b.stalls.Tick(tick)
	}
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) { r.Group().Tick() })
	now := ticks(b.ticks.Add(1))
	if now%newsTicks == 0 {
		b.owesNews.Store(true)
	}
	b.pulse.nudge()
	if now%10 == 0 { // These try again what has failed.
		b.tender.nudge()
		b.steerer.nudge()
		b.repairs.nudge()
		b.reportReadErrors()
	}
}

// beat tells the news if it is time, makes the view, and wakes who waits.
func (b *Broker) beat() {
	isOwed := b.owesNews.Swap(false)
	now, own := b.now(), b.ownNews()
	b.mu.Lock()
	all := maps.Clone(b.mu.news)
	b.mu.Unlock()
	if isOwed {
		own.Hears = slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(node int32) bool {
			return now >= all[node].heardUntil
		})
		b.search(own, all, now)
		nodes := slices.Collect(maps.Keys(all))
		for _, known := range b.store.Image().Brokers() {
			nodes = append(nodes, known.Node)
		}
		slices.Sort(nodes)
		for _, node := range slices.Compact(nodes) {
			if node != b.o.Node {
				b.sendJSON(b.addrOf(node), frameNews, own)
			}
		}
	}
	all[b.o.Node] = own
	view := viewOf(b.followed.Load(), b.o.Node, all, now)
	view.succeed(b.View())
	b.elections.Add(view.wonSince(b.view.Swap(view)))
	b.calls.giveUp(func(w *waiting) bool {
		n := all[w.node]
		return now >= w.until || n != nil && wayAmong(all, b.o.Node, w.node, now) == NoNode
	})
	b.announce()
}

// tell has the others hear at once that something has changed.
func (b *Broker) tell() {
	b.owesNews.Store(true)
	b.pulse.nudge()
}

// AwaitReady waits until the broker has the newest metadata. A new one also waits until its peers
// are admitted and have their votes: from then on any one may die.
func (b *Broker) AwaitReady(ctx context.Context) error {
	for isTold := false; ; isTold = true {
		version, err := b.catchUp(ctx, b.now()+ticks(awaitedKnocks))
		if err == nil {
			err = b.AwaitFollowed(ctx, version)
		}
		if err == nil && b.isNew {
			_ = b.until(ctx, b.now()+ticksIn(changePatience), b.isWhole) // One may have died already.
		}
		if err == nil || !errors.Is(err, ErrNoMajority) && !errors.Is(err, context.DeadlineExceeded) ||
			ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if !isTold {
			b.o.Logger.Warn("most brokers of the cluster do not answer; this one takes no clients until"+
				" they do",
				zap.Int32s("missing", b.missing()))
		}
	}
}

func (b *Broker) isWhole() bool {
	image, s := b.followed.Load(), b.commands.Status()
	for node := range b.o.Peers {
		if image.Broker(node) == nil {
			return false
		}
	}
	voters := image.ReplicaGroup(metadata.MetadataGroup)
	return !s.Changing &&
		slices.Equal(s.Voters, slices.Sorted(slices.Values(memberIDs(voters.Members))))
}

// missing returns the brokers that are known, and not heard.
func (b *Broker) missing() []int32 {
	nodes := slices.Collect(maps.Keys(b.o.Peers))
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), b.hears)
}

// Serve says that clients are taken: the broker may lead their partitions.
func (b *Broker) Serve() {
	b.serves.Store(true)
	b.setAside()
}

// Serves says so. Before, its metadata may be of long ago.
func (b *Broker) Serves() bool { return b.serves.Load() }

// setAside tells all groups whether this broker should lead them.
func (b *Broker) setAside() {
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		r.Group().StandAside(b.isAside(id))
	})
	b.tell()
}

func (b *Broker) isAside(id metadata.ReplicaGroupID) bool {
	return b.leaves.Load() || !b.serves.Load() && id != metadata.MetadataGroup
}

// TransferHook is group.Options.PrepareTransfer for all groups of a broker.
type TransferHook func(id metadata.ReplicaGroupID, term group.Term) (isReady bool)

// SetTransferHook lets a hook delay each return of leadership to a preferred leader.
func (b *Broker) SetTransferHook(hook TransferHook) { b.transferHook.Store(&hook) }

// leavePatience bounds Leave.
const leavePatience = 3 * time.Second

// Leave hands over what the broker leads, as far as others are there to take it, and waits for
// that.
func (b *Broker) Leave(ctx context.Context) {
	if !b.isOpen.Load() {
		return
	}
	b.leaves.Store(true)
	b.serves.Store(false)
	b.setAside()
	_ = b.until(ctx, b.now()+ticksIn(leavePatience), func() (isDone bool) {
		v, isDone := b.View(), true
		b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
			s, l := r.Status(), v.Leadership(id)
			hasHeir := slices.ContainsFunc(s.Voters, func(other group.MemberID) bool {
				o := v.Broker(nodeOf(other))
				return o != nil && o.Node != b.o.Node && o.IsHeard && o.Serves
			})
			// The heir needs this one's vote, and clients should hear of it here.
			isDone = isDone && (!hasHeir || l.IsConfirmed && l.Node != b.o.Node)
		})
		return isDone
	})
}

// Close stops the broker. It may be called only when the index waits for space no more, and comes
// before that of the partitions.
func (b *Broker) Close() error {
	b.mu.Lock()
	b.mu.isClosed = true
	b.mu.Unlock()
	b.end()
	b.calls.close()
	if b.commands == nil {
		return nil
	}
	b.loops.Wait()
	defer b.running.Wait() // A call may wait for a commit.
	errs := []error{b.commands.Close()}
	for _, m := range *b.members.Load() {
		errs = append(errs, m.Close())
	}
	return errors.Join(errs...)
}
