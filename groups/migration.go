package groups

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// A group can migrate between the classic and the consumer protocol during a rolling restart of its
// clients. The first member that uses the consumer protocol upgrades a classic group, and package
// consumer then also serves the classic members. When the last such member leaves, the group is
// downgraded to a classic group.

// planUpgrade decides whether a member with the consumer protocol may enter a classic group that
// has members, and returns the consumer group that would result. It changes nothing. Unlike in
// Kafka, the group must be Stable, because the coordinator cannot know which partitions the members
// own during a rebalance.
func (g *group) planUpgrade(
	at consumer.Moment, r *consumer.HeartbeatRequest,
) (*consumer.Group, error) {
	join, others := r.MemberEpoch == consumer.JoinEpoch, len(g.members)
	isInstanceTaken := g.memberOf("", r.InstanceID) != nil
	if isInstanceTaken {
		others-- // the newcomer would replace that member
	}
	switch {
	case g.protocolType != consumerProtocolType:
		return nil, fmt.Errorf("group %s is not a consumer group: %w", g.id, ErrGroupNotFound)
	case g.env.o.NoUpgrade:
		return nil, g.errStaysClassic("--group-consumer-migration-policy forbids an upgrade")
	case !join && isInstanceTaken: // ErrUnknownMember would make it rejoin, and fence its successor.
		return nil, fmt.Errorf("a classic member of group %s has taken over the instance ID %s: %w",
			g.id, *r.InstanceID, ErrGroupNotFound)
	case !join:
		return nil, fmt.Errorf("group %s is a classic group: %w", g.id, ErrUnknownMember)
	case others >= g.env.o.Consumer.MaxSize:
		return nil, errGroupFull(g.env.o.Consumer.MaxSize, "--group-consumer-max-size")
	case g.state != Stable:
		return nil, fmt.Errorf("group %s is rebalancing: %w", g.id, ErrCoordinatorNotAvailable)
	}
	members := make([]consumer.ClassicMember, len(g.members))
	for i, m := range g.members {
		members[i] = consumer.ClassicMember{
			MemberID: m.id, InstanceID: m.instanceID, Session: m.session, Rebalance: m.rebalance,
			Protocols: consumerProtocols(m.protocols),
			ClientID:  m.clientID, ClientHost: m.clientHost,
			Assignment: m.assignment,
		}
	}
	c, err := consumer.Upgrade(g.id, &g.env.o.Consumer, at, g.generation, g.protocol, members)
	if err != nil {
		// A wrapped cause would give the response a code of the classic protocol.
		return nil, g.errStaysClassic(err.Error())
	}
	return c, nil
}

func (g *group) errStaysClassic(reason string) error {
	return fmt.Errorf("classic group %s cannot become a consumer group while it has members: %s; "+
		"use another group ID or group.protocol=classic: %w", g.id, reason, ErrGroupNotFound)
}

// upgrade converts a classic group with members to a consumer group.
func (g *group) upgrade(fx *effects, r *consumer.HeartbeatRequest) error {
	c, err := g.planUpgrade(g.env.moment(fx), r)
	if err != nil {
		return err
	}
	g.env.log.Info("upgrading classic group to a consumer group", zap.String("group", g.id),
		zap.Int32("generation", g.generation), zap.Int("members", len(g.members)))
	for _, m := range g.members { // their retries join the consumer group
		g.respondJoin(fx, m, JoinResponse{
			Err: ErrRebalanceInProgress, Generation: -1, MemberID: m.id,
		})
	}
	g.resetClassic(&kmsg.GroupMetadataValue{Generation: g.generation}, fx)
	g.consumers = &consumers{Group: c}
	g.protocolType = consumerProtocolType
	return nil
}

// resetClassic replaces the membership with the classic group v. It preserves the tracking of
// in-flight writes.
func (g *group) resetClassic(v *kmsg.GroupMetadataValue, fx *effects) {
	inFlight, inFlightBytes, revision, saved := g.inFlight, g.inFlightBytes, g.revision, g.saved
	g.restore(v, fx.NowMs())
	g.inFlight, g.inFlightBytes, g.revision, g.saved = inFlight, inFlightBytes, revision, saved
	for _, m := range g.members {
		m.deadline = fx.Now.Add(m.session)
	}
}

func consumerProtocols(protocols []Protocol) []consumer.Protocol {
	all := make([]consumer.Protocol, len(protocols))
	for i, p := range protocols {
		all[i] = consumer.Protocol{Name: p.Name, Metadata: p.Metadata}
	}
	return all
}

// maybeDowngrade starts a downgrade if only classic members remain, the policy allows it, and none
// is in progress.
func (g *group) maybeDowngrade(fx *effects) {
	if c := g.consumers; c.IsClassic() && !c.downgrading && !g.env.o.NoDowngrade {
		g.downgrade(fx)
	}
}

// downgrade converts a consumer group with only classic members to a classic group. The conversion
// takes effect when its records are durable. It starts over if the group changes in the meantime.
//
// In memory the members keep their generation, so that they can commit offsets before they rejoin.
// The record has a higher generation, which forces them to rejoin after a restart too. Otherwise a
// restart would lose the pending rebalance, and the partitions of the departed member would stay
// unassigned.
func (g *group) downgrade(fx *effects) {
	c := g.consumers
	epoch, generation := c.Epoch(), c.TargetEpoch()
	protocol, members, end := c.Downgrade(g.env.o.Topics())
	value := kmsg.NewGroupMetadataValue()
	value.Version = metadataValue
	value.ProtocolType, value.Generation = consumerProtocolType, epoch+1
	value.CurrentStateTimestamp = int64(fx.NowMs())
	value.Protocol, value.Leader = &protocol, &members[0].MemberID
	for i := range members {
		m := &members[i]
		v := kmsg.NewGroupMetadataValueMember()
		v.MemberID, v.InstanceID = m.MemberID, m.InstanceID
		v.ClientID, v.ClientHost = m.ClientID, m.ClientHost
		v.SessionTimeoutMillis, v.RebalanceTimeoutMillis = toMillis(m.Session), toMillis(m.Rebalance)
		v.Subscription, v.Assignment = m.Subscription, m.Assignment
		value.Members = append(value.Members, v)
	}
	end = append(end, consumer.Record{Key: metadataKey(g.id), Value: value.AppendTo(nil)})
	c.downgrading = true
	g.storeConsumers(fx, end, func(fx *effects, ok bool) {
		c.downgrading = false
		if !ok || g.consumers != c {
			return
		}
		if c.lastWrite != nil || c.Epoch() != epoch {
			g.maybeDowngrade(fx)
			return
		}
		g.env.log.Info("downgrading consumer group to a classic group", zap.String("group", g.id),
			zap.Int32("generation", generation), zap.Int("members", len(members)))
		value.Generation = generation
		g.resetClassic(&value, fx)
		g.prepareRebalance(fx, "the last member that uses the consumer protocol has left")
	})
	g.stored = true // the classic record may be in the log from now on
}

// joinConsumers handles JoinGroup for a consumer group, and reports whether it handled the request.
// An empty consumer group becomes a classic group as soon as its records are deleted.
func (g *group) joinConsumers(fx *effects, c *joinCall) bool {
	if g.consumers == nil || g.state == Dead {
		return false
	}
	_, isPending := g.pending[c.MemberID]
	isNew := c.MemberID == "" || isPending
	if g.consumers.Size() == 0 {
		if !isNew {
			c.reject(fx, c.MemberID, ErrUnknownMember)
			return true
		}
		if g.consumers.lastWrite == nil { // another write would only delay the next join
			g.deleteConsumers(fx, func(*effects, error) {})
		}
		if g.consumers != nil {
			c.reject(fx, c.MemberID, ErrCoordinatorNotAvailable) // the client retries at once
		}
		return g.consumers != nil
	}
	if c.ProtocolType != consumerProtocolType {
		c.reject(fx, "", ErrInconsistentGroupProtocol)
		return true
	}
	if g.env.o.NoUpgrade && g.env.o.NoDowngrade {
		c.reject(fx, c.MemberID, fmt.Errorf("--group-consumer-migration-policy keeps classic members "+
			"out of group %s; use group.protocol=consumer: %w", g.id, ErrInconsistentGroupProtocol))
		return true
	}
	if g.consumers.downgrading {
		// A join would restart the downgrade, so every joining member would rewrite the whole group.
		c.reject(fx, c.MemberID, ErrCoordinatorNotAvailable)
		return true
	}
	r := consumer.ClassicJoin{
		MemberID: c.MemberID, InstanceID: c.InstanceID, IsNew: isNew,
		Session: c.SessionTimeout, Rebalance: c.RebalanceTimeout,
		Protocols: consumerProtocols(c.Protocols), ClientID: c.ClientID, ClientHost: c.ClientHost,
	}
	if c.MemberID == "" {
		if c.RequireKnownMember && c.InstanceID == nil {
			g.joinDynamic(fx, c) // only assigns a member ID
			return true
		}
		r.MemberID = g.env.newMemberID(c.ClientID)
	}
	delete(g.pending, c.MemberID)
	epoch := g.consumers.Epoch()
	joined, records := g.consumers.JoinClassic(g.env.moment(fx), &r)
	g.consumersChanged(fx, epoch, records, func(fx *effects, ok bool) {
		if !ok {
			joined.Err = ErrCoordinatorNotAvailable
		}
		if joined.Err != nil {
			c.reject(fx, c.MemberID, joined.Err)
			return
		}
		fx.Respond(func() {
			c.reply(JoinResponse{ // no leader, because the server assigns
				Generation: joined.Epoch, ProtocolType: consumerProtocolType,
				Protocol: joined.Protocol, MemberID: joined.MemberID,
			})
		})
	})
	return true
}

// syncConsumers handles SyncGroup from a classic member of a consumer group.
func (g *group) syncConsumers(fx *effects, r *SyncRequest, reply func(SyncResponse)) {
	fx.Touch(g)
	resp := SyncResponse{ProtocolType: consumerProtocolType, Protocol: consumer.OrEmpty(r.Protocol)}
	resp.Assignment, resp.Err = g.consumers.SyncClassic(
		g.env.moment(fx), r.MemberID, r.InstanceID, r.Generation)
	if r.ProtocolType != nil && *r.ProtocolType != consumerProtocolType {
		resp = SyncResponse{Err: ErrInconsistentGroupProtocol}
	}
	g.storeConsumers(fx, nil, func(fx *effects, ok bool) {
		if !ok {
			resp = SyncResponse{Err: ErrCoordinatorNotAvailable}
		}
		fx.Respond(func() { reply(resp) })
	})
}

// leaveConsumers handles LeaveGroup for a consumer group. It removes all members in one change,
// because each change could start a downgrade, which rewrites the whole group.
func (g *group) leaveConsumers(fx *effects, members []LeaveMember) LeaveResponse {
	leaving := make([]consumer.ClassicLeave, len(members))
	for i, m := range members {
		leaving[i] = consumer.ClassicLeave{MemberID: m.MemberID, InstanceID: m.InstanceID}
	}
	epoch := g.consumers.Epoch()
	errs, records := g.consumers.LeaveClassic(leaving...)
	g.consumersChanged(fx, epoch, records, func(*effects, bool) {})
	results := make([]LeaveResult, len(members))
	for i, l := range leaving {
		results[i] = LeaveResult{MemberID: l.MemberID, InstanceID: l.InstanceID, Err: errs[i]}
		if errs[i] == nil {
			name := cmp.Or(l.MemberID, consumer.OrEmpty(l.InstanceID))
			g.env.logRemoval(g.id, name, leftBecause(members[i].Reason))
		}
	}
	return LeaveResponse{Members: results}
}
