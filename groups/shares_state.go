package groups

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
)

func newToken() share.Token { return share.Token(1 + rand.Uint64N(math.MaxUint64)) }

func everyTopic(assignor.TopicID) bool { return true }

// ExchangeShares handles a partition leader's request to claim or change share group states. It
// replies when everything granted is durable. After an error, any part of the request may have been
// applied.
func (c *Coordinator) ExchangeShares(
	groupID string, q *share.Exchange, reply func(share.ExchangeResponse, error),
) {
	if err := c.update(groupID, func(fx *effects, g *group) error {
		if g != nil && g.state == Dead {
			return ErrCoordinatorNotAvailable
		}
		if g == nil || g.shares == nil {
			// A temporary empty group produces the right rejection for each claim and change.
			resp, _ := share.NewGroup(groupID).Exchange(q, consumer.Moment{Topics: c.o.Topics()}, newToken,
				true)
			fx.Respond(func() { reply(resp, nil) })
			return nil
		}
		isFull := fx.Grow(g, memory.Usage{Retained: g.shares.Growth(q)}) != nil
		resp, writes := g.shares.Exchange(q, g.env.moment(fx), newToken, isFull)
		if g.shares.NeedsStartBound(q) {
			writes = append(writes, g.shares.SaveStartBound())
		}
		g.storeShares(fx, writes, func(fx *effects, err error) {
			fx.Respond(func() { reply(resp, err) })
		})
		return nil
	}); err != nil {
		reply(share.ExchangeResponse{}, err)
	}
}

// storeShares combines writes into as few appends as the size limit allows, without splitting a
// write. The callback receives the first error.
func (g *group) storeShares(
	fx *effects, writes []share.Write, then func(fx *effects, err error),
) {
	fx.Touch(g)
	if len(writes) == 0 {
		then(fx, nil)
		return
	}
	var first error
	shares, left := g.shares, len(writes)
	for len(writes) > 0 {
		var records []coordinator.Record
		n := 0
		for bytes := int64(0); n < len(writes); n++ {
			more := appendStamped(records, writes[n].Records, fx)
			bytes += recordBytes(more[len(records):])
			if n > 0 && bytes > appendBytesMax/2 {
				break
			}
			records = more
		}
		part := writes[:n]
		writes = writes[n:]
		g.store(fx, coordinator.Write{Records: records, OnComplete: func(fx *effects, err error) {
			for _, w := range part {
				shares.CompleteWrite(w, err == nil)
			}
			if first, left = cmp.Or(first, err), left-len(part); left == 0 {
				then(fx, first)
			}
		}})
	}
}

// ShareStart is the new start offset of a share group in one partition.
type ShareStart = share.Start

// ResetSharesAs sets the start offsets of an empty share group, creating the group if needed. Each
// partition may appear only once. Its errors include ErrNonEmptyGroup and share.ErrNotShareGroup.
// The principal may become the group's owner.
func (c *Coordinator) ResetSharesAs(
	principal, groupID string, starts []ShareStart, reply func(error),
) {
	if err := c.updateAs(principal, groupID, func(fx *effects, g *group) (err error) {
		if g, err = c.sharesOf(fx, g, groupID); err != nil {
			return err
		}
		if err := g.checkNoShareMembers(); err != nil {
			return err
		}
		starts, isBusy := g.shares.NeededStarts(g.env.o.Topics(), starts)
		if isBusy {
			return fmt.Errorf("%w: another request is changing the start offsets of %s; try again",
				ErrCoordinatorLoading, g.id)
		}
		q := share.Exchange{}
		for _, s := range starts {
			q.Claims = append(q.Claims, share.Claim{Partition: s.Partition})
		}
		if err := fx.Grow(g, memory.Usage{Retained: g.shares.Growth(&q)}); err != nil {
			return err
		}
		var unsaved error
		g.saveShares(fx, func(_ *effects, err error) { unsaved = err })
		writes, dropped := make([]share.Write, len(starts)), make([]int64, len(starts))
		for i, s := range starts {
			writes[i], dropped[i] = g.shares.Reset(s.Partition, s.Offset, s.LeaderEpoch, s.Baseline,
				g.env.moment(fx), newToken)
		}
		g.storeShares(fx, writes, func(fx *effects, err error) {
			for i := 0; err == nil && i < len(starts); i++ {
				g.logReset(starts[i], dropped[i])
			}
			fx.Respond(func() { reply(cmp.Or(unsaved, err)) })
		})
		return nil
	}); err != nil {
		reply(err)
	}
}

// UnreadShareTopics returns those of some topics that a share group does not read yet. It returns
// none if this node cannot coordinate such a group now.
func (c *Coordinator) UnreadShareTopics(
	groupID string, topics []assignor.TopicID,
) (unread []assignor.TopicID) {
	_ = c.update(groupID, func(_ *effects, g *group) error { // The heartbeat reports the error.
		for _, id := range topics {
			if g == nil || g.shares != nil && !g.shares.Reads(c.o.Topics(), id) {
				unread = append(unread, id)
			}
		}
		return nil
	})
	return unread
}

// startShares stores the start offsets that a join has brought. If that fails, the leaders' claims
// store them later, without a baseline.
func (g *group) startShares(fx *effects, starts []ShareStart, then func(fx *effects)) {
	var writes []share.Write
	if fx.Grow(g, memory.Usage{Retained: int64(len(starts)) * memory.SharePartition}) == nil {
		for _, s := range starts {
			w, _ := g.shares.Reset(s.Partition, s.Offset, s.LeaderEpoch, s.Baseline, g.env.moment(fx),
				newToken)
			writes = append(writes, w)
		}
	}
	g.storeShares(fx, writes, func(fx *effects, _ error) { then(fx) })
}

// startLeftShares stores share.Group.LeftStarts. The caller stores the membership afterwards, so no
// crash leaves the group with neither.
func (g *group) startLeftShares(fx *effects) {
	if starts := g.shares.LeftStarts(g.env.o.Topics(), g.env.o.ShareOf(g.id)); len(starts) > 0 {
		g.startShares(fx, starts, func(*effects) {})
	}
}

// CheckShareRoom returns the error with which the memory limits would refuse the state of further
// partitions in a share group. It changes nothing.
func (c *Coordinator) CheckShareRoom(principal, groupID string, partitions int32) error {
	fits := errors.New("the state fits") // A transition that fails is undone.
	err := c.updateAs(principal, groupID, func(fx *effects, g *group) (err error) {
		if g, err = c.sharesOf(fx, g, groupID); err != nil {
			return err
		}
		more := memory.Usage{Retained: int64(partitions) * memory.SharePartition}
		return cmp.Or(fx.Grow(g, more), fits)
	})
	if errors.Is(err, fits) {
		return nil
	}
	return err
}

func (g *group) logReset(s ShareStart, dropped int64) {
	if dropped > 0 {
		topic, _ := g.env.o.Topics().Name(s.Partition.Topic)
		g.env.log.Warn("a share group has dropped jobs", zap.String("group", g.id),
			zap.String("topic", topic), zap.Int32("partition", s.Partition.Index),
			zap.String("offsets", fmt.Sprint("all unfinished below ", s.Offset)),
			zap.Int64("records", dropped), zap.Stringer("reason", share.DropReset))
	}
}

func (g *group) checkNoShareMembers() error {
	if n := g.shares.Size(); n > 0 {
		return fmt.Errorf("%w: %s has %d members; stop them first", ErrNonEmptyGroup, g.id, n)
	}
	return nil
}

// RemoveShares deletes an empty share group's state for the given topics. Its errors include
// ErrNonEmptyGroup and share.ErrNotShareGroup.
func (c *Coordinator) RemoveShares(groupID string, topics []assignor.TopicID, reply func(error)) {
	if err := c.update(groupID, func(fx *effects, g *group) error {
		if err := g.checkShares(groupID); err != nil {
			return err
		}
		if err := g.checkNoShareMembers(); err != nil {
			return err
		}
		writes := g.shares.Remove(func(id assignor.TopicID) bool { return slices.Contains(topics, id) })
		g.storeShares(fx, writes, func(fx *effects, err error) { fx.Respond(func() { reply(err) }) })
		return nil
	}); err != nil {
		reply(err)
	}
}

// forgetDeletedShares deletes the share group's state for topics that no longer exist. It needs
// metadata that is at least as new as that state, as during a load.
func (g *group) forgetDeletedShares(fx *effects) {
	topics := g.env.o.Topics()
	if topics == (noTopics{}) {
		return
	}
	g.forgetShares(fx, func(id assignor.TopicID) bool {
		_, exists := topics.Name(id)
		return !exists
	})
}

func (g *group) forgetShares(fx *effects, isDeleted func(assignor.TopicID) bool) {
	if g.shares != nil {
		g.storeShares(fx, g.shares.Remove(isDeleted), func(*effects, error) {})
	}
}
