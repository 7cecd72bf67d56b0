package queues

import (
	"context"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file finds the start offsets and baselines with which a join starts a group in a topic. See
// "Resets and later groups" in timer/DESIGN.md.

// PartitionsToStart returns the partitions in which a heartbeat would start its group at earlier
// records. It does not block.
func (n *Node) PartitionsToStart(group string, r *share.HeartbeatRequest) (keys []share.Partition) {
	image := n.o.Replicas.Image()
	mayJoin := len(r.TopicNames) > 0 && r.MemberEpoch != share.LeaveEpoch
	if !mayJoin || image.ShareConfig(group).LookbackMs() == metadata.ResetToLatest {
		return nil
	}
	readable := map[assignor.TopicID]*metadata.Topic{}
	for _, name := range r.TopicNames {
		if t := image.Topic(name); t != nil && (r.MayRead == nil || r.MayRead(name)) {
			readable[assignor.TopicID(t.ID)] = t
		}
	}
	for _, id := range n.o.Groups.UnreadShareTopics(group, slices.Collect(maps.Keys(readable))) {
		keys = append(keys, KeysOf(readable[id])...)
	}
	return keys
}

// FindStarts applies a group's reset policy to partitions, and announces the offsets like
// FillLeaderEpochs. It omits those whose leader does not respond, so that workers can still join.
func (n *Node) FindStarts(
	ctx context.Context, group string, keys []share.Partition,
) (starts []groups.ShareStart) {
	search, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	offsets := n.askOffsets(search,
		offsetsRequest{Partitions: keys, Time: resetTime(n.config(group), n.now())})
	for _, key := range keys {
		if offset, ok := offsets[key]; ok {
			starts = append(starts, groups.ShareStart{Partition: key, Offset: offset})
		}
	}
	_ = n.FillLeaderEpochs(ctx, starts) // The starts without a response have no epoch.
	return slices.DeleteFunc(starts,
		func(s groups.ShareStart) bool { return s.LeaderEpoch == batch.NoLeaderEpoch })
}
