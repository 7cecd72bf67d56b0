package cluster

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// AdvertisingFlag returns the flag that sets the advertised address of the named listener.
func AdvertisingFlag(listener string) string {
	if listener == metadata.DefaultListener {
		return "--advertised-addr"
	}
	return "--advertised-listeners"
}

// canRecord reports whether the cluster's feature level allows a broker with these settings. An
// older broker would drop them from the metadata, and would serve clients without checking ACLs.
func canRecord(image *metadata.Image, s metadata.BrokerSecurity) bool {
	return s.IsZero() || image.Supports(metadata.FeatureSecurity)
}

func securityLevelText(image *metadata.Image) string {
	return fmt.Sprintf("--listeners, --kafka-protocol and --authorization need feature level %d, and "+
		"the cluster is at level %d; start this broker without the security flags, upgrade all brokers, "+
		"run chronos cluster upgrade, and then add the flags", metadata.FeatureSecurity.Level, image.Level())
}

// awaitListeners waits until the metadata has this broker's listeners. If the broker became a
// leader earlier, the other brokers would respond to its clients with LISTENER_NOT_FOUND. A
// restore registers brokers without any listener.
func (b *Broker) awaitListeners(ctx context.Context) error {
	known := b.store.Image().Broker(b.o.Node)
	if b.o.Security.IsZero() && (known == nil || len(known.Listeners()) > 0) {
		return nil
	}
	if image := b.store.Image(); !canRecord(image, b.o.Security) {
		return fmt.Errorf("%w: %s", ErrRefused, securityLevelText(image))
	}
	b.maintainer.signal()
	err := b.until(ctx, b.now()+ticksIn(changeTimeout), func() bool {
		v := b.View()
		return len(b.planBrokerUpdate(v.Image, v)) == 0
	})
	return timeoutAsNoQuorum(err, "cannot register this broker's listeners")
}
