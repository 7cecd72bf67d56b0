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

// A heartbeat carries the peer address of its sender. So a broker that has moved is found again as
// soon as one heartbeat passes in either direction, and this file makes sure that one does.

// searchTicks is the time between two searches for brokers that are not heard.
const searchTicks ticks = 5

// contacts is what a broker remembers of others that are not, or not yet, members of its cluster.
type contacts struct {
	peerAddrOwner atomic.Pointer[int32]   // another broker that responds at this one's peer address
	foreign       atomic.Pointer[Foreign] // the latest contact with another cluster
	nextSearch    ticks                   // owned by beat

	mu       lockorder.Mutex[lockorder.Leaf]
	speakers map[int32]string  // peer addresses, from noteSpeaker; at most newsMax
	knocks   map[int32]knocked // from noteKnock; at most newsMax
}

// addrOf returns where a broker is reached, or nothing. What it has said itself is newer than the
// flags, and those than the metadata.
func (b *Broker) addrOf(node int32) string {
	b.mu.Lock()
	n := b.mu.news[node]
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
// the address in the metadata, and the addresses that other brokers report. It also fills in the
// addresses that this broker reports. Only beat calls it.
func (b *Broker) search(own *news, all map[int32]*news, now ticks) {
	heard := maps.Clone(all)
	maps.DeleteFunc(heard, func(_ int32, n *news) bool { return now >= n.heardUntil })
	own.Addrs = addrsToReport(heard)
	if now < b.contacts.nextSearch || mutant.On(mutant.MovedNotSought) {
		return
	}
	b.contacts.nextSearch = now + searchTicks
	missing := b.missing()
	if len(missing) == 0 && len(heard) > 0 {
		return
	}
	image, addrs := b.store.Image(), b.seeds()
	for _, node := range missing {
		if known := image.Broker(node); known != nil {
			addrs = append(addrs, known.PeerAddr)
		}
		for _, n := range heard {
			addrs = append(addrs, n.Addrs[node])
		}
	}
	slices.Sort(addrs)
	for _, addr := range slices.Compact(addrs) {
		if addr != b.o.PeerAddr && len(b.nodesAt(addr)) == 0 {
			b.sendJSON(addr, frameNews, own)
		}
	}
}

// addrsToReport returns the addresses of the heard brokers that another heard broker does not hear.
// It is empty in a healthy cluster.
func addrsToReport(heard map[int32]*news) map[int32]string {
	addrs := map[int32]string{}
	for other, n := range heard {
		for node, missed := range heard {
			if node != other && !slices.Contains(n.Hears, node) {
				addrs[node] = missed.PeerAddr
			}
		}
	}
	return addrs
}

// nodesAt returns the other brokers whose frames go to an address.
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
	nodes = slices.Collect(maps.Keys(b.mu.news))
	b.mu.Unlock()
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node int32) bool {
		return node == b.o.Node || b.addrOf(node) != addr
	})
}

// introduction is what a broker says about itself on each connection that it accepts.
type introduction struct {
	Node     int32  `json:"Node"`
	Token    string `json:"Token"`
	PeerAddr string `json:"PeerAddr"`
}

// Introduction returns the bytes that Reached gets on the broker that has dialled this one.
func (b *Broker) Introduction() []byte {
	text, _ := json.Marshal(introduction{b.o.Node, b.token, b.o.PeerAddr}) // These types cannot fail.
	return text
}

// Reached says whether a connection to addr leads to the broker that it is meant for. If it does
// not, or if no broker is expected there, the network dials again and so resolves the name again.
// The error names a wrong broker, for the log.
func (b *Broker) Reached(addr string, introduced []byte) (isMeant bool, err error) {
	var who introduction
	if json.Unmarshal(introduced, &who) != nil {
		return false, errors.New("its introduction cannot be read")
	}
	if addr == b.o.PeerAddr && who.PeerAddr == addr && who.Token != b.token {
		b.contacts.peerAddrOwner.Store(&who.Node)
	}
	expected := b.nodesAt(addr)
	if isMeant = slices.Contains(expected, who.Node); isMeant || len(expected) == 0 {
		return isMeant, nil
	}
	return false, fmt.Errorf("broker %d responds there, and broker %d is expected; if this lasts,"+
		" correct the DNS record or --peers", who.Node, expected[0])
}
