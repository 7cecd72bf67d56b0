package cluster

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Two running brokers must not share an address. The address of a broker that is down is free: its
// replacement may take it, and brokers may swap addresses.

// clashBetween returns the kind of address that two brokers share, the address, and the flag that
// sets it. All are empty if they share none.
func clashBetween(a, b *metadata.Broker) (kind, addr, flag string) {
	switch {
	case a.Node == b.Node || mutant.On(mutant.AddressShared):
	case a.PeerAddr == b.PeerAddr:
		return "peer", a.PeerAddr, "--advertised-peer-addr"
	case a.ClientAddr == b.ClientAddr:
		return "client", a.ClientAddr, "--advertised-addr"
	}
	return "", "", ""
}

func addressTakenText(owner int32, kind, addr, flag string) string {
	return fmt.Sprintf("broker %d already advertises the %s address %s; give this broker its own %s",
		owner, kind, addr, flag)
}

// addressTaken says why a newcomer cannot have its addresses, or nothing if it can. The refusal is
// not final, because the other broker may just be recording a new address.
func (b *Broker) addressTaken(image *metadata.Image, newcomer *metadata.Broker) string {
	for _, known := range image.Brokers() {
		if kind, addr, flag := clashBetween(known, newcomer); kind != "" && b.mayUse(known) {
			return addressTakenText(known.Node, kind, addr, flag)
		}
	}
	return ""
}

// mayUse reports whether a broker may be running at the addresses that the metadata has for it. A
// broker that has just been admitted has sent a join request, but no heartbeats yet. The join
// request of another process says nothing about those addresses: it may have swapped them with the
// newcomer.
func (b *Broker) mayUse(known *metadata.Broker) bool {
	if b.hears(known.Node) {
		return known.Node == b.o.Node && known.PeerAddr == b.o.PeerAddr ||
			known.Node != b.o.Node && known.PeerAddr == b.addrOf(known.Node)
	}
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	last := b.contacts.knocks[known.Node]
	// A broker that has just started has not listened for long enough.
	return b.now() < silenceTicks || last.token == known.Token && b.now() < last.at+silenceTicks
}

// knocked is the last join request of a newcomer.
type knocked struct {
	token string
	at    ticks
}

// noteKnock remembers the time of a newcomer's last join request.
func (b *Broker) noteKnock(newcomer *metadata.Broker) {
	b.contacts.mu.Lock()
	defer b.contacts.mu.Unlock()
	for other, last := range b.contacts.knocks {
		if b.now() >= last.at+silenceTicks {
			delete(b.contacts.knocks, other)
		}
	}
	if b.contacts.knocks == nil {
		b.contacts.knocks = map[int32]knocked{}
	}
	if len(b.contacts.knocks) < newsMax {
		b.contacts.knocks[newcomer.Node] = knocked{newcomer.Token, b.now()}
	}
}

// Clash is an address that two running brokers advertise.
type Clash struct {
	Nodes      [2]int32
	Kind, Addr string // Kind is "peer" or "client"
	Flag       string // that sets the address
}

// Clashes returns the addresses that running brokers share.
func (b *Broker) Clashes() (all []Clash) {
	var running []*metadata.Broker
	for _, known := range b.store.Image().Brokers() {
		if !b.hears(known.Node) {
			continue
		}
		// A broker with another's peer address receives nothing, so it cannot update the metadata.
		now := *known
		if now.PeerAddr = b.addrOf(now.Node); now.Node == b.o.Node {
			now = b.record(now.Life)
		}
		for _, other := range running {
			if kind, addr, flag := clashBetween(other, &now); kind != "" {
				all = append(all, Clash{[2]int32{other.Node, now.Node}, kind, addr, flag})
			}
		}
		running = append(running, &now)
	}
	return all
}
