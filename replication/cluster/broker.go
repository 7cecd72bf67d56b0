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

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// Broker is the local node's part of a cluster. It owns the local members of all Raft groups,
// exchanges heartbeats and RPCs with other brokers, and keeps the Host in line with the metadata.
//
// Its lifecycle is:
//  1. New. The broker accepts frames from here on.
//  2. Join finds the cluster. The first broker then calls Bootstrap, and any other CheckPeers.
//  3. Open opens the Raft groups, and Start runs them.
//  4. AwaitReady waits for the current metadata.
//  5. Serve announces that the broker accepts clients.
//  6. Leave transfers its leaderships, and Close stops it.
type Broker struct {
	o      Options
	token  string // random ID of this process
	ctx    context.Context
	cancel context.CancelFunc
	ticks  atomic.Int64
	calls  calls
	peers  *Peers
	rounds rounds

	listings      atomic.Int32                 // in progress
	directoryHits atomic.Pointer[atomic.Int64] // nil except in a simulation

	contacts contacts
	pace     heartbeatPace
	speed    speed
	throttle throttle.Throttle

	elections atomic.Int64 // elections won, counted by the heartbeat loop

	directed, undirected atomic.Int64 // see topology.Report

	// Join sets these fields.
	self                  atomic.Pointer[identity]
	disk                  Disk
	isNew                 bool
	handlesJoins, hasData atomic.Bool

	oldPeer atomic.Pointer[oldPeer] // the last one that was heard before Start

	// Open sets these fields. Other goroutines may use them once Start has set isOpen.
	node   *partition.Node
	store  *metadata.Store
	host   Host
	meta   *metadataMember
	stalls *vfs.StallTimer // detects a hung disk; may be nil
	isOpen atomic.Bool

	// The reconciler publishes members and applied, the last image that it has processed.
	members     atomic.Pointer[map[metadata.ReplicaGroupID]*Member]
	applied     atomic.Pointer[metadata.Image]
	reconciling reconcileState
	repairs     repairs
	view        atomic.Pointer[topology.View] // published by the heartbeat loop
	leading     map[metadata.ReplicaGroupID]leaderProgress

	heartbeater, reconciler, maintainer    loop
	serves, leaves, needsHeartbeat         atomic.Bool
	isRegistering, isChanging, applyFailed atomic.Bool
	proposing                              atomic.Pointer[proposing]
	transferHook                           atomic.Pointer[TransferHook]

	steering        Steering
	steeringFailure string // the last error that the maintenance loop has logged for it

	loops, running sync.WaitGroup // goroutines started by Start and by spawn

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		joinResponses map[int32]*joinResponse // at most TrackedMax, like statuses
		statuses      topology.Heartbeats
		changed       chan struct{}
		// jobs is queued by spawn in manual mode, in which the broker has no goroutines and a simulation
		// calls Step and Tick (see Options.Await).
		jobs     []func()
		isClosed bool
	}
}

func ticksIn(d time.Duration) topology.Ticks { return topology.Ticks((d + tick - 1) / tick) }

func (b *Broker) now() topology.Ticks { return topology.Ticks(b.ticks.Load()) }

// New returns a broker that has no data directory yet.
func New(o Options) *Broker {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.Logger, o.Weight = cmp.Or(o.Logger, zap.NewNop()), cmp.Or(o.Weight, topology.DefaultWeight)
	// An empty list becomes nil, so that it equals the list that is read back from the metadata.
	o.Security.Listeners = append([]metadata.Listener(nil), o.Security.Listeners...)
	b := &Broker{
		o: o, token: rand.Text(), heartbeater: newLoop(), reconciler: newLoop(), maintainer: newLoop(),
	}
	b.repairs.loop = newLoop()
	b.ctx, b.cancel = context.WithCancel(context.Background())
	b.self.Store(&identity{})
	b.leading = map[metadata.ReplicaGroupID]leaderProgress{}
	b.members.Store(&map[metadata.ReplicaGroupID]*Member{})
	b.mu.joinResponses, b.mu.statuses = map[int32]*joinResponse{}, topology.Heartbeats{}
	b.mu.changed = make(chan struct{})
	b.calls.b, b.calls.mu.serial = b, binary.BigEndian.Uint64([]byte(rand.Text()))>>12
	b.calls.mu.handlers, b.calls.mu.pending = map[string]func(*rpcRequest) *rpcResponse{},
		map[uint64]*pendingCall{}
	b.peers = &Peers{self: o.Node, b: b, partition: b.LeaderPartition}
	b.rounds.b, b.rounds.mu.next = b, map[int32]*round{}
	return b
}

// SnapshotEvery returns the snapshot interval for the metadata store.
func (b *Broker) SnapshotEvery() int { return b.o.Limits.SnapshotEvery }

// Node returns the broker's node ID.
func (b *Broker) Node() int32 { return b.o.Node }

// Await calls Options.Await. It may be used only in manual mode.
func (b *Broker) Await() error { return b.o.Await() }

// Member returns the local member of a Raft group with partitions, or nil.
func (b *Broker) Member(id metadata.ReplicaGroupID) *Member { return (*b.members.Load())[id] }

func (b *Broker) runnerOf(id metadata.ReplicaGroupID) *runner {
	if id == metadata.MetadataGroup {
		return &b.meta.runner
	}
	if m := b.Member(id); m != nil {
		return &m.runner
	}
	return nil
}

// eachRunner calls fn for each open Raft group in order of ID.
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

// Start registers the RPC handlers and starts the goroutines of an open broker.
func (b *Broker) Start() {
	b.serveMetadata()
	b.serveRemote()
	b.serveRepairs()
	diskSpaceMethod.Serve(b, b.localDiskSpace)
	b.heartbeat()
	b.isOpen.Store(true)
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) { r.Start() })
	if b.o.Await != nil {
		return
	}
	// These goroutines exit when b.ctx is cancelled, and Close waits for them.
	b.loops.Go(b.runTicks)
	b.loops.Go(func() { b.heartbeater.run(b.ctx, b.heartbeat) })
	b.loops.Go(func() { b.reconciler.run(b.ctx, b.reconcile) })
	b.loops.Go(func() { b.maintainer.run(b.ctx, b.maintain) })
	b.loops.Go(func() { b.repairs.run(b.ctx, b.repair) })
}

func (b *Broker) runTicks() {
	for b.pause(b.ctx, tick) == nil {
		b.Tick()
	}
}

// Tick advances the logical time of the broker and its Raft groups. Other packages call it only in
// manual mode.
func (b *Broker) Tick() {
	if !b.isOpen.Load() {
		return
	}
	if b.stalls != nil {
		b.stalls.Tick(tick)
	}
	b.tickThrottle()
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) { r.Group().Tick() })
	now := topology.Ticks(b.ticks.Add(1))
	if now%heartbeatTicks == 0 {
		b.pace.isPeriodicDue.Store(true)
	}
	b.heartbeater.signal()
	if b.isSteering() {
		b.maintainer.signal()
	}
	if now%10 == 0 { // Once a second, let the loops retry failed work.
		b.reconciler.signal()
		b.maintainer.signal()
		b.repairs.signal()
		b.reportReadErrors()
	}
}

// heartbeat sends this broker's status to all others if it is due, publishes a new View, fails RPCs
// that have timed out or whose target is unreachable, and wakes goroutines that wait on Changed.
func (b *Broker) heartbeat() {
	if !b.pace.mayRun(b.now(), b.store.Image().BrokerCount()) {
		return
	}
	now, own, image := b.now(), b.localStatus(), b.store.Image()
	b.mu.Lock()
	b.mu.statuses.ForgetBanned(image)
	all := maps.Clone(b.mu.statuses)
	b.mu.Unlock()
	b.sendHeartbeats(own, all, now)
	all[b.o.Node] = own
	view := topology.NewView(b.view.Load(), b.applied.Load(), b.o.Node, b.leaves.Load(), all, now)
	b.elections.Add(view.WonSince(b.view.Swap(view)))
	if view.IsEndingSeals() {
		b.maintainer.signal()
	}
	b.calls.abandon(func(w *pendingCall) bool {
		n := all[w.node]
		return now >= w.deadline || n != nil && all.Route(b.o.Node, w.node, now) == topology.NoNode
	})
	b.notifyChanged()
}

// triggerHeartbeat requests an immediate heartbeat after a change of status.
func (b *Broker) triggerHeartbeat() {
	b.needsHeartbeat.Store(true)
	b.heartbeater.signal()
}

// AwaitReady waits until the broker has applied the current metadata. A new broker also waits until
// its peers are registered and the metadata voters are promoted, so that the metadata survives one
// failure. The broker of a cluster below metadata.LowestLevel waits for the raise.
func (b *Broker) AwaitReady(ctx context.Context) error {
	for isLogged := false; ; isLogged = true {
		version, err := b.catchUp(ctx, b.now()+topology.Ticks(warnRounds))
		if err == nil {
			err = b.AwaitApplied(ctx, version)
		}
		if err == nil {
			err = b.awaitRaise(ctx)
		}
		if err == nil {
			err = b.awaitListeners(ctx)
		}
		if err == nil && b.isNew {
			// A timeout is not an error, because a peer may already have failed.
			_ = b.until(ctx, b.now()+ticksIn(changeTimeout), b.isFormed)
		}
		if err == nil ||
			!errors.Is(err, ErrNoMetadataQuorum) && !errors.Is(err, context.DeadlineExceeded) ||
			ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if !isLogged {
			b.o.Logger.Warn("no metadata quorum: a majority of the brokers does not respond; this broker "+
				"accepts no clients until they do",
				zap.Int32s("missing", b.missingBrokers()))
		}
	}
}

// isFormed reports whether all configured peers are registered and the metadata Raft group has its
// desired voters, spread over the racks.
func (b *Broker) isFormed() bool {
	image, s := b.applied.Load(), b.meta.Status()
	for _, node := range b.configuredPeers() {
		if image.Broker(node) == nil {
			return false
		}
	}
	voters := image.ReplicaGroup(metadata.MetadataGroup)
	return !s.Changing && !topology.AwaitsSpread(image) &&
		slices.Equal(s.Voters, slices.Sorted(slices.Values(topology.MemberIDs(voters.Members))))
}

// missingBrokers returns the configured or registered brokers that are not alive.
func (b *Broker) missingBrokers() []int32 {
	nodes := b.configuredPeers()
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), b.isAlive)
}

// Serve announces that the broker accepts clients, which makes it eligible to lead partitions.
func (b *Broker) Serve() {
	b.serves.Store(true)
	b.updateServing()
}

// Serves reports whether the broker accepts clients. Before it does, its metadata may be stale.
func (b *Broker) Serves() bool { return b.serves.Load() }

// updateServing tells all Raft groups whether this broker should avoid leadership.
func (b *Broker) updateServing() {
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		r.Group().SetNotServing(b.isNotServing(id))
	})
	b.triggerHeartbeat()
}

func (b *Broker) isNotServing(id metadata.ReplicaGroupID) bool {
	return b.leaves.Load() || !b.serves.Load() && id != metadata.MetadataGroup
}

// TransferHook is raftgroup.Options.PrepareTransfer for all Raft groups of a broker.
type TransferHook func(id metadata.ReplicaGroupID, term raftgroup.Term) (isReady bool)

// SetTransferHook lets a hook delay each planned transfer of leadership.
func (b *Broker) SetTransferHook(hook TransferHook) { b.transferHook.Store(&hook) }

// leaveTimeout limits how long Leave waits.
const leaveTimeout = 3 * time.Second

// Leave transfers the leadership of every Raft group that has another serving voter, and waits for
// the new leaders. It reports whether any Raft group has such a voter.
func (b *Broker) Leave(ctx context.Context) (isReplaced bool) {
	if !b.isOpen.Load() {
		return false
	}
	b.leaves.Store(true)
	b.serves.Store(false)
	b.updateServing()
	_ = b.until(ctx, b.now()+ticksIn(leaveTimeout), func() (isDone bool) {
		v, isDone := b.View(), true
		b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
			s, l := r.Status(), v.Leadership(id)
			hasSuccessor := slices.ContainsFunc(s.Voters, func(other raftgroup.MemberID) bool {
				o := v.Broker(topology.NodeOf(other))
				return o != nil && o.Node != b.o.Node && o.IsAlive && o.Serves
			})
			// Wait for a confirmed leader: it needs this broker's vote, and clients should learn of it here.
			isDone = isDone && (!hasSuccessor || l.IsConfirmed && l.Node != b.o.Node)
			isReplaced = isReplaced || hasSuccessor
		})
		return isDone
	})
	return isReplaced
}

// Close stops the broker. It must be called after the timer index has stopped waiting for disk
// space, and before the partitions are closed.
func (b *Broker) Close() error {
	b.mu.Lock()
	b.mu.isClosed = true
	b.mu.Unlock()
	b.cancel()
	b.calls.close()
	if b.meta == nil {
		return nil
	}
	b.loops.Wait()
	defer b.running.Wait() // An RPC handler may be blocked on a commit until its Raft group closes.
	errs := []error{b.meta.Close()}
	for _, m := range *b.members.Load() {
		errs = append(errs, m.Close())
	}
	return errors.Join(errs...)
}
