package pending

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// A producer gets its response when its batch is durable, and the schedule index applies the batch
// afterwards. A lookup therefore updates the index first. That takes long only when the index is
// overloaded or the disk is full.
const (
	// strictTimeout bounds the wait of a lookup that must see every acknowledged batch. The lookup
	// then fails.
	strictTimeout = 10 * time.Second
	// browseTimeout bounds the wait of any other lookup. It then reads the stale index and says so,
	// because an operator needs a list most when the server is in trouble.
	browseTimeout = time.Second
)

// isStrict reports whether the lookup must fail rather than miss an acknowledged batch.
func (f *Filter) isStrict() bool { return f.ForCommand || f.ID != "" }

// withTimeout limits the time that one lookup waits for the indexes of all its partitions.
func (f *Filter) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if f.isStrict() {
		return context.WithTimeout(ctx, strictTimeout)
	}
	return context.WithTimeout(ctx, browseTimeout)
}

// updateIndex brings a partition's index up to date for the filter. ctx comes from withTimeout.
// Only a lookup that is not strict gets isLagging instead of an error.
func (f *Filter) updateIndex(
	ctx context.Context, part *partition.Partition,
) (isLagging bool, _ error) {
	err := part.UpdateIndex(ctx, f.ID)
	isBehind := errors.Is(err, timer.ErrIndexBehind)
	switch {
	case err == nil, !f.isStrict() && (isBehind || log.IsTransient(err)):
		return err != nil, nil
	case isBehind:
		return false, lagError(part)
	default:
		return false, part.ScheduleError(err)
	}
}

func lagError(part *partition.Partition) error {
	return fmt.Errorf("%w: partition %s: %w; repeat the request, and see /health if this persists",
		ErrUnavailable, part.Name(), timer.ErrIndexBehind)
}

// updateIndex is Filter.updateIndex for a page.
func (l *lister) updateIndex(ctx context.Context, part *partition.Partition) error {
	isLagging, err := l.f.updateIndex(ctx, part)
	l.isLagging = l.isLagging || isLagging
	return err
}

// updatedPartitions calls partitionsIn and updates the indexes, for counts and lookups by position.
// Execute does not need it: its position comes from an earlier list, and the order of the staging
// log decides a command's effect.
func updatedPartitions(
	ctx context.Context, n Node, topic string, index int32,
) (parts []*partition.Partition, lagging map[*partition.Partition]bool, err error) {
	if parts, err = partitionsIn(n, topic, index); err != nil {
		return nil, nil, err
	}
	lagging = map[*partition.Partition]bool{}
	var browse Filter
	indexCtx, cancel := browse.withTimeout(ctx)
	defer cancel()
	for _, part := range parts {
		isLagging, err := browse.updateIndex(indexCtx, part)
		if err != nil {
			return nil, nil, err
		}
		if isLagging {
			lagging[part] = true
		}
	}
	return parts, lagging, nil
}

// awaitRecovery waits until a partition's schedule has caught up after a start. Until then, its
// index may lack a record that was listed before the restart, and a command would wrongly report
// that the record is not pending.
func awaitRecovery(ctx context.Context, n Node, topic string, index int32) error {
	parts, err := partitionsIn(n, topic, max(index, 0))
	if err != nil || len(parts) == 0 || !parts[0].IsRecovering() {
		return err
	}
	strict := Filter{ForCommand: true}
	ctx, cancel := strict.withTimeout(ctx)
	defer cancel()
	_, err = strict.updateIndex(ctx, parts[0])
	return err
}
