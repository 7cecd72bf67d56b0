package groups

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/clock"
)

// expire deletes the offsets whose retention has passed. It also deletes an empty group that has no
// offsets left (cleanupExpiredOffsets in Kafka's OffsetMetadataManager.java).
func (g *group) expire(fx *effects) {
	if g.state == Dead || g.shares != nil || !g.mayExpire() {
		return
	}
	var consumes func(topic string) bool // computed lazily, because it parses the subscriptions
	keys := g.offsets.keys(func(k topicPartition) bool {
		if g.offsets.inFlight[k] > 0 || !g.isExpired(k, fx) {
			return false
		}
		if consumes == nil {
			consumes = g.consumed()
		}
		return !consumes(k.topic)
	})
	if g.isEmpty() && len(keys) == g.offsets.count && len(g.offsets.inFlight) == 0 &&
		len(g.pending) == 0 {
		g.env.count.expired.Add(int64(len(keys)))
		g.delete(fx, func(*effects, error) {})
		return
	}
	if len(keys) == 0 {
		return
	}
	g.env.log.Info("deleting expired offsets", zap.String("group", g.id),
		zap.Int("offsets", len(keys)))
	g.env.count.expired.Add(int64(len(keys)))
	g.removeOffsets(fx, keys, func(*effects, error) {})
}

// mayExpire reports whether offsets can expire in the group's state. They cannot during a
// rebalance, or if the members' subscriptions are in an unknown format.
func (g *group) mayExpire() bool {
	return g.state == Empty || (g.state == Stable && g.protocolType == consumerProtocolType)
}

// isExpired reports whether an offset's retention has passed. Retention starts at the commit, or
// when the group became empty if that is later.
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

// delete writes the tombstones of an empty group. Until they are durable, the group is visible as
// Dead and rejects changes. If the write fails, the group becomes Empty again.
func (g *group) delete(fx *effects, then func(fx *effects, err error)) {
	since := g.stateSince
	g.transition(Dead, fx.NowMs())
	fx.Touch(g)
	var first error
	parts := 3 // consumer group records, share group records, and all other records
	ended := func(fx *effects, err error) {
		if first == nil {
			first = err
		}
		parts--
		if parts > 0 {
			return
		}
		fx.Touch(g)
		// The shard removes an Empty group that has no record and no offsets.
		g.transition(Empty, since)
		then(fx, first)
	}
	hasRecord := g.stored || g.inFlight > 0 // the record may still be in flight
	g.deleteConsumers(fx, ended)
	g.deleteShares(fx, ended)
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

// removeOffsets writes tombstones, and removes the offsets from memory when the tombstones are
// durable.
func (g *group) removeOffsets(
	fx *effects, keys []topicPartition, then func(fx *effects, err error),
) {
	g.storeTombstones(fx, g.offsetTombstones(keys), then)
}

// tombstone is a tombstone record. If isOffset is set, offset is the key that it deletes.
type tombstone struct {
	coordinator.Record
	offset   topicPartition
	isOffset bool
}

func (g *group) offsetTombstones(keys []topicPartition) []tombstone {
	all := make([]tombstone, 0, len(keys)+1)
	for _, k := range keys {
		all = append(all, tombstone{
			Key: offsetKey(g.id, k), offset: k, isOffset: true,
		})
	}
	return all
}

func groupTombstone(id string, now clock.UnixMs) tombstone {
	return tombstone{Key: metadataKey(id), Timestamp: now}
}

// storeTombstones writes tombstones and removes each offset once its tombstone is durable. The
// callback runs at the end and receives the first error.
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

// checkDelete returns an error if the group cannot be deleted. g is nil if the group does not
// exist.
func (g *group) checkDelete() error {
	switch {
	case g == nil || g.state == Dead:
		return ErrGroupNotFound
	case g.isEmpty():
		return nil
	default:
		return ErrNonEmptyGroup
	}
}

// deleteOffsets handles OffsetDelete. g is nil if the group does not exist.
func (g *group) deleteOffsets(
	fx *effects, r *DeleteOffsetsRequest, reply func(CommitResponse),
) error {
	switch {
	case g == nil || g.state == Dead:
		return ErrGroupNotFound
	case g.shares != nil:
		return g.errIsShareGroup()
	case g.state != Empty && g.protocolType != consumerProtocolType:
		return ErrNonEmptyGroup // the subscriptions of other protocol types are opaque
	}
	resp := deleteResponse(r, nil)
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
			case stored || g.offsets.inFlight[k] > 0 || g.offsets.open.has(k):
				keys = append(keys, k)
			}
		}
	}
	if len(keys) > 0 {
		g.ensureMetadataRecord(fx)
	}
	g.removeOffsets(fx, keys, func(fx *effects, err error) {
		if err != nil {
			resp = deleteResponse(r, err)
		}
		fx.Respond(func() { reply(resp) })
	})
	return nil
}

// ensureMetadataRecord stores a metadata record for a group that has only offsets. The group would
// otherwise vanish with its last offset, whereas in Kafka it stays Empty until it expires or is
// deleted.
func (g *group) ensureMetadataRecord(fx *effects) {
	if g.state == Empty && g.consumers == nil && !g.stored && g.saved == g.revision {
		g.storeMetadata(fx, nil, func(*effects, error) {}) // retryFailedWrites handles an error
	}
}

func deleteResponse(r *DeleteOffsetsRequest, err error) CommitResponse {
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
	// A lagging broker may have the state of other topics that its metadata lacks yet.
	g.forgetShares(fx, func(other assignor.TopicID) bool { return other == assignor.TopicID(id) })
	keys := g.offsets.keys(func(k topicPartition) bool {
		c, ok := g.offsets.get(k)
		return k.topic == name && (!ok || isSameTopic(c.topicID, id))
	})
	if len(keys) > 0 {
		g.removeOffsets(fx, keys, func(*effects, error) {})
	}
}

// forgetDeletedTopics removes the offsets of topics that no longer exist. Such offsets remain if
// the group was not loaded when the topic was deleted, or if a crash lost their tombstones.
func (g *group) forgetDeletedTopics(fx *effects) {
	topics := g.env.o.Topics()
	if topics == (noTopics{}) {
		return
	}
	keys := g.offsets.keys(func(k topicPartition) bool {
		// Skip keys in open transactions, which may belong to a new topic with the same name. A tombstone
		// would delete those offsets too.
		c, ok := g.offsets.get(k)
		if !ok || c.topicID == (TopicID{}) || g.offsets.open.has(k) {
			return false
		}
		_, exists := topics.Name(assignor.TopicID(c.topicID))
		return !exists
	})
	if len(keys) > 0 {
		g.env.log.Info("removing offsets of deleted topics", zap.String("group", g.id),
			zap.Int("offsets", len(keys)))
		g.removeOffsets(fx, keys, func(*effects, error) {})
	}
}
