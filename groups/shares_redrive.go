package groups

import (
	"cmp"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file stores the progress of a share group's redrives. Each partition of the dead-letter
// topic has an ordinary committed offset of the group, which clients cannot commit. The origins of
// a restored topic are the metadata of such an offset in its first partition.

func (g *group) progressOf(
	k topicPartition, c *committed, topic TopicID,
) (deadletter.Progress, error) {
	if c.topicID != topic { // There is no offset, or it belongs to an earlier topic of that name.
		return deadletter.Progress{}, nil
	}
	progress, err := deadletter.ReadProgress(batch.Offset(c.offset), c.metadata)
	end := g.env.o.Truncations().ResumeOffset(k.topic, k.partition, math.MaxInt64, c.at)
	return progress.Below(end), err
}

// ChangeRedrives applies a change to the progress in partition p of the dead-letter topic. It
// replies with the result when that is durable. Its errors include those of package deadletter.
// now is from the clock of the claims, which a test server can advance.
func (c *Coordinator) ChangeRedrives(
	groupID, topic string, p share.Partition, change *deadletter.Change, now batch.UnixMs,
	reply func(deadletter.Progress, error),
) {
	k, id := topicPartition{topic, p.Index}, TopicID(p.Topic)
	if err := c.update(groupID, func(fx *effects, g *group) error {
		if err := g.checkShares(groupID); err != nil {
			return err
		}
		// A change builds on the writes in flight. If one of those fails, its outcome is unknown to its
		// caller, so this write may include it.
		latest, _ := g.offsets.get(k)
		if g.offsets.inFlight[k] > 0 {
			latest = g.redriving[k]
		}
		progress, err := g.progressOf(k, &latest, id)
		if err == nil {
			progress, err = progress.Apply(change, now)
		}
		if err != nil {
			return err
		}
		position, metadata := progress.Stored()
		if err := g.checkOffset(fx, k, metadata); err != nil {
			return err
		}
		if len(g.offsets.inFlight) == 0 {
			g.redriving = map[topicPartition]committed{}
		}
		g.redriving[k] = committed{
			offset: int64(position), metadata: metadata, topicID: id,
			at: g.env.o.Truncations().CommitTime(fx.NowMs()),
		}
		return g.storeCommit(fx, &CommitRequest{GroupID: groupID, RetentionMs: -1, Topics: []CommitTopic{{
			Topic: topic, TopicID: id, Partitions: []CommitPartition{
				{Partition: p.Index, Offset: int64(position), Metadata: metadata, LeaderEpoch: -1},
			},
		}}}, nil, func(a CommitResponse) { reply(progress, a.Topics[0].Partitions[0].Err) })
	}); err != nil {
		reply(deadletter.Progress{}, err)
	}
}

// Redrives returns the durable progress in the partitions of a dead-letter topic.
func (c *Coordinator) Redrives(
	groupID, topic string, id TopicID,
) (map[int32]deadletter.Progress, error) {
	all := map[int32]deadletter.Progress{}
	return all, c.update(groupID, func(_ *effects, g *group) (first error) {
		if err := g.checkShares(groupID); err != nil {
			return err
		}
		for index, stored := range g.offsets.byTopic[topic] {
			progress, err := g.progressOf(topicPartition{topic, index}, &stored, id)
			all[index], first = progress, cmp.Or(first, err)
		}
		return first
	})
}

// AddOrigin records which topic the position is from, so that a share group's dead jobs can follow
// it. A group that reads its own dead-letter topic keeps the progress of its redrives instead.
func (p *Position) AddOrigin(o deadletter.Origin) {
	if len(p.Shares) == 0 {
		return
	}
	i := slices.IndexFunc(p.Offsets, func(s SavedOffset) bool { return s.Partition == 0 })
	if i < 0 {
		p.Offsets = append(p.Offsets,
			SavedOffset{LeaderEpoch: -1, Metadata: []byte(deadletter.AddOrigin("", o))})
	} else if old := string(p.Offsets[i].Metadata); deadletter.HasOrigins(old) {
		p.Offsets[i].Metadata = []byte(deadletter.AddOrigin(old, o))
	}
}

// isOrigins reports whether an offset only holds origins. Clients would take it for a position.
func (g *group) isOrigins(c *committed) bool {
	return g.shares != nil && deadletter.HasOrigins(c.metadata)
}

// Origins returns the origins of a share group's restored topics, by their present names.
func (c *Coordinator) Origins(groupID string) (all map[string][]deadletter.Origin, err error) {
	err = c.update(groupID, func(_ *effects, g *group) error {
		if err := g.checkShares(groupID); err != nil {
			return err
		}
		for topic, partitions := range g.offsets.byTopic {
			first := partitions[0]
			_, exists := c.o.Topics().Name(assignor.TopicID(first.topicID))
			if exists && g.isOrigins(&first) {
				if all == nil {
					all = map[string][]deadletter.Origin{}
				}
				all[topic] = deadletter.ReadOrigins(first.metadata)
			}
		}
		return nil
	})
	return all, err
}
