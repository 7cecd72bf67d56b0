package partition

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/bounds"
)

// This file keeps a leader whose metadata lacks a topic's added partitions from overlooking their
// IDs. See "Record IDs across Raft groups" in cluster/DESIGN.md.

// hasCount reports whether the Raft group may respond to a lookup from one that knows count
// partitions. p is the topic's first partition in the Raft group.
func (p *Partition) hasCount(count int) bool {
	return int(p.committedCount.Load()) >= count || !p.isReplica()
}

// storeCount returns once hasCount is true.
func (l Leadership) storeCount(ctx context.Context, count int) error {
	p := l.p
	if p.hasCount(count) {
		return nil
	}
	err := p.proposeBounds(l.epoch,
		func(b *bounds.Bounds) { b.Partitions = max(b.Partitions, int32(count)) })
	if err != nil {
		return err
	}
	isStored, err := p.await(ctx.Done(), func() bool { return int(p.committedCount.Load()) >= count })
	if err == nil && !isStored {
		return p.uncommittedError()
	}
	return err
}

// CheckPartitionCount fails if a partition beyond the topic's first known ones may have IDs. It
// holds on a leader.
func (p *Partition) CheckPartitionCount(known int) error {
	parts := p.siblings().all()
	first := slices.IndexFunc(parts, func(q *Partition) bool { return q != nil })
	if first < 0 {
		return nil
	}
	if count := int(parts[first].committedCount.Load()); count > known {
		return fmt.Errorf("%w: topic %s has grown to %d partitions, but this broker knows only %d, so "+
			"it cannot look up IDs; retry, and run chronos doctor if this lasts", errSiblingLeader, p.topic,
			count, known)
	}
	return nil
}
