package cluster

import (
	"context"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Drain sets whether a broker avoids leadership. The flag is in the metadata, so it survives
// restarts. Drain does not wait until other brokers have taken over; View.LedBy shows that.
func (b *Broker) Drain(ctx context.Context, node int32, isDrained bool) error {
	older := b.store.Image()
	image, err := b.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		if image.Broker(node) == nil {
			return nil, topology.UnknownBrokerError(image, node)
		}
		if image.IsDrained(node) == isDrained {
			return nil, nil
		}
		set := &metadata.SetDrained{Node: node, IsDrained: isDrained}
		return []metadata.Command{{SetDrained: set}}, nil
	})
	if err != nil {
		return err
	}
	return b.AwaitPropagation(ctx, older, image)
}
