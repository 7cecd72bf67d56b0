package cluster

import (
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// throttleOf returns the throttle of a Raft group's snapshot transfers. The metadata has none: it
// is small, and a broker needs it to learn the rates.
func (b *Broker) throttleOf(id metadata.ReplicaGroupID) *throttle.Throttle {
	if id == metadata.MetadataGroup {
		return nil
	}
	return &b.throttle
}

// tickThrottle passes the time and the configured rates to the throttle.
func (b *Broker) tickThrottle() {
	image := b.store.Image()
	b.throttle.Tick(rateOf(image.SendRate(b.o.Node)), rateOf(image.ReceiveRate(b.o.Node)))
}

func rateOf(bytesPerSecond int64, isSet bool) throttle.Rate {
	if !isSet {
		return throttle.Automatic
	}
	return throttle.Rate(bytesPerSecond) // metadata.NoRateLimit is throttle.Unlimited.
}
