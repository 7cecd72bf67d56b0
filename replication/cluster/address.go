package cluster

import "cmp"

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
