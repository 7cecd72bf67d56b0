package cluster

import (
	"context"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// AdvertisingFlag returns the flag that sets the advertised address of the named listener.
func AdvertisingFlag(listener string) string {
	if listener == metadata.DefaultListener {
		return "--advertised-addr"
	}
	return "--advertised-listeners"
}

// awaitListeners waits until the metadata has this broker's listeners. If the broker became a
// leader earlier, the other brokers would respond to its clients with LISTENER_NOT_FOUND. A
// restore registers brokers without any listener.
func (b *Broker) awaitListeners(ctx context.Context) error {
	known := b.store.Image().Broker(b.o.Node)
	if b.o.Security.IsZero() && (known == nil || len(known.Listeners()) > 0) {
		return nil
	}
	b.maintainer.signal()
	err := b.until(ctx, b.now()+ticksIn(changeTimeout), func() bool {
		v := b.View()
		return len(b.planBrokerUpdate(v.Image, v)) == 0
	})
	return timeoutAsNoQuorum(err, "cannot register this broker's listeners")
}
