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

// A share group is a group whose field shares is set. What it does is decided in package share;
// this file stores its membership and answers, shares_state.go does so for its partitions. It stays
// one until it is deleted, and does not expire: it may have records that wait for a retry.

// shareType is Kafka's name of the type, and of its protocol.
const shareType = "share"

// errIsShareGroup refuses what is for groups of other types.
func (g *group) errIsShareGroup() error {
	return fmt.Errorf("group %s is a share group: %w", g.id, ErrGroupNotFound)
}

// checkShares says whether the group, which may be nil, is a share group that takes changes.
func (g *group) checkShares(id string) error {
	switch {
	case g == nil:
		return fmt.Errorf("%w: %s", share.ErrNotShareGroup, id)
	case g.state == Dead:
		return ErrCoordinatorNotAvailable // a moment later the name is free
	case g.shares == nil:
		return fmt.Errorf("%w: %s is a %s group", share.ErrOtherType, id, g.typeName())
	}
	return nil
}

// sharesOf returns g if it is a share group, and makes one if it is nil.
func (c *Coordinator) sharesOf(fx *effects, g *group, id string) (*group, error) {
	if g != nil {
		return g, g.checkShares(id)
	}
	g, err := c.create(fx, id)
	if err != nil {
		return nil, refuseAs(ErrGroupMaxSizeReached, err)
	}
	g.shares, g.protocolType = share.NewGroup(id), shareType
	g.env.signalShareGroup()
	return g, nil
}

// ShareHeartbeat is the one request of a share group's members to its coordinator. One that changes
// something is answered when that is durable.
func (c *Coordinator) ShareHeartbeat(
	groupID string, r share.HeartbeatRequest, reply func(share.HeartbeatResponse),
) {
	beat := func(fx *effects, g *group) (err error) {
		if g == nil && r.MemberEpoch != share.JoinEpoch {
			// Kafka says that there is no such group. The member would give up; so it joins anew.
			return fmt.Errorf("group %q has no members: %w", groupID, ErrUnknownMember)
		}
		if g, err = c.sharesOf(fx, g, groupID); err != nil {
			return err
		}
		return g.shareHeartbeat(fx, &r, reply)
	}
	err := r.Validate()
	if err == nil {
		err = c.update(groupID, beat)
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
			return refuseAs(ErrGroupMaxSizeReached, err)
		}
	}
	size := g.shares.Size()
	response := g.shares.Heartbeat(g.env.moment(fx), g.env.o.ShareOf(g.id), r)
	if response.Err != nil {
		return response.Err
	}
	if g.shares.Size() != size {
		g.env.log.Info("share group changes", zap.String("group", g.id), zap.String("member", r.MemberID),
			zap.Int32("member epoch", r.MemberEpoch), zap.Int("members", g.shares.Size()))
	}
	g.saveShares(fx, func(fx *effects, err error) {
		response.Err = err
		fx.Answer(func() { reply(response) })
	})
	return nil
}

// saveShares stores what has changed of the membership, if anything has, and calls then.
func (g *group) saveShares(fx *effects, then func(fx *effects, err error)) {
	fx.Touch(g)
	changes, undo := g.shares.Save()
	if len(changes) == 0 {
		then(fx, nil)
		return
	}
	g.storeInParts(fx, stamped(nil, changes, fx), func(fx *effects, err error) {
		if err != nil {
			undo()
		}
		then(fx, err)
	}, nil)
}

// stamped appends records to others, with the time.
func stamped(to []coordinator.Record, records []consumer.Record, fx *effects) []coordinator.Record {
	for _, r := range records {
		to = append(to, coordinator.Record{Key: r.Key, Value: r.Value, Timestamp: fx.NowMs()})
	}
	return to
}

// tickShares removes members whose time is up, and stores what an earlier write should have.
func (g *group) tickShares(fx *effects) {
	if g.shares == nil || g.state == Dead {
		return
	}
	for _, id := range g.shares.Tick(fx.Now) {
		g.env.log.Info("member removed", zap.String("group", g.id), zap.String("member", id))
		g.env.count.sessionTimeouts.Add(1)
	}
	g.saveShares(fx, func(*effects, error) {})
}

// endShares removes the records of a share group without members. Its own record goes last, and
// only if all others have gone: what a crash leaves in between is a share group that is further
// behind.
func (g *group) endShares(fx *effects, then func(fx *effects, err error)) {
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
			g.storeInParts(fx, stamped(nil, []consumer.Record{g.shares.Tombstone()}, fx), end, nil)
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

// applyShares replays a record of a kind that only share groups have, and says whether it is one.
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
	if g.shares.IsVoid() {
		g.shares = nil
	}
	r.forgetVoid(g)
	return true, nil
}

// sharesLoaded is called once after the replay. An older release, which passes the records of share
// groups over, may have given the id to a consumer group. That one keeps it, as a classic one does.
func (g *group) sharesLoaded(fx *effects) {
	if g.consumers != nil {
		g.shares = nil
	}
	if g.shares == nil {
		return
	}
	if g.shares.Loaded(fx.Now, g.env.o.ShareOf(g.id)); g.shares.IsVoid() {
		g.shares = nil
		return
	}
	g.protocolType = shareType
	g.forgetGoneShares(fx)
	g.storeShares(fx, g.shares.Migrate(g.env.o.Topics()), func(*effects, error) {})
	g.env.signalShareGroup()
}
