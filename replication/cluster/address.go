package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// A heartbeat carries the peer address of its sender, so one heartbeat in either direction
// reconnects a broker whose address has changed. This file makes sure that such a heartbeat
// arrives.

// searchTicks is the interval between searches for missing brokers.
const searchTicks ticks = 5

// contacts tracks brokers that are not, or not yet, members of this broker's cluster.
type contacts struct {
	peerAddrOwner atomic.Pointer[int32]   // another broker that responds at our peer address
	foreign       atomic.Pointer[Foreign] // the latest contact with another cluster
	nextSearch    ticks                   // owned by the heartbeat loop

	mu           lockorder.Mutex[lockorder.Leaf]
	discovered   map[int32]string      // peer addresses from recordDiscovered; at most trackedMax
	joinAttempts map[int32]joinAttempt // from recordJoinAttempt; at most trackedMax
}

// addrOf returns a broker's peer address, or "" if it is unknown. The broker's last heartbeat takes
// precedence over the flags, and the flags over the metadata.
func (b *Broker) addrOf(node int32) string {
	b.mu.Lock()
	n := b.mu.statuses[node]
	b.mu.Unlock()
	if n != nil {
		return n.PeerAddr
	}
	if known := b.store.Image().Broker(node); known != nil {
		return cmp.Or(b.o.Peers[node], known.PeerAddr)
	}
	return b.o.Peers[node]
}

// search sends a heartbeat to every other address at which a missing broker might be: the seeds,
// the address in the metadata, and the addresses that other brokers report. It also sets own.Addrs.
// Only the heartbeat loop calls it.
func (b *Broker) search(own *brokerStatus, all map[int32]*brokerStatus, now ticks) {
	alive := maps.Clone(all)
	maps.DeleteFunc(alive, func(_ int32, n *brokerStatus) bool { return now >= n.aliveUntil })
	own.Addrs = addrsToReport(alive)
	if now < b.contacts.nextSearch || mutant.On(mutant.MovedNotSought) {
		return
	}
	b.contacts.nextSearch = now + searchTicks
	missing := b.missingBrokers()
	if len(missing) == 0 && len(alive) > 0 {
		return
	}
	image, addrs := b.store.Image(), b.seeds()
	for _, node := range missing {
		if known := image.Broker(node); known != nil {
			addrs = append(addrs, known.PeerAddr)
		}
		for _, n := range alive {
			addrs = append(addrs, n.Addrs[node])
		}
	}
	slices.Sort(addrs)
	for _, addr := range slices.Compact(addrs) {
		if addr != b.o.PeerAddr && len(b.nodesAt(addr)) == 0 {
			b.sendJSON(addr, frameHeartbeat, own)
		}
	}
}

// addrsToReport returns the addresses of live brokers from which some other live broker gets no
// heartbeats. The result is empty in a healthy cluster.
func addrsToReport(alive map[int32]*brokerStatus) map[int32]string {
	addrs := map[int32]string{}
	for other, n := range alive {
		for node, missed := range alive {
			if node != other && !slices.Contains(n.Reachable, node) {
				addrs[node] = missed.PeerAddr
			}
		}
	}
	return addrs
}

// nodesAt returns the other brokers that are believed to be at addr.
func (b *Broker) nodesAt(addr string) (nodes []int32) {
	if !b.isOpen.Load() {
		for node, at := range b.o.Peers {
			if at == addr && node != b.o.Node {
				nodes = append(nodes, node)
			}
		}
		return nodes
	}
	b.mu.Lock()
	nodes = slices.Collect(maps.Keys(b.mu.statuses))
	b.mu.Unlock()
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node int32) bool {
		return node == b.o.Node || b.addrOf(node) != addr
	})
}

// introduction is a one-way handshake that identifies a broker. It is sent on each connection that
// the broker accepts.
type introduction struct {
	Node     int32  `json:"Node"`
	Token    string `json:"Token"`
	PeerAddr string `json:"PeerAddr"`
}

// Introduction returns this broker's encoded handshake, which the dialing broker verifies.
func (b *Broker) Introduction() []byte {
	text, _ := json.Marshal(introduction{b.o.Node, b.token, b.o.PeerAddr}) // These types cannot fail.
	return text
}

// Reached reports whether a connection to addr leads to the expected broker. If it does not, or no
// broker is expected there, the network redials and so resolves the name again. The error describes
// an unexpected broker, for the log.
func (b *Broker) Reached(addr string, introduced []byte) (isExpected bool, err error) {
	var intro introduction
	if json.Unmarshal(introduced, &intro) != nil {
		return false, errors.New("cannot decode the peer's introduction")
	}
	if addr == b.o.PeerAddr && intro.PeerAddr == addr && intro.Token != b.token {
		b.contacts.peerAddrOwner.Store(&intro.Node)
	}
	expected := b.nodesAt(addr)
	if isExpected = slices.Contains(expected, intro.Node); isExpected || len(expected) == 0 {
		return isExpected, nil
	}
	return false, fmt.Errorf("broker %d responds at this address, but broker %d is expected; if "+
		"this persists, correct the DNS record or --peers", intro.Node, expected[0])
}
