package pending

import (
	"context"
	"slices"
)

var unusedOp = fanOut[struct{}, bool]{
	"is unused", func(_ context.Context, n *leaderView, _ struct{}) (bool, error) {
		for _, part := range n.parts {
			if part.err != nil {
				return false, part.err
			}
			if isUnused, err := part.IsUnused(); !isUnused {
				return false, err
			}
		}
		return true, nil
	},
}

// IsUnused reports whether partition.Partition.IsUnused holds for a whole topic. It needs
// metadata.FeatureAdoption.
func (c *Operations) IsUnused(ctx context.Context, topic string) (bool, error) {
	all, _, err := unusedOp.gather(ctx, c, scope{Topic: topic, Partition: -1}, struct{}{})
	return err == nil && !slices.Contains(all, false), err
}
