package cluster

import (
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file sends and receives the heartbeats, which every broker sends to every other broker. The
// cost is proportional to the number of brokers: the size of a heartbeat and the number of views in
// a tick do not grow with the cluster.

const (
	// heartbeatTicks is the heartbeat interval. A change of status triggers an extra heartbeat.
	heartbeatTicks topology.Ticks = 2
	// statusesPerTick limits the runs of the heartbeat loop in one tick, multiplied by the number of
	// brokers. Each run reads the status of every broker, and may send a frame to each.
	statusesPerTick = 1024
	// unpacedBrokersMax is the size of the largest cluster to which that limit does not apply.
	unpacedBrokersMax = 24
)

// heartbeatPace decides when the heartbeat loop runs and sends.
type heartbeatPace struct {
	// isPeriodicDue is set every heartbeatTicks. Broker.needsHeartbeat is set after a change.
	isPeriodicDue atomic.Bool
	// runs counts the runs in the tick countedAt. Only the heartbeat loop uses them.
	runs      int
	countedAt topology.Ticks
}

// mayRun reports whether the heartbeat loop may run once more in this tick. If it may not, the next
// tick does the work. A metadata change makes all brokers send a heartbeat, and a large cluster
// would otherwise spend its time on building a view for each of them.
func (p *heartbeatPace) mayRun(now topology.Ticks, brokers int) bool {
	if p.countedAt != now {
		p.countedAt, p.runs = now, 0
	}
	p.runs++
	return brokers <= unpacedBrokersMax || p.runs*brokers <= statusesPerTick || p.runs == 1
}

// sendHeartbeats sends own to all other brokers, if its status has changed or the interval has
// passed. all has the last heartbeat of each other broker.
func (b *Broker) sendHeartbeats(
	own *topology.Heartbeat, all topology.Heartbeats, now topology.Ticks,
) {
	hasChanged := b.needsHeartbeat.Swap(false)
	if !b.pace.isPeriodicDue.Swap(false) && !hasChanged {
		return
	}
	image := b.store.Image()
	nodes := slices.Collect(maps.Keys(all))
	for known := range image.EachBroker() {
		if all[known.Node] == nil && known.Node != b.o.Node {
			nodes = append(nodes, known.Node)
		}
	}
	slices.Sort(nodes)
	alive := slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool {
		return !all[node].IsAlive(now)
	})
	own.IsPeriodic = !hasChanged
	own.Addrs = addrsToReport(all, alive, int(b.o.Node)+int(now/heartbeatTicks))
	own.SetReachable(alive)
	addrs := b.search(all, now)
	for _, node := range nodes {
		addrs = append(addrs, b.addrOf(node))
	}
	b.broadcast(addrs, own)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.statuses.ForgetRemoved(image, now)
}

// broadcast encodes a heartbeat once, and sends it to each address that is not empty.
func (b *Broker) broadcast(addrs []string, own *topology.Heartbeat) {
	body, err := json.Marshal(own)
	if err != nil {
		b.o.Logger.Error("cannot encode a frame for another broker", zap.Error(err))
		return
	}
	parts := [][]byte{b.header(frameHeartbeat), body}
	for _, addr := range addrs {
		if addr != "" {
			b.o.Network.Send(addr, len(body) <= urgentBytesMax, parts, nil)
		}
	}
}

// Report summarizes the current view. minInSync returns a topic's min.insync.replicas.
func (b *Broker) Report(minInSync func(t *metadata.Topic) int) *topology.Report {
	r := b.View().Report(minInSync)
	r.Elections = b.elections.Load()
	r.DirectoryHits, r.DirectoryMisses = b.directed.Load(), b.undirected.Load()
	r.Sent, r.Received = b.throttle.Send.Stats(), b.throttle.Receive.Stats()
	return r
}

// View returns the current view. Background jobs may ask before Start, when it has no brokers, no
// leaders and no image.
func (b *Broker) View() *topology.View {
	if v := b.view.Load(); v != nil {
		return v
	}
	return &topology.View{Self: b.o.Node}
}

// localStatus builds this broker's heartbeat.
func (b *Broker) localStatus() *topology.Heartbeat {
	n := &topology.Heartbeat{
		PeerAddr: b.o.PeerAddr, Token: b.token, SentAt: clock.ToMs(b.o.Clock.Now()),
		Version: b.applied.Load().Version(), Serves: b.serves.Load(),
	}
	n.Arrive(b.member(), b.now(), n.SentAt)
	n.IsReconciled, n.Level = !b.applyFailed.Load(), metadata.FeatureLevel
	if b.node != nil {
		n.DiskLevel = b.node.Reserve.Level()
		n.ProducerDelays = b.node.Schedules.ProducerDelays()
		b.addSpeed(n)
	}
	v := b.view.Load()
	n.IsCatchingUp = n.Serves && (v == nil || !v.IsReady())
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		s := r.Status()
		state := topology.MemberState{
			Group: id, Condition: s.Condition, Term: s.Term, Leader: topology.NodeOf(s.Leader),
			Leads: s.Leads, Last: s.Last,
			RefusesRecords: s.QuorumLevel >= space.Full, IsCopyPaused: s.IsCopyPaused,
		}
		state.AwaitsVoters = topology.NodesOf(s.AwaitsVoters)
		b.addLeaderState(&state, &s)
		b.addSealState(&state, &s)
		n.Groups = append(n.Groups, state)
	})
	maps.DeleteFunc(b.leading, func(id metadata.ReplicaGroupID, _ leaderProgress) bool {
		return b.runnerOf(id) == nil
	})
	if b.hangs() {
		n.SetHung(b.o.Node)
	}
	return n
}

func (b *Broker) handleHeartbeat(from metadata.Member, n *topology.Heartbeat) {
	if why := topology.BanReason(b.store.Image(), from); why != "" {
		b.sendJSON(n.PeerAddr, frameJoinResponse,
			&joinResponse{Token: n.Token, Rejection: why, IsFinal: true})
		return
	}
	if p := oldPeerOf(from.Node, n); p != nil && needsRaise(b.store.Image()) {
		b.node.OnFailure(p.refusal())
		return
	}
	n.Arrive(from, b.now(), clock.ToMs(b.o.Clock.Now()))
	b.mu.Lock()
	prev := b.mu.statuses[from.Node]
	if from.Node != b.o.Node && (prev != nil || len(b.mu.statuses) < topology.TrackedMax) {
		b.mu.statuses[from.Node] = n
	}
	b.mu.Unlock()
	if prev != nil && prev.Token != n.Token {
		// The broker has restarted, possibly without timing out. Its previous process will never respond.
		b.calls.abandon(func(w *pendingCall) bool { return w.node == from.Node })
	}
	if n.DiskHangs && (prev == nil || !prev.DiskHangs) {
		b.reportDown(from.Node)
	}
	if prev == nil || prev.Token != n.Token || !prev.IsAlive(b.now()) {
		b.triggerHeartbeat() // Send a heartbeat to the new broker immediately.
	} else if !n.IsPeriodic { // Otherwise the view of the next tick is soon enough.
		b.heartbeater.signal()
	}
}

// Gone reports that no process listens at addr any more. It only speeds up failure detection, which
// otherwise relies on the heartbeat timeout.
func (b *Broker) Gone(addr string) {
	if !b.isOpen.Load() {
		return
	}
	b.mu.Lock()
	down := b.mu.statuses.MarkExited(addr, b.now())
	b.mu.Unlock()
	b.reportDown(down)
	b.triggerHeartbeat()
}

// isAlive reports whether node is this broker or has sent a heartbeat recently.
func (b *Broker) isAlive(node int32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return node == b.o.Node || b.mu.statuses[node].IsAlive(b.now())
}

// routeTo returns the next hop for an RPC to node: node itself, a relay, or NoNode if it is
// unreachable.
func (b *Broker) routeTo(node int32) int32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.statuses.Route(b.o.Node, node, b.now())
}
