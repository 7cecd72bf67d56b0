package groups

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/clock"
)

// classicGroup is the state machine of the classic rebalance protocol (JoinGroup and SyncGroup). It
// follows Kafka's ClassicGroup.java and GroupMetadataManager.java.
type classicGroup struct {
	// container is the group that embeds this struct. env and id are copies of its fields.
	container *group
	env       *env
	id        string

	state      State
	stateSince clock.UnixMs
	generation int32
	// protocolType is empty in a group that never had members.
	protocolType string
	protocol     string // chosen for the generation; empty without members
	leader       string // member ID; empty without members

	members   []*member          // in join order, so that the choice of leader is deterministic
	byID      map[string]*member // members by member ID
	static    map[string]*member // static members by instance ID
	supported map[string]int     // protocol name -> members that support it
	joining   int                // members waiting for a JoinGroup response
	unsynced  int                // members that have yet to send SyncGroup
	// pending maps the member IDs returned with ErrMemberIDRequired to their expiry times.
	pending map[string]time.Time

	joinDeadline time.Time // end of PreparingRebalance, or zero
	syncDeadline time.Time // when unsynced members are removed, or zero
	initial      initialDelay

	// storing means that the write of this generation's assignment is in flight.
	storing bool
	// memberBytes is the memory used by all members.
	memberBytes int64
}

// initialDelay is the state of the initial rebalance delay (group.initial.rebalance.delay.ms).
type initialDelay struct {
	on        bool
	memberNew bool          // a member joined during the current delay
	delay     time.Duration // length of the current delay
	left      time.Duration // remaining budget for extensions
}

func (g *classicGroup) transition(to State, now clock.UnixMs) {
	invariant.Check(to.mayFollow(g.state), "group %q: illegal transition from %v to %v", g.id, g.state,
		to)
	g.state = to
	g.stateSince = now
}

// supports reports whether a member with these protocols can join. An empty group accepts any
// protocol. Otherwise all members must support at least one of them (Kafka's supportsProtocols).
func (g *classicGroup) supports(protocolType string, protocols []Protocol) bool {
	if g.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	if g.protocolType != protocolType {
		return false
	}
	for i := range protocols {
		if g.supported[protocols[i].Name] == len(g.members) {
			return true
		}
	}
	return false
}

// selectProtocol chooses the protocol of the generation. Each member votes for its first preference
// among the protocols that all members support. A tie goes to the vote of the earliest member,
// which keeps the result deterministic.
func (g *classicGroup) selectProtocol() string {
	candidates := make(map[string]bool)
	for name, n := range g.supported {
		if n == len(g.members) {
			candidates[name] = true
		}
	}
	votes := make(map[string]int, len(candidates))
	order := make([]string, 0, len(candidates))
	for _, m := range g.members {
		name := m.vote(candidates)
		if votes[name] == 0 {
			order = append(order, name)
		}
		votes[name]++
	}
	best := ""
	for _, name := range order {
		if best == "" || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

func (g *classicGroup) countProtocols(m *member, by int) {
	for i := range m.protocols {
		name := m.protocols[i].Name
		g.supported[name] += by
		if g.supported[name] == 0 {
			delete(g.supported, name)
		}
	}
}

// add adds a member. The first member sets the protocol type and becomes the leader.
func (g *classicGroup) add(m *member, protocolType string) {
	invariant.Check(g.byID[m.id] == nil, "group %q: member %q added twice", g.id, m.id)
	if len(g.members) == 0 {
		g.protocolType = protocolType
	}
	if g.leader == "" {
		g.leader = m.id
	}
	g.members = append(g.members, m)
	g.byID[m.id] = m
	if m.instanceID != nil {
		g.static[*m.instanceID] = m
	}
	g.countProtocols(m, 1)
	g.updateSize(m)
	delete(g.pending, m.id)
}

// remove removes a member. Its waiting requests fail with ErrUnknownMember, which makes a live
// client join again.
func (g *classicGroup) remove(fx *effects, m *member, reason string) {
	g.env.logRemoval(g.id, m.id, reason)
	g.respondJoin(fx, m, JoinResponse{Err: ErrUnknownMember, Generation: -1})
	g.respondSync(fx, m, SyncResponse{Err: ErrUnknownMember})
	g.setUnsynced(m, false)
	for i := range g.members {
		if g.members[i] == m {
			g.members = append(g.members[:i], g.members[i+1:]...)
			break
		}
	}
	delete(g.byID, m.id)
	if m.instanceID != nil {
		delete(g.static, *m.instanceID)
	}
	g.countProtocols(m, -1)
	g.memberBytes -= m.bytes
	if g.leader == m.id {
		g.leader = ""
		if len(g.members) > 0 {
			g.leader = g.members[0].id
		}
	}
}

// rename gives a restarted static member its new member ID. Requests that wait under the old ID are
// fenced.
func (g *classicGroup) rename(fx *effects, m *member, id string) {
	g.respondJoin(fx, m, JoinResponse{Err: ErrFencedInstanceID, Generation: -1, MemberID: m.id})
	g.respondSync(fx, m, SyncResponse{Err: ErrFencedInstanceID})
	delete(g.byID, m.id)
	if g.leader == m.id {
		g.leader = id
	}
	m.id = id
	g.byID[id] = m
	g.updateSize(m)
}

// park holds a JoinGroup response until the join phase completes. If the member already has a
// parked join, the client has abandoned that connection. The old join then fails with
// ErrRebalanceInProgress, so that every request gets exactly one response.
func (g *classicGroup) park(fx *effects, m *member, reply func(JoinResponse)) {
	g.respondJoin(fx, m, JoinResponse{
		Err: ErrRebalanceInProgress, Generation: -1, MemberID: m.id,
	})
	m.join = reply
	g.joining++
}

func (g *classicGroup) respondJoin(fx *effects, m *member, r JoinResponse) bool {
	reply := m.join
	if reply == nil {
		return false
	}
	m.join = nil
	g.joining--
	fx.Respond(func() { reply(r) })
	return true
}

func (g *classicGroup) respondSync(fx *effects, m *member, r SyncResponse) bool {
	reply := m.sync
	if reply == nil {
		return false
	}
	m.sync = nil
	fx.Respond(func() { reply(r) })
	return true
}

func (g *classicGroup) setUnsynced(m *member, on bool) {
	if m.unsynced == on {
		return
	}
	m.unsynced = on
	if on {
		g.unsynced++
		return
	}
	g.unsynced--
	if g.unsynced == 0 {
		g.syncDeadline = time.Time{}
	}
}

func (g *classicGroup) allJoined() bool {
	return g.joining == len(g.members) && len(g.pending) == 0
}

// rebalanceTimeout returns the largest rebalance timeout of the members.
func (g *classicGroup) rebalanceTimeout() time.Duration {
	var longest time.Duration
	for _, m := range g.members {
		longest = max(longest, m.rebalance)
	}
	return longest
}

// validateMember returns the member that sent a request. The request is fenced if its instance ID
// belongs to another member ID.
func (g *classicGroup) validateMember(memberID string, instanceID *string) (*member, error) {
	if instanceID != nil {
		switch m := g.static[*instanceID]; {
		case m == nil:
			return nil, ErrUnknownMember
		case m.id != memberID:
			return nil, ErrFencedInstanceID
		}
	}
	m := g.byID[memberID]
	if m == nil {
		return nil, ErrUnknownMember
	}
	return m, nil
}

// joinedMembers returns the members and subscriptions for the leader's JoinGroup response.
func (g *classicGroup) joinedMembers() []JoinMember {
	all := make([]JoinMember, len(g.members))
	for i, m := range g.members {
		all[i] = JoinMember{
			MemberID: m.id, InstanceID: m.instanceID, Metadata: m.metadata(g.protocol),
		}
	}
	return all
}

// joinResponse builds the JoinGroup response of the current generation for m.
func (g *classicGroup) joinResponse(m *member) JoinResponse {
	r := JoinResponse{
		Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol,
		Leader: g.leader, MemberID: m.id,
	}
	if m.id == g.leader {
		r.Members = g.joinedMembers()
	}
	return r
}
