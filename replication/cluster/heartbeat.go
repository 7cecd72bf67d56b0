package cluster

import (
	"encoding/json"
	"maps"
	"slices"
	"sort"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Every broker sends its heartbeat to every other broker. This file keeps the cost of that
// proportional to the number of brokers: the size of a heartbeat and the number of views in a tick
// do not grow with the cluster.

const (
	// statusesPerTick limits the runs of the heartbeat loop in one tick, multiplied by the number of
	// brokers. Each run reads the status of every broker, and may send a frame to each.
	statusesPerTick = 1024
	// forgetTicks is how long the status of a silent broker is kept if the metadata does not list it.
	forgetTicks ticks = 600
)

// heartbeatPace decides when the heartbeat loop runs and sends.
type heartbeatPace struct {
	// isPeriodicDue is set every heartbeatTicks. Broker.needsHeartbeat is set after a change.
	isPeriodicDue atomic.Bool
	// runs counts the runs in the tick countedAt. Only the heartbeat loop uses them.
	runs      int
	countedAt ticks
}

// mayRun reports whether the heartbeat loop may run once more in this tick. If it may not, the next
// tick does the work. A metadata change makes all brokers send a heartbeat, and a large cluster
// would otherwise spend its time on building a view for each of them.
func (p *heartbeatPace) mayRun(now ticks, brokers int) bool {
	if p.countedAt != now {
		p.countedAt, p.runs = now, 0
	}
	p.runs++
	return brokers <= smallBrokersMax || p.runs*brokers <= statusesPerTick || p.runs == 1
}

// sendHeartbeats sends own to all other brokers, if its status has changed or the interval has
// passed. all has the last heartbeat of each other broker.
func (b *Broker) sendHeartbeats(own *brokerStatus, all map[int32]*brokerStatus, now ticks) {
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
		return !all[node].isAlive(now)
	})
	own.IsPeriodic = !hasChanged
	own.Addrs = addrsToReport(all, alive, int(b.o.Node)+int(now/heartbeatTicks))
	own.setReachable(image.Level(), alive)
	addrs := b.search(all, now)
	for _, node := range nodes {
		addrs = append(addrs, b.addrOf(node))
	}
	b.broadcast(addrs, own)
	b.forgetRemoved(image, now)
}

// broadcast encodes a heartbeat once, and sends it to each address that is not empty.
func (b *Broker) broadcast(addrs []string, own *brokerStatus) {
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

// forgetRemoved drops the status of brokers that have left the cluster, so that they get no more
// heartbeats and do not count towards trackedMax. A broker that has reported a newer metadata
// version may only be unknown here, and is kept.
func (b *Broker) forgetRemoved(image *metadata.Image, now ticks) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.mu.statuses, func(node int32, n *brokerStatus) bool {
		return now >= max(n.aliveUntil, n.downUntil)+forgetTicks && n.Version <= image.Version() &&
			image.Broker(node) == nil
	})
}

// isAlive reports whether the heartbeat is recent. n may be nil.
func (n *brokerStatus) isAlive(now ticks) bool { return n != nil && now < n.aliveUntil }

// setReachable records the sorted brokers whose heartbeats arrive. From metadata.ScaleLevel it
// abbreviates consecutive node IDs, so that only a missing broker adds to the size. An older broker
// would ignore the abbreviations, and conclude that the sender does not hear those brokers.
func (n *brokerStatus) setReachable(level int, nodes []int32) {
	if level < metadata.ScaleLevel {
		n.Reachable = nodes
		return
	}
	for len(nodes) > 0 {
		length := 1
		for length < len(nodes) && nodes[length]-1 == nodes[length-1] {
			length++
		}
		if length <= 2 {
			n.Reachable = append(n.Reachable, nodes[:length]...)
		} else {
			n.ReachableRuns = append(n.ReachableRuns, [2]int32{nodes[0], nodes[length-1]})
		}
		nodes = nodes[length:]
	}
}

// reaches reports whether the sender gets heartbeats from node.
func (n *brokerStatus) reaches(node int32) bool {
	runs := n.ReachableRuns
	if i := sort.Search(len(runs), func(i int) bool { return runs[i][1] >= node }); i < len(runs) &&
		runs[i][0] <= node {
		return true
	}
	_, isListed := slices.BinarySearch(n.Reachable, node)
	return isListed
}

// routeAmong returns the next hop for an RPC from self to node: node itself, a relay, or NoNode.
func routeAmong(all map[int32]*brokerStatus, self, node int32, now ticks) int32 {
	if n := all[node]; node == self || n.isAlive(now) && n.reaches(self) {
		return node
	}
	via := NoNode
	for other, n := range all {
		if n.isAlive(now) && n.reaches(self) && n.reaches(node) {
			via = max(via, other)
		}
	}
	if via == NoNode && all[node].isAlive(now) {
		return node
	}
	return via
}
