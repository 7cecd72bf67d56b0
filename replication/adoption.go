package replication

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A producer that comes before the declaration of its workflow queue creates a plain topic. This
// file lets the declaration adopt that. See "Requests from Kafka" in timer/run/DESIGN.md.

// errNeedsUnused interrupts a valid change of configs, so that checkUnused runs without a lock.
var errNeedsUnused = errors.New("the topic is not known to be unused")

// checkUnused refuses to make a workflow queue of a topic whose records that would hide.
func (m *Manager) checkUnused(ctx context.Context, t *metadata.Topic) error {
	if err := m.Image().Require(metadata.FeatureAdoption); err != nil {
		return fmt.Errorf("%w: %w", metadata.ErrInvalidConfig, err)
	}
	isUnused, err := m.Operations.IsUnused(ctx, t.Name)
	if err == nil && !isUnused { // The records may be requests that have followed another declaration.
		err = m.Operations.SyncPartitions(ctx)
		isUnused = m.store.Image().WorkflowQueue(t.Name) != nil
	}
	if err != nil { // It may name files.
		m.o.Logger.Warn("cannot tell whether a topic is unused", zap.String("topic", t.Name),
			zap.Error(err))
		return fmt.Errorf("%.0wa partition of %s does not say whether it has records; see chronos doctor",
			cluster.ErrNoResponse, t.Name)
	}
	if !isUnused {
		return fmt.Errorf("%w: the topic %s has had records, and cannot become a workflow queue; "+
			"choose another name", metadata.ErrInvalidConfig, t.Name)
	}
	return nil
}
