package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// A heartbeat carries the peer address of its sender, so one heartbeat in either direction
// reconnects a broker whose address has changed. This file makes sure that such a heartbeat
// arrives.

const (
	// searchTicks is the interval between searches for missing brokers.
	searchTicks topology.Ticks = 5
	// reportedAddrsMax limits the addresses of other brokers in one heartbeat.
	reportedAddrsMax = 8
)

// contacts tracks brokers that are not, or not yet, members of this broker's cluster.
type contacts struct {
	peerAddrOwner atomic.Pointer[int32]   // another broker that responds at our peer address
	foreign       atomic.Pointer[Foreign] // the latest contact with another cluster
	nextSearch    topology.Ticks          // owned by the heartbeat loop

	mu           lockorder.Mutex[lockorder.Leaf]
	discovered   map[int32]string      // peer addresses from recordDiscovered; at most TrackedMax
	joinAttempts map[int32]joinAttempt // from recordJoinAttempt; at most TrackedMax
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

// search returns every other address at which a missing broker might be: the seeds, the address in
// the metadata, and the addresses that other brokers report. Only the heartbeat loop calls it.
func (b *Broker) search(all topology.Heartbeats, now topology.Ticks) []string {
	if now < b.contacts.nextSearch {
		return nil
	}
	b.contacts.nextSearch = now + searchTicks
	image, missing, addrs := b.store.Image(), b.missingBrokers(), b.seeds()
	isAlone := true
	for _, n := range all {
		if !n.IsAlive(now) {
			continue
		}
		isAlone = false
		for node, addr := range n.Addrs {
			if _, isMissing := slices.BinarySearch(missing, node); isMissing {
				addrs = append(addrs, addr)
			}
		}
	}
	if len(missing) == 0 && !isAlone {
		return nil
	}
	for _, node := range missing {
		if known := image.Broker(node); known != nil {
			addrs = append(addrs, known.PeerAddr)
		}
	}
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool {
		return addr == b.o.PeerAddr || len(b.nodesAt(addr)) > 0
	})
}

// addrsToReport returns the addresses of live brokers from which some other live broker gets no
// heartbeats. The result is empty in a healthy cluster. A broker that has just started misses all
// others, so each heartbeat has only a part of the addresses, which turn selects.
func addrsToReport(all topology.Heartbeats, alive []int32, turn int) map[int32]string {
	isMissed := make([]bool, len(alive))
	for _, other := range alive {
		n := all[other]
		for i, node := range alive {
			isMissed[i] = isMissed[i] || node != other && !n.Reaches(node)
		}
	}
	var missed []int32
	for i, node := range alive {
		if isMissed[i] {
			missed = append(missed, node)
		}
	}
	addrs := map[int32]string{}
	for _, node := range takeTurn(missed, reportedAddrsMax, turn) {
		addrs[node] = all[node].PeerAddr
	}
	return addrs
}

// takeTurn returns at most n items of list. Successive turns go through the whole list.
func takeTurn[T any](list []T, n, turn int) []T {
	if len(list) <= n {
		return list
	}
	first := turn % len(list) * n % len(list)
	return slices.Concat(list[first:], list[:first])[:n]
}

// nodesAt returns the other brokers that are believed to be at addr, in order.
func (b *Broker) nodesAt(addr string) (nodes []int32) {
	add := func(node int32, at string) {
		if at == addr && node != b.o.Node {
			nodes = append(nodes, node)
		}
	}
	if !b.isOpen.Load() {
		for node, at := range b.o.Peers {
			add(node, at)
		}
		return nodes
	}
	image := b.store.Image()
	b.mu.Lock()
	defer b.mu.Unlock()
	for node, n := range b.mu.statuses {
		add(node, n.PeerAddr)
	}
	for known := range image.EachBroker() {
		if b.mu.statuses[known.Node] == nil { // The order of precedence is that of addrOf.
			add(known.Node, cmp.Or(b.o.Peers[known.Node], known.PeerAddr))
		}
	}
	slices.Sort(nodes)
	return nodes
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
