package groups

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// expire removes the offsets whose retention is over and, when an Empty group has none
// left, the group (OffsetMetadataManager.java, cleanupExpiredOffsets).
func (g *group) expire(fx *effects) {
	if g.state == Dead || g.shares != nil || !g.mayExpire() {
		return
	}
	var consumes func(topic string) bool // read from the subscriptions only if it matters
	keys := g.offsets.keys(func(k topicPartition) bool {
		if g.offsets.undecided[k] > 0 || !g.isExpired(k, fx) {
			return false
		}
		if consumes == nil {
			consumes = g.consumed()
		}
		return !consumes(k.topic)
	})
	if g.isDeserted() && len(keys) == g.offsets.count && len(g.offsets.undecided) == 0 &&
		len(g.pending) == 0 {
		g.env.count.expired.Add(int64(len(keys)))
		g.die(fx, func(*effects, error) {})
		return
	}
	if len(keys) == 0 {
		return
	}
	g.env.log.Info("offsets expire", zap.String("group", g.id), zap.Int("offsets", len(keys)))
	g.env.count.expired.Add(int64(len(keys)))
	g.removeOffsets(fx, keys, func(*effects, error) {})
}

// mayExpire says whether the group's state lets offsets expire at all: not while it
// rebalances, and not if we cannot know what it consumes.
func (g *group) mayExpire() bool {
	return g.state == Empty || (g.state == Stable && g.protocolType == consumerProtocolType)
}

// isExpired applies the retention. It counts from the commit, or, in a group that has
// lost its members, from that moment if it is later.
func (g *group) isExpired(k topicPartition, fx *effects) bool {
	keep := g.env.o.OffsetRetention
	c, ok := g.offsets.get(k)
	switch {
	case !ok, g.offsets.open.has(k):
		return false
	case c.expires != noExpiry:
		return fx.NowFor(c.expires.Sub(c.at)) >= c.expires
	case g.state == Empty && g.protocolType != "":
		return fx.NowFor(keep).Sub(max(c.at, g.stateSince)) >= keep
	default:
		return fx.NowFor(keep).Sub(c.at) >= keep
	}
}

// die writes the tombstones of an Empty group. It stays visible, but refuses changes,
// until they are durable; then it is gone, or, if they could not be written, Empty.
func (g *group) die(fx *effects, then func(fx *effects, err error)) {
	since := g.stateSince
	g.transition(Dead, fx.NowMs())
	fx.Touch(g)
	var first error
	parts := 3 // the records of a consumer group, of a share group, and all others
	ended := func(fx *effects, err error) {
		if first == nil {
			first = err
		}
		if parts--; parts > 0 {
			return
		}
		fx.Touch(g)
		// Without a record and without offsets an Empty group is forgotten by its shard.
		g.transition(Empty, since)
		then(fx, first)
	}
	hasRecord := g.stored || g.undecided > 0 // it may be on its way to the disk
	g.endConsumers(fx, ended)
	g.endShares(fx, ended)
	every := func(topicPartition) bool { return true }
	records := g.offsetTombstones(g.offsets.keys(every))
	if hasRecord {
		records = append(records, groupTombstone(g.id, fx.NowMs()))
	}
	g.storeTombstones(fx, records, func(fx *effects, err error) {
		if err == nil {
			g.stored, g.saved = false, g.revision
		}
		ended(fx, err)
	})
}

// removeOffsets writes tombstones and forgets the offsets when they are durable.
func (g *group) removeOffsets(
	fx *effects, keys []topicPartition, then func(fx *effects, err error),
) {
	g.storeTombstones(fx, g.offsetTombstones(keys), then)
}

// tombstone is a record that removes something, and the offset it removes, if any.
type tombstone struct {
	coordinator.Record
	offset   topicPartition
	isOffset bool
}

func (g *group) offsetTombstones(keys []topicPartition) []tombstone {
	all := make([]tombstone, 0, len(keys)+1)
	for _, k := range keys {
		all = append(all, tombstone{
			Record: coordinator.Record{Key: offsetKey(g.id, k)}, offset: k, isOffset: true,
		})
	}
	return all
}

func groupTombstone(id string, now clock.UnixMs) tombstone {
	return tombstone{Record: coordinator.Record{Key: metadataKey(id), Timestamp: now}}
}

// storeTombstones writes them, forgets each offset when that is durable, and calls then with the
// first error at the end.
func (g *group) storeTombstones(
	fx *effects, all []tombstone, then func(fx *effects, err error),
) {
	if len(all) == 0 {
		then(fx, nil)
		return
	}
	g.storeInParts(fx, tombstoneRecords(all, fx.NowMs()), then, func(from, to int) {
		for _, t := range all[from:to] {
			if t.isOffset {
				g.offsets.remove(t.offset)
			}
		}
	})
}

func tombstoneRecords(part []tombstone, now clock.UnixMs) []coordinator.Record {
	records := make([]coordinator.Record, len(part))
	for i := range part {
		records[i] = part[i].Record
		records[i].Timestamp = now
	}
	return records
}

// checkDelete says whether the whole group may be deleted. Without a group, g is nil.
func (g *group) checkDelete() error {
	switch {
	case g == nil || g.state == Dead:
		return ErrGroupNotFound
	case g.isDeserted():
		return nil
	default:
		return ErrNonEmptyGroup
	}
}

// deleteOffsets is the OffsetDelete transition. Without a group, g is nil.
func (g *group) deleteOffsets(
	fx *effects, r *DeleteOffsetsRequest, reply func(CommitResponse),
) error {
	switch {
	case g == nil || g.state == Dead:
		return ErrGroupNotFound
	case g.shares != nil:
		return g.errIsShareGroup()
	case g.state != Empty && g.protocolType != consumerProtocolType:
		return ErrNonEmptyGroup // we cannot know what such a group consumes
	}
	resp := refuseDelete(r, nil)
	var keys []topicPartition
	consumes := g.consumed()
	for i := range r.Topics {
		t := &r.Topics[i]
		subscribed := consumes(t.Topic)
		for j, p := range t.Partitions {
			k := topicPartition{t.Topic, p}
			_, stored := g.offsets.get(k)
			switch {
			case subscribed:
				resp.Topics[i].Partitions[j].Err = ErrGroupSubscribed
			case stored || g.offsets.undecided[k] > 0 || g.offsets.open.has(k):
				keys = append(keys, k)
			}
		}
	}
	if len(keys) > 0 {
		g.outliveOffsets(fx)
	}
	g.removeOffsets(fx, keys, func(fx *effects, err error) {
		if err != nil {
			resp = refuseDelete(r, err)
		}
		fx.Answer(func() { reply(resp) })
	})
	return nil
}

// outliveOffsets gives a record to a group that consists of its offsets alone. It would be
// forgotten with the last one, where in Kafka it stays Empty until it expires or is deleted.
func (g *group) outliveOffsets(fx *effects) {
	if g.state == Empty && g.consumers == nil && !g.stored && g.saved == g.revision {
		g.storeMetadata(fx, nil, func(*effects, error) {}) // saveAgain sees to a refusal
	}
}

func refuseDelete(r *DeleteOffsetsRequest, err error) CommitResponse {
	resp := CommitResponse{Err: err, Topics: make([]CommitTopicResult, len(r.Topics))}
	for i := range r.Topics {
		t := &r.Topics[i]
		partitions := make([]CommitPartitionResult, len(t.Partitions))
		for j, p := range t.Partitions {
			partitions[j] = CommitPartitionResult{Partition: p, Err: err}
		}
		resp.Topics[i] = CommitTopicResult{
			Topic: t.Topic, TopicID: t.TopicID, Partitions: partitions,
		}
	}
	return resp
}

// forgetTopic removes the offsets of a deleted topic.
func (g *group) forgetTopic(fx *effects, name string, id TopicID) {
	if g.state == Dead {
		return
	}
	g.forgetGoneShares(fx)
	keys := g.offsets.keys(func(k topicPartition) bool {
		c, ok := g.offsets.get(k)
		return k.topic == name && (!ok || isSameTopic(c.topicID, id))
	})
	if len(keys) > 0 {
		g.removeOffsets(fx, keys, func(*effects, error) {})
	}
}

// forgetGoneTopics is for a group that was not loaded when a topic was deleted, or whose removal of
// the offsets a crash has taken back.
func (g *group) forgetGoneTopics(fx *effects) {
	topics := g.env.o.Topics()
	if topics == (noTopics{}) || mutant.On(mutant.GoneOffsetsLoaded) {
		return
	}
	keys := g.offsets.keys(func(k topicPartition) bool {
		// A tombstone would also take what a transaction has committed for a new topic of that name.
		c, ok := g.offsets.get(k)
		if !ok || c.topicID == (TopicID{}) || g.offsets.open.has(k) {
			return false
		}
		_, exists := topics.Name(assignor.TopicID(c.topicID))
		return !exists
	})
	if len(keys) > 0 {
		g.env.log.Info("offsets of deleted topics are removed", zap.String("group", g.id),
			zap.Int("offsets", len(keys)))
		g.removeOffsets(fx, keys, func(*effects, error) {})
	}
}
