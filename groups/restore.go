package groups

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file reads the groups' positions in one topic from the offsets topic of a backup, and stores
// them in a running coordinator while that topic is being restored.

var (
	// ErrNotRestoring means that a position is for a topic that is not being restored, or that
	// clients can already use.
	ErrNotRestoring = errors.New("the topic is not being restored")
	// ErrTypeChanged means that a share group has the ID that a consumer group had, or the reverse.
	ErrTypeChanged = errors.New("the group has another type than in the backup")
)

// Position is all or part of what one group has stored about a topic.
type Position struct {
	// Group is a byte slice, because an ID need not be valid UTF-8.
	Group   []byte `json:"group"`
	IsShare bool   `json:"is_share"`
	// Offsets has the committed offsets. Those of a share group are the progress of its redrives.
	Offsets []SavedOffset `json:"offsets,omitempty"`
	Shares  []share.Saved `json:"shares,omitempty"`
}

// SavedOffset is a committed offset.
type SavedOffset struct {
	Partition   int32        `json:"partition"`
	Offset      batch.Offset `json:"offset"`
	LeaderEpoch int32        `json:"leader_epoch"`
	Metadata    []byte       `json:"metadata,omitempty"`
	// CommittedAt is not restored, because the offset might expire at once.
	CommittedAt clock.UnixMs `json:"-"`
}

// PositionReader collects the positions in one topic from one partition of the offsets topic. Its
// memory does not grow with the offsets of other topics.
type PositionReader struct {
	replayer
	topic string
	id    TopicID
}

// NewPositionReader returns a reader for the topic with the given name and ID.
func NewPositionReader(topic string, id TopicID) *PositionReader {
	return &PositionReader{
		env: &env{}, groups: map[string]*group{}, open: openTransactions{},
		topic: topic, id: id,
	}
}

// Add applies the partition's next entry.
func (r *PositionReader) Add(e *Entry) error {
	if e.Marker != nil {
		return r.applyEntry(e)
	}
	if _, isShare, err := share.GroupOf(e.Key); isShare || err != nil {
		if err != nil || !share.IsNeededFor(assignor.TopicID(r.id), e.Key) {
			return err
		}
		return r.applyEntry(e)
	}
	rec, err := decodeRecord(e.Key, nil)
	if err != nil || !rec.isOffset || rec.key.topic != r.topic {
		return err
	}
	return r.applyEntry(e)
}

// OpenProducers returns the producers with offsets in a transaction that has no marker yet.
func (r *PositionReader) OpenProducers() []batch.ProducerID {
	return slices.Sorted(maps.Keys(r.open))
}

// Positions returns the positions, ordered by group. They omit the offsets of open transactions.
func (r *PositionReader) Positions() (all []Position) {
	for _, id := range slices.Sorted(maps.Keys(r.groups)) {
		g := r.groups[id]
		p := Position{Group: []byte(id), IsShare: g.shares != nil}
		if p.IsShare {
			p.Shares = g.shares.SavedIn(assignor.TopicID(r.id))
		}
		stored := g.offsets.byTopic[r.topic]
		for _, index := range slices.Sorted(maps.Keys(stored)) {
			if c := stored[index]; isSameTopic(c.topicID, r.id) {
				p.Offsets = append(p.Offsets,
					SavedOffset{index, batch.Offset(c.offset), c.leaderEpoch, []byte(c.metadata), c.at})
			}
		}
		if len(p.Offsets)+len(p.Shares) > 0 {
			all = append(all, p)
		}
	}
	return all
}

// RestorePosition stores a position in a topic that is being restored, and replies when it is
// durable. The group may have members, because none of them can be reading that topic. Its errors
// include ErrNotRestoring and ErrTypeChanged.
func (c *Coordinator) RestorePosition(id TopicID, p *Position, reply func(error)) {
	if err := c.updateOffsets("", string(p.Group), func(fx *effects, g *group) (err error) {
		topics := c.o.Topics()
		topic, isKnown := topics.Name(assignor.TopicID(id))
		if _, isPublished := topics.Topic(topic); !isKnown || isPublished {
			return ErrNotRestoring // A late request would rewind the consumers.
		}
		if g, err = c.groupFor(fx, g, p); err != nil {
			return err
		}
		return g.restoreShares(fx, id, p.Shares, func(fx *effects, err error) {
			if err == nil {
				err = g.restoreOffsets(fx, topic, id, p.Offsets, reply)
			}
			if err != nil {
				fx.Respond(func() { reply(err) })
			}
		})
	}); err != nil {
		reply(err)
	}
}

// groupFor returns g if it has the position's type, and creates such a group if g is nil.
func (c *Coordinator) groupFor(fx *effects, g *group, p *Position) (*group, error) {
	switch id := string(p.Group); {
	case g == nil && p.IsShare:
		return c.sharesOf(fx, nil, id)
	case g == nil:
		return c.create(fx, id)
	case g.state == Dead:
		return nil, ErrCoordinatorNotAvailable
	case p.IsShare != (g.shares != nil):
		return nil, fmt.Errorf("%w: it is a %s group", ErrTypeChanged, g.typeName())
	}
	return g, nil
}

// restoreShares calls then once the progress is durable, unless it returns an error.
func (g *group) restoreShares(
	fx *effects, id TopicID, all []share.Saved, then func(*effects, error),
) error {
	if g.shares == nil {
		then(fx, nil)
		return nil
	}
	var growth memory.Usage
	for i := range all {
		growth.Retained += all[i].Bytes()
	}
	if err := fx.Grow(g, growth); err != nil {
		return err
	}
	var failure error
	g.saveShares(fx, func(_ *effects, err error) { failure = cmp.Or(failure, err) })
	writes, isBusy := g.shares.Restore(assignor.TopicID(id), all, newToken)
	if isBusy {
		failure = ErrCoordinatorLoading
	}
	g.storeShares(fx, writes, func(fx *effects, err error) { then(fx, cmp.Or(failure, err)) })
	return nil
}

// restoreOffsets replies once the offsets are durable, unless it returns an error.
func (g *group) restoreOffsets(
	fx *effects, topic string, id TopicID, all []SavedOffset, reply func(error),
) error {
	t := CommitTopic{Topic: topic, TopicID: id}
	for _, o := range all {
		t.Partitions = append(t.Partitions, CommitPartition{
			Partition: o.Partition, Offset: int64(o.Offset), LeaderEpoch: o.LeaderEpoch,
			Metadata: string(o.Metadata),
		})
	}
	fx.Touch(g)
	r := &CommitRequest{GroupID: g.id, RetentionMs: -1, Topics: []CommitTopic{t}}
	return g.storeCommit(fx, r, nil, func(response CommitResponse) {
		err := response.Err
		for _, p := range response.Topics[0].Partitions {
			err = cmp.Or(err, p.Err)
		}
		reply(err)
	})
}
