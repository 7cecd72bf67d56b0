package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Two running brokers must not share an address. The address of a broker that is down is free: its
// replacement may take it, and brokers may swap addresses.
//
// A token is the random ID of a broker process.

// sharedAddress returns the kind of address that two brokers share, the address, and the flag that
// sets it. All are empty if they share none.
func sharedAddress(a, b *metadata.Broker) (kind, addr, flag string) {
	switch {
	case a.Node == b.Node:
	case a.PeerAddr == b.PeerAddr:
		return "peer", a.PeerAddr, "--advertised-peer-addr"
	default:
		for _, l := range b.Listeners() {
			isSame := func(other metadata.Listener) bool { return other.Addr == l.Addr }
			if slices.ContainsFunc(a.Listeners(), isSame) {
				return "client", l.Addr, AdvertisingFlag(l.Name)
			}
		}
	}
	return "", "", ""
}

func addressTakenText(owner int32, kind, addr, flag string) string {
	return fmt.Sprintf("broker %d already advertises the %s address %s; give this broker its own %s",
		owner, kind, addr, flag)
}

// addressTaken returns the reason why a joining broker cannot use its addresses, or "". The
// rejection is not final, because the other broker may be about to register a new address.
func (b *Broker) addressTaken(image *metadata.Image, joiner *metadata.Broker) string {
	for _, known := range image.Brokers() {
		if kind, addr, flag := sharedAddress(known, joiner); kind != "" && b.mayUse(known) {
			return addressTakenText(known.Node, kind, addr, flag)
		}
	}
	return ""
}

// mayUse reports whether a broker may be running at its registered addresses. A broker that has
// just registered sends no heartbeats yet, so its recent join request also counts. A join request
// with another token does not count, because that process may have swapped addresses with the
// joining broker.
func (b *Broker) mayUse(known *metadata.Broker) bool {
	if b.isAlive(known.Node) {
		return known.Node == b.o.Node && known.PeerAddr == b.o.PeerAddr ||
			known.Node != b.o.Node && known.PeerAddr == b.addrOf(known.Node)
	}
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	last := b.contacts.joinAttempts[known.Node]
	// Just after startup, this broker cannot know yet which brokers are down.
	return b.now() < topology.SilenceTicks ||
		last.token == known.Token && b.now() < last.at+topology.SilenceTicks
}

// joinAttempt is the last join request of a broker.
type joinAttempt struct {
	token string
	at    topology.Ticks
}

// recordJoinAttempt records the time of a join request and discards expired ones.
func (b *Broker) recordJoinAttempt(joiner *metadata.Broker) {
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	maps.DeleteFunc(b.contacts.joinAttempts, func(_ int32, last joinAttempt) bool {
		return b.now() >= last.at+topology.SilenceTicks
	})
	if b.contacts.joinAttempts == nil {
		b.contacts.joinAttempts = map[int32]joinAttempt{}
	}
	if len(b.contacts.joinAttempts) < topology.TrackedMax {
		b.contacts.joinAttempts[joiner.Node] = joinAttempt{joiner.Token, b.now()}
	}
}

// AddressConflict is an address that two running brokers advertise.
type AddressConflict struct {
	Nodes      [2]int32
	Kind, Addr string // Kind is "peer" or "client"
	Flag       string // the flag that sets the address
}

// AddressConflicts returns the addresses that running brokers share.
func (b *Broker) AddressConflicts() (all []AddressConflict) {
	var running []*metadata.Broker
	for _, known := range b.store.Image().Brokers() {
		if !b.isAlive(known.Node) {
			continue
		}
		// A broker with another's peer address receives nothing, so it cannot update the metadata.
		now := *known
		now.PeerAddr = b.addrOf(now.Node)
		if now.Node == b.o.Node {
			now = b.registration(now.Incarnation)
		}
		for _, other := range running {
			if kind, addr, flag := sharedAddress(other, &now); kind != "" {
				all = append(all, AddressConflict{[2]int32{other.Node, now.Node}, kind, addr, flag})
			}
		}
		running = append(running, &now)
	}
	return all
}
