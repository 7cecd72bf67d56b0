package groups

import (
	"bytes"
	"fmt"

	"go.uber.org/zap"
)

// sync handles SyncGroup for a group of any type (Kafka's classicGroupSyncToClassicGroup).
func (g *group) sync(fx *effects, r *SyncRequest, reply func(SyncResponse)) {
	if g.consumers != nil {
		g.syncConsumers(fx, r, reply)
		return
	}
	m, err := g.checkSync(r)
	if err == nil && m.id == g.leader && g.state == CompletingRebalance {
		err = g.reserveAssignments(fx, r.Assignments)
	}
	if err != nil {
		fx.Respond(func() { reply(SyncResponse{Err: err}) })
		return
	}
	fx.Touch(g)
	g.setUnsynced(m, false)
	if g.state == Stable {
		resp := g.syncResponse(m)
		fx.Respond(func() { reply(resp) })
		return
	}
	// An earlier SyncGroup that is still waiting belongs to a connection that the client has
	// abandoned.
	g.respondSync(fx, m, SyncResponse{Err: ErrRebalanceInProgress})
	m.sync = reply
	if m.id == g.leader && !g.storing {
		g.storeAssignments(fx, r.Assignments)
	}
}

func (g *classicGroup) checkSync(r *SyncRequest) (*member, error) {
	switch g.state {
	case Dead:
		return nil, ErrCoordinatorNotAvailable
	case Empty:
		return nil, ErrUnknownMember
	case PreparingRebalance, CompletingRebalance, Stable:
	}
	m, err := g.validateMember(r.MemberID, r.InstanceID)
	if err != nil {
		return nil, err
	}
	if r.Generation != g.generation {
		return nil, ErrIllegalGeneration
	}
	if (r.ProtocolType != nil && *r.ProtocolType != g.protocolType) ||
		(r.Protocol != nil && *r.Protocol != g.protocol) {
		return nil, ErrInconsistentGroupProtocol
	}
	if g.state == PreparingRebalance {
		return nil, ErrRebalanceInProgress
	}
	for i := range r.Assignments {
		if n := len(r.Assignments[i].Assignment); n > g.env.o.MemberBytesMax {
			return nil, fmt.Errorf("assignment of %d bytes for member %q exceeds the limit of %d: %w",
				n, r.Assignments[i].MemberID, g.env.o.MemberBytesMax, ErrLimit)
		}
	}
	return m, nil
}

func (g *classicGroup) syncResponse(m *member) SyncResponse {
	return SyncResponse{
		ProtocolType: g.protocolType, Protocol: g.protocol, Assignment: m.assignment,
	}
}

// storeAssignments stores the generation with the leader's assignments. The group becomes Stable
// and the members receive their assignments only when the record is durable. Otherwise a restart
// could lose the assignment and give a partition to two members.
func (g *classicGroup) storeAssignments(fx *effects, given []Assignment) {
	assignments := make(map[string][]byte, len(given))
	for i := range given {
		if g.byID[given[i].MemberID] != nil {
			assignments[given[i].MemberID] = bytes.Clone(given[i].Assignment)
		}
	}
	if missing := len(g.members) - len(assignments); missing > 0 {
		g.env.log.Warn("the leader assigned nothing to some members",
			zap.String("group", g.id), zap.Int32("generation", g.generation),
			zap.Int("members", missing))
	}
	generation := g.generation
	g.storing = true
	g.container.storeMetadata(fx, assignments, func(fx *effects, err error) {
		// A new rebalance may have started during the write.
		if g.state == CompletingRebalance && g.generation == generation {
			g.completeSync(fx, assignments, err)
		}
	})
}

func (g *classicGroup) completeSync(fx *effects, assignments map[string][]byte, err error) {
	fx.Touch(g.container)
	g.storing = false
	if err != nil {
		g.resetAssignments(fx, err)
		g.prepareRebalance(fx, "the assignment could not be stored: "+err.Error())
		return
	}
	g.transition(Stable, fx.NowMs())
	for _, m := range g.members {
		m.assignment = assignments[m.id]
		g.updateSize(m)
		if g.respondSync(fx, m, g.syncResponse(m)) {
			m.deadline = fx.Now.Add(m.session)
		}
	}
}

// heartbeat handles Heartbeat (Kafka's classicGroupHeartbeatToClassicGroup). In a classic group it
// only postpones a deadline, so the group's timer need not change.
func (g *group) heartbeat(fx *effects, r *HeartbeatRequest) error {
	if g.state == Dead {
		return ErrCoordinatorNotAvailable
	}
	if g.consumers != nil {
		fx.Touch(g) // the heartbeat may set a deadline for rejoining
		return g.consumers.HeartbeatClassic(fx.Now, r.MemberID, r.InstanceID, r.Generation)
	}
	m, err := g.validateMember(r.MemberID, r.InstanceID)
	if err != nil {
		return err
	}
	if r.Generation != g.generation {
		return ErrIllegalGeneration
	}
	m.deadline = fx.Now.Add(m.session)
	if g.state == PreparingRebalance {
		return ErrRebalanceInProgress
	}
	return nil
}

// leave handles LeaveGroup, which removes members immediately (Kafka's
// classicGroupLeaveToClassicGroup).
func (g *group) leave(fx *effects, members []LeaveMember) LeaveResponse {
	if g.state == Dead {
		return LeaveResponse{Err: ErrCoordinatorNotAvailable}
	}
	fx.Touch(g)
	results := make([]LeaveResult, len(members))
	before := len(g.members)
	if g.consumers != nil {
		return g.leaveConsumers(fx, members)
	}
	for i := range members {
		results[i] = LeaveResult{
			MemberID: members[i].MemberID, InstanceID: members[i].InstanceID,
			Err: g.leaveOne(fx, &members[i]),
		}
	}
	// Unlike Kafka, do not rebalance when only a pending member leaves, because no assignment is
	// affected.
	if len(g.members) < before && (g.state == Stable || g.state == CompletingRebalance) {
		g.prepareRebalance(fx, "members left")
	} else {
		g.maybeCompleteJoin(fx)
	}
	return LeaveResponse{Members: results}
}

// rejectLeave returns a response with the same error for every member.
func rejectLeave(members []LeaveMember, err error) LeaveResponse {
	results := make([]LeaveResult, len(members))
	for i, m := range members {
		results[i] = LeaveResult{MemberID: m.MemberID, InstanceID: m.InstanceID, Err: err}
	}
	return LeaveResponse{Members: results}
}

func (g *classicGroup) leaveOne(fx *effects, l *LeaveMember) error {
	if _, ok := g.pending[l.MemberID]; ok {
		delete(g.pending, l.MemberID)
		return nil
	}
	var m *member
	if l.MemberID == "" && l.InstanceID != nil {
		// An administrator may remove a static member without knowing its member ID.
		if m = g.static[*l.InstanceID]; m == nil {
			return ErrUnknownMember
		}
	} else {
		var err error
		if m, err = g.validateMember(l.MemberID, l.InstanceID); err != nil {
			return err
		}
	}
	g.remove(fx, m, leftBecause(l.Reason))
	return nil
}

// Abandon fails all waiting JoinGroup and SyncGroup requests when the shard closes.
func (g *classicGroup) Abandon(fx *effects, reason error) {
	for _, m := range g.members {
		g.respondJoin(fx, m, JoinResponse{Err: reason, Generation: -1, MemberID: m.id})
		g.respondSync(fx, m, SyncResponse{Err: reason})
	}
}

// describe returns the data for a DescribeGroups response.
func (g *classicGroup) describe() Description {
	d := Description{GroupID: g.id, State: g.state.String(), ProtocolType: g.protocolType}
	stable := g.state == Stable
	if stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.members {
		md := MemberDescription{
			MemberID: m.id, InstanceID: m.instanceID,
			ClientID: m.clientID, ClientHost: m.clientHost, Assignment: m.assignment,
		}
		if stable {
			md.Metadata = m.metadata(g.protocol)
		}
		d.Members = append(d.Members, md)
	}
	return d
}
