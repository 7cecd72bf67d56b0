package cluster

import (
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// speed is the latest measurement of this broker's disk and links. Only the heartbeat loop uses it.
type speed struct {
	at      topology.Ticks
	flushes log.LatencySnapshot // since the start
	flushMs int64
	slowTo  []int32
}

// addSpeed puts the measurement into a heartbeat, and takes a new one if that is due.
func (b *Broker) addSpeed(n *topology.Heartbeat) {
	if now := b.now(); now-b.speed.at >= topology.SampleTicks {
		next := speed{at: now, flushes: b.node.Committer.Stats().FsyncLatency, slowTo: b.slowPeers()}
		if count := next.flushes.Count - b.speed.flushes.Count; count > 0 {
			mean := (next.flushes.Sum - b.speed.flushes.Sum) / time.Duration(count)
			next.flushMs = min(max(mean.Milliseconds(), 1), topology.FlushMsMax)
		}
		b.speed = next
	}
	n.FlushMs, n.SlowTo = b.speed.flushMs, b.speed.slowTo
}

func (b *Broker) slowPeers() (nodes []int32) {
	if b.o.SlowAddrs == nil {
		return nil
	}
	addrs := b.o.SlowAddrs()
	if len(addrs) == 0 {
		return nil
	}
	for _, s := range b.View().Brokers {
		if s.Node != b.o.Node && slices.Contains(addrs, b.addrOf(s.Node)) {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}
