package groups

import (
	"cmp"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
)

// A share group is a group whose shares field is set. Package share implements its logic. This file
// stores the membership and sends the responses, and shares_state.go does the same for the
// partition states. A share group keeps its type until it is deleted. It never expires, because
// records may be waiting for a retry.

// shareType is Kafka's group type and protocol type for share groups.
const shareType = "share"

// errIsShareGroup returns the error for a request that does not apply to share groups.
func (g *group) errIsShareGroup() error {
	return fmt.Errorf("group %s is a share group: %w", g.id, ErrGroupNotFound)
}

// checkShares returns an error unless g is a share group that is not being deleted. g may be nil.
func (g *group) checkShares(id string) error {
	switch {
	case g == nil:
		return fmt.Errorf("%w: %s", share.ErrNotShareGroup, id)
	case g.state == Dead:
		return ErrCoordinatorNotAvailable // the group is being deleted; the client retries
	case g.shares == nil:
		return fmt.Errorf("%w: %s is a %s group", share.ErrOtherType, id, g.typeName())
	}
	return nil
}

// sharesOf returns g if it is a share group, and creates a share group if g is nil.
func (c *Coordinator) sharesOf(fx *effects, g *group, id string) (*group, error) {
	if g != nil {
		return g, g.checkShares(id)
	}
	g, err := c.create(fx, id)
	if err != nil {
		return nil, asMemoryError(ErrGroupMaxSizeReached, err)
	}
	g.shares, g.protocolType = share.NewGroup(id), shareType
	g.env.shareGroupAdded.Notify()
	return g, nil
}

// ShareHeartbeat handles ShareGroupHeartbeat. If the heartbeat changes the group, the reply waits
// until the change is durable.
func (c *Coordinator) ShareHeartbeat(
	groupID string, r share.HeartbeatRequest, reply func(share.HeartbeatResponse),
) {
	beat := func(fx *effects, g *group) (err error) {
		if g == nil && r.MemberEpoch != share.JoinEpoch {
			// Kafka returns GROUP_ID_NOT_FOUND, which is fatal for the client. This error makes it rejoin.
			return fmt.Errorf("group %q has no members: %w", groupID, ErrUnknownMember)
		}
		if g, err = c.sharesOf(fx, g, groupID); err != nil {
			return err
		}
		return g.shareHeartbeat(fx, &r, reply)
	}
	err := r.Validate()
	if err == nil {
		err = c.updateAs(r.Principal, groupID, beat)
	}
	if err != nil {
		reply(share.HeartbeatResponse{Err: err})
	}
}

func (g *group) shareHeartbeat(
	fx *effects, r *share.HeartbeatRequest, reply func(share.HeartbeatResponse),
) error {
	if has := g.shares.MemberBytes(r.MemberID); r.MemberEpoch != share.LeaveEpoch {
		if has > 0 {
			has = max(has, memory.ConsumerMember+memberBytesFree)
		}
		if err := fx.Grow(g, memory.Usage{Live: r.Bytes() - has}); err != nil {
			return asMemoryError(ErrGroupMaxSizeReached, err)
		}
	}
	size, starts := g.shares.Size(), g.shares.NewStarts(g.env.o.Topics(), r)
	response := g.shares.Heartbeat(g.env.moment(fx), g.env.o.ShareOf(g.id), r)
	if response.Err != nil {
		return response.Err
	}
	if g.shares.Size() < size {
		g.env.logRemoval(g.id, r.MemberID, removedLeft)
	} else if g.shares.Size() > size {
		g.env.log.Info("share group membership changed", zap.String("group", g.id),
			zap.String("member", r.MemberID),
			zap.Int32("member epoch", r.MemberEpoch), zap.Int("members", g.shares.Size()))
	}
	g.startLeftShares(fx)
	writesLeft := 2
	respond := func(fx *effects) {
		writesLeft--
		if writesLeft == 0 {
			fx.Respond(func() { reply(response) })
		}
	}
	g.saveShares(fx, func(fx *effects, err error) {
		response.Err = err
		respond(fx)
	})
	g.startShares(fx, starts, respond)
	return nil
}

// saveShares stores any unsaved membership changes and passes the outcome to the callback.
func (g *group) saveShares(fx *effects, then func(fx *effects, err error)) {
	fx.Touch(g)
	changes, undo := g.shares.Save()
	if len(changes) == 0 {
		then(fx, nil)
		return
	}
	g.storeInParts(fx, appendStamped(nil, changes, fx), func(fx *effects, err error) {
		if err != nil {
			undo()
		}
		then(fx, err)
	}, nil)
}

// appendStamped appends records to a slice, giving each the current timestamp.
func appendStamped(
	to []coordinator.Record, records []consumer.Record, fx *effects,
) []coordinator.Record {
	for _, r := range records {
		to = append(to, coordinator.Record{Key: r.Key, Value: r.Value, Timestamp: fx.NowMs()})
	}
	return to
}

// tickShares removes the members whose sessions have timed out, and retries failed membership
// writes.
func (g *group) tickShares(fx *effects) {
	if g.shares == nil || g.state == Dead {
		return
	}
	for _, id := range g.shares.Tick(fx.Now) {
		g.env.logRemoval(g.id, id, removedSilent)
		g.env.count.sessionTimeouts.Add(1)
	}
	g.startLeftShares(fx)
	g.saveShares(fx, func(*effects, error) {})
}

// deleteShares deletes the records of an empty share group. It deletes the group record last, and
// only if all other tombstones are durable. A crash in between therefore leaves a valid share group
// that has lost some of its progress.
func (g *group) deleteShares(fx *effects, then func(fx *effects, err error)) {
	if g.shares == nil {
		then(fx, nil)
		return
	}
	end := func(fx *effects, err error) {
		if err == nil {
			g.shares, g.protocolType = nil, ""
		}
		then(fx, err)
	}
	g.saveShares(fx, func(fx *effects, unsaved error) {
		g.storeShares(fx, g.shares.Remove(everyTopic), func(fx *effects, err error) {
			if err = cmp.Or(unsaved, err); err != nil {
				end(fx, err)
				return
			}
			g.storeInParts(fx, appendStamped(nil, []consumer.Record{g.shares.Tombstone()}, fx), end, nil)
		})
	})
}

// DescribeShares returns a share group, or share.ErrNotShareGroup.
func (c *Coordinator) DescribeShares(groupID string) (d share.Description, err error) {
	unconfirmed := c.run.Confirmed(groupID, func() {
		err = c.update(groupID, func(fx *effects, g *group) error {
			if err := g.checkShares(groupID); err != nil {
				return err
			}
			d = g.shares.Describe(c.o.Topics())
			fx.Touch(g)
			return nil
		})
	})
	return d, cmp.Or(unconfirmed, err)
}

// applyShares replays a record if it belongs to a share group, and reports whether it does.
func (r *replayer) applyShares(key, value []byte) (bool, error) {
	id, ours, err := share.GroupOf(key)
	if !ours {
		return err != nil, err
	}
	g := r.groups[id]
	if g == nil {
		g = newGroup(r.env, id, 0)
		r.groups[id] = g
	}
	if g.shares == nil {
		g.shares = share.NewGroup(id)
	}
	if err := g.shares.Replay(key, value); err != nil {
		return true, err
	}
	if g.shares.IsRemovable() {
		g.shares = nil
	}
	r.removeIfEmpty(g)
	return true, nil
}

// sharesLoaded is called once after the replay. An older release, which skips share group records,
// may have reused the group ID for a consumer or classic group. That group keeps the ID.
func (g *group) sharesLoaded(fx *effects) {
	if g.consumers != nil {
		g.shares = nil
	}
	if g.shares == nil {
		return
	}
	g.shares.Loaded(fx.Now, g.env.o.ShareOf(g.id))
	if g.shares.IsRemovable() {
		g.shares = nil
		return
	}
	g.protocolType = shareType
	g.shares.ResumeRate(g.env.moment(fx))
	g.forgetDeletedShares(fx)
	g.storeShares(fx, g.shares.Migrate(g.env.o.Topics()), func(*effects, error) {})
	g.env.shareGroupAdded.Notify()
}
