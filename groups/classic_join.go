package groups

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// joinCall is a JoinGroup request with its reply callback. Its protocols have been copied out of
// the request buffer.
type joinCall struct {
	JoinRequest
	reply func(JoinResponse)
}

func (c *joinCall) reject(fx *effects, memberID string, err error) {
	fx.Respond(func() {
		c.reply(JoinResponse{Err: err, Generation: -1, MemberID: memberID})
	})
}

// errGroupFull returns the error for a new member of a group that has reached the limit of flag.
func errGroupFull(limit int, flag string) error {
	return fmt.Errorf("the group has reached its limit of %d members (%s): %w", limit, flag,
		ErrGroupMaxSizeReached)
}

// checkJoin validates a request independently of any group.
func (o *Options) checkJoin(r *JoinRequest) error {
	if err := checkGroupID(r.GroupID); err != nil {
		return err
	}
	if r.SessionTimeout < o.SessionTimeoutMin || r.SessionTimeout > o.SessionTimeoutMax {
		return fmt.Errorf("session timeout %v is outside the allowed range of %v to %v "+
			"(--group-min-session-timeout, --group-max-session-timeout): %w",
			r.SessionTimeout, o.SessionTimeoutMin, o.SessionTimeoutMax, ErrInvalidSessionTimeout)
	}
	if r.InstanceID != nil && len(*r.InstanceID) > instanceIDBytesMax {
		return fmt.Errorf("group instance ID has %d bytes, but the limit is %d: %w",
			len(*r.InstanceID), instanceIDBytesMax, ErrLimit)
	}
	bytes := 0
	for i := range r.Protocols {
		bytes += len(r.Protocols[i].Name) + len(r.Protocols[i].Metadata)
		if len(r.Protocols[i].Name) > storedStringBytesMax {
			return fmt.Errorf("protocol name of %d bytes is too long: %w", len(r.Protocols[i].Name),
				ErrLimit)
		}
	}
	if bytes > o.MemberBytesMax {
		return fmt.Errorf("subscriptions have %d bytes, but the limit is %d per member: %w",
			bytes, o.MemberBytesMax, ErrLimit)
	}
	if max(len(r.ProtocolType), len(r.ClientID), len(r.ClientHost)) > storedStringBytesMax {
		return fmt.Errorf("protocol type, client ID or host exceeds %d bytes: %w",
			storedStringBytesMax, ErrLimit)
	}
	return nil
}

// join handles JoinGroup for a group of any type (Kafka's classicGroupJoinToClassicGroup).
func (g *group) join(fx *effects, c *joinCall) {
	fx.Touch(g)
	if c.RebalanceTimeout <= 0 {
		c.RebalanceTimeout = c.SessionTimeout
	}
	if err := g.reserveJoin(fx, c); err != nil {
		c.reject(fx, c.MemberID, err)
		return
	}
	if g.joinConsumers(fx, c) {
		return
	}
	switch {
	case g.state == Dead:
		// The group is being deleted. The client's retry can create a new group with this ID.
		c.reject(fx, c.MemberID, ErrCoordinatorNotAvailable)
	case g.shares != nil:
		c.reject(fx, "", fmt.Errorf("group %s is a share group: %w", g.id, ErrInconsistentGroupProtocol))
	case !g.hasRoomFor(c):
		if m := g.byID[c.MemberID]; m != nil {
			g.remove(fx, m, removedSurplus)
		}
		delete(g.pending, c.MemberID)
		c.reject(fx, "", errGroupFull(g.env.o.GroupMaxSize, "--group-max-size"))
		g.maybeCompleteJoin(fx)
	case !g.supports(c.ProtocolType, c.Protocols):
		c.reject(fx, c.MemberID, ErrInconsistentGroupProtocol)
	case c.MemberID == "" && c.InstanceID != nil:
		g.joinStatic(fx, c)
	case c.MemberID == "":
		g.joinDynamic(fx, c)
	default:
		g.joinKnown(fx, c)
	}
}

// hasRoomFor enforces the maximum group size. During the join phase only the members that have
// rejoined count, so the slowest members are left out. At other times all members count. Unlike
// Kafka's acceptJoiningMember, it accepts a restarted static member into a full group.
func (g *classicGroup) hasRoomFor(c *joinCall) bool {
	limit := g.env.o.GroupMaxSize
	m := g.memberOf(c.MemberID, c.InstanceID)
	switch g.state {
	case PreparingRebalance:
		return (m != nil && m.join != nil) || g.joining < limit
	case CompletingRebalance, Stable:
		return m != nil || len(g.members) < limit
	default:
		return true
	}
}

// memberOf looks up a member by member ID and then by instance ID. It returns nil if neither is
// known.
func (g *classicGroup) memberOf(memberID string, instanceID *string) *member {
	if m := g.byID[memberID]; m != nil || instanceID == nil {
		return m
	}
	return g.static[*instanceID]
}

// joinDynamic handles a join without a member ID. A client that supports KIP-394 only receives an
// ID and must join again with it. Otherwise a lost response would leave a member without a client,
// which would delay the rebalance.
func (g *classicGroup) joinDynamic(fx *effects, c *joinCall) {
	id := g.env.newMemberID(c.ClientID)
	if !c.RequireKnownMember {
		g.addAndRebalance(fx, c, id)
		return
	}
	// Kafka does not limit pending members. They use memory until they expire, so the maximum group
	// size applies to them too.
	if len(g.pending) >= g.env.o.GroupMaxSize {
		c.reject(fx, "", errGroupFull(g.env.o.GroupMaxSize, "--group-max-size"))
		return
	}
	g.pending[id] = fx.Now.Add(min(c.SessionTimeout, consumer.InitialSessionMax))
	c.reject(fx, id, ErrMemberIDRequired)
}

// joinStatic handles a join with an instance ID but no member ID. The client is either new or
// replaces the previous process with that instance ID (KIP-345).
func (g *classicGroup) joinStatic(fx *effects, c *joinCall) {
	id := g.env.newMemberID(*c.InstanceID)
	m := g.static[*c.InstanceID]
	if m == nil {
		g.addAndRebalance(fx, c, id)
		return
	}
	g.env.log.Info("static member rejoined", zap.String("group", g.id),
		zap.String("instance", *c.InstanceID), zap.String("old", m.id), zap.String("new", id))
	oldLeader, oldTopics := g.leader, g.topicsOfMember(m)
	g.rename(fx, m, id)
	m.clientID, m.clientHost = c.ClientID, c.ClientHost
	g.update(fx, m, c)
	m.deadline = fx.Now.Add(m.session)
	switch g.state {
	case Stable:
		// Kafka compares only the protocol, which leaves newly subscribed topics unassigned until the
		// next rebalance. Here a change of topics also starts a rebalance. Owned partitions and user data
		// are ignored, because they change on every restart.
		if g.selectProtocol() != g.protocol || !sameTopics(oldTopics, g.topicsOfMember(m)) {
			g.prepareRebalance(fx, "a static member rejoined with a different subscription")
			return
		}
		g.storeRenamed(fx, m, c.CanSkipAssignment, oldLeader)
	case CompletingRebalance:
		// The leader may be assigning partitions to the old member ID.
		g.prepareRebalance(fx, "a static member rejoined during assignment")
	default:
		g.maybeCompleteJoin(fx)
	}
}

// storeRenamed readmits a static member to its generation without a rebalance. The response waits
// until the new member ID is durable, because the old ID must stay fenced after a restart.
func (g *classicGroup) storeRenamed(fx *effects, m *member, canSkip bool, oldLeader string) {
	id, generation := m.id, g.generation
	g.container.storeMetadata(fx, nil, func(fx *effects, err error) {
		if g.state != Stable || g.generation != generation || g.byID[id] != m {
			return // a rebalance has started and will send the response
		}
		m.deadline = fx.Now.Add(m.session)
		r := g.joinResponse(m)
		switch {
		case err != nil:
			// The client retries without a member ID and gets another new one.
			r = JoinResponse{Err: err, Generation: -1}
		case !canSkip:
			// An old client would compute a new assignment if it saw itself as the leader. As in Kafka, it
			// is given the previous leader ID.
			r.Leader, r.Members = oldLeader, nil
		default:
			r.SkipAssignment = m.id == g.leader
		}
		g.respondJoin(fx, m, r)
	})
}

// joinKnown handles a join with a member ID. The sender is a new dynamic member in its second step,
// or an existing member that takes part in or requests a rebalance.
func (g *classicGroup) joinKnown(fx *effects, c *joinCall) {
	if _, ok := g.pending[c.MemberID]; ok && c.InstanceID == nil {
		g.addAndRebalance(fx, c, c.MemberID)
		return
	}
	m, err := g.validateMember(c.MemberID, c.InstanceID)
	if err != nil {
		c.reject(fx, c.MemberID, err)
		return
	}
	same := m.matches(c.Protocols)
	switch {
	case g.state == CompletingRebalance && same,
		g.state == Stable && same && m.id != g.leader:
		// The member probably lost its last JoinGroup response, so resend it without a rebalance. The
		// leader of a stable group is excluded: it rejoins to request a rebalance when topics have
		// changed.
		r := g.joinResponse(m)
		fx.Respond(func() { c.reply(r) })
	case g.state == PreparingRebalance, g.state == CompletingRebalance, g.state == Stable:
		g.update(fx, m, c)
		g.maybeRebalance(fx, "member "+m.id+" joins: "+c.Reason)
	default:
		c.reject(fx, c.MemberID, ErrUnknownMember)
	}
}

// update copies the protocols and timeouts of a join to the member, and parks the join.
func (g *classicGroup) update(fx *effects, m *member, c *joinCall) {
	g.countProtocols(m, -1)
	m.protocols = c.Protocols
	g.countProtocols(m, 1)
	m.session, m.rebalance = c.SessionTimeout, c.RebalanceTimeout
	g.updateSize(m)
	g.park(fx, m, c.reply)
}

func (g *classicGroup) addAndRebalance(fx *effects, c *joinCall, id string) {
	m := &member{
		id: id, instanceID: c.InstanceID, clientID: c.ClientID, clientHost: c.ClientHost,
		session: c.SessionTimeout, rebalance: c.RebalanceTimeout,
		protocols: c.Protocols, isNew: true,
		deadline: fx.Now.Add(newMemberTimeout),
	}
	if g.state == PreparingRebalance && g.initial.on {
		g.initial.memberNew = true
	}
	g.add(m, c.ProtocolType)
	g.park(fx, m, c.reply)
	g.maybeRebalance(fx, "new member "+id+": "+c.Reason)
}

// expirePending removes the pending member IDs whose clients did not rejoin in time.
func (g *classicGroup) expirePending(fx *effects) {
	removed := false
	for id, until := range g.pending {
		if !until.After(fx.Now) {
			delete(g.pending, id)
			removed = true
		}
	}
	if removed {
		g.maybeCompleteJoin(fx)
	}
}

// earliest returns the earlier of two deadlines, where zero means none.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
