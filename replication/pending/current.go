package pending

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// A producer gets its response when its batch is durable, and the schedule index applies the batch
// afterwards. A lookup therefore updates the index first. That takes long only when the index is
// overloaded or the disk is full.
const (
	// strictPatience is how long a lookup waits that must see every acknowledged batch. Then it fails.
	strictPatience = 10 * time.Second
	// browsePatience is how long any other lookup waits. Then it reads the index as it is, because an
	// operator needs a list most when the server is in trouble.
	browsePatience = time.Second
)

// isStrict reports whether the lookup must fail rather than miss an acknowledged batch.
func (f *Filter) isStrict() bool { return f.ForOrder || f.ID != "" }

// patience limits the time that one lookup waits for the indexes of all its partitions.
func (f *Filter) patience(ctx context.Context) (context.Context, context.CancelFunc) {
	if f.isStrict() {
		return context.WithTimeout(ctx, strictPatience)
	}
	return context.WithTimeout(ctx, browsePatience)
}

// updateIndex makes the index of a partition current for the filter. ctx comes from patience.
func (f *Filter) updateIndex(ctx context.Context, in *partition.Partition) error {
	if mutant.On(mutant.ListsStaleIndex) {
		return nil
	}
	err := in.UpdateIndex(ctx, f.ID)
	isBehind := errors.Is(err, timer.ErrIndexBehind)
	switch {
	case err == nil, !f.isStrict() && (isBehind || log.IsTransient(err)):
		return nil
	case isBehind:
		return fmt.Errorf("%w: partition %s: %w; repeat the request, and see /health if this persists",
			ErrUnavailable, in.Name(), err)
	default:
		return in.ScheduleError(err)
	}
}

// updatedPartitions is partitionsIn for counts and lookups by position, with their indexes updated.
// Steer does not need it: a position comes from a list, and the order of the staging log decides
// what a command does.
func updatedPartitions(
	ctx context.Context, n Node, topic string, index int32,
) ([]*partition.Partition, error) {
	parts, err := partitionsIn(n, topic, index)
	if err != nil {
		return nil, err
	}
	var browse Filter
	patience, cancel := browse.patience(ctx)
	defer cancel()
	for _, in := range parts {
		if err := browse.updateIndex(patience, in); err != nil {
			return nil, err
		}
	}
	return parts, nil
}
