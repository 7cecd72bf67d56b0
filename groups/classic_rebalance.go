package groups

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/consumer"
)

// maybeRebalance starts a rebalance, or tries to complete the join phase if one is in progress.
func (g *classicGroup) maybeRebalance(fx *effects, reason string) {
	if g.state.canRebalance() {
		g.prepareRebalance(fx, reason)
		return
	}
	g.maybeCompleteJoin(fx)
}

// prepareRebalance asks all members to join again.
func (g *classicGroup) prepareRebalance(fx *effects, reason string) {
	fx.Touch(g.container)
	g.env.log.Info("rebalancing", zap.String("group", g.id), zap.Stringer("state", g.state),
		zap.Int32("generation", g.generation), zap.String("reason", reason))
	if g.state == CompletingRebalance {
		g.resetAssignments(fx, ErrRebalanceInProgress)
	}
	g.clearUnsynced()
	g.storing = false
	first := g.state == Empty
	g.transition(PreparingRebalance, fx.NowMs())
	if first {
		g.prepareInitial(fx)
		return
	}
	if g.allJoined() {
		g.completeJoin(fx)
		return
	}
	g.joinDeadline = fx.Now.Add(g.rebalanceTimeout())
}

// prepareInitial delays the first rebalance of an empty group so that more members can join.
// Otherwise the first member would get all partitions and lose most of them a moment later.
func (g *classicGroup) prepareInitial(fx *effects) {
	delay := g.env.o.InitialRebalanceDelay
	if delay < 0 {
		g.completeJoin(fx)
		return
	}
	g.initial = initialDelay{
		on: true, delay: delay, left: max(g.rebalanceTimeout()-delay, 0),
	}
	g.joinDeadline = fx.Now.Add(delay)
}

// maybeCompleteJoin ends the join phase early if all members have joined. The initial rebalance
// always waits for its delay, because the set of members is not known yet.
func (g *classicGroup) maybeCompleteJoin(fx *effects) {
	if g.state == PreparingRebalance && !g.initial.on && g.allJoined() {
		g.completeJoin(fx)
	}
}

// handleJoinTimeout ends the join phase at its deadline. The initial rebalance is extended instead
// if members joined during the delay, up to the rebalance timeout (Kafka's
// tryCompleteInitialRebalanceElseSchedule).
func (g *classicGroup) handleJoinTimeout(fx *effects) {
	if i := &g.initial; i.on && i.memberNew && i.left > 0 {
		next := min(g.env.o.InitialRebalanceDelay, i.left)
		i.left = max(i.left-i.delay, 0)
		i.delay = next
		i.memberNew = false
		g.joinDeadline = fx.Now.Add(next)
		return
	}
	g.completeJoin(fx)
}

// completeJoin starts the next generation with the members that joined (Kafka's
// completeClassicGroupJoin).
func (g *classicGroup) completeJoin(fx *effects) {
	fx.Touch(g.container)
	g.joinDeadline = time.Time{}
	g.initial = initialDelay{}
	g.dropLateMembers(fx)
	if len(g.members) > 0 && !g.electJoined() {
		// Only static members remain, and none has rejoined. Keep waiting until one rejoins or their
		// sessions expire.
		g.joinDeadline = fx.Now.Add(g.rebalanceTimeout())
		return
	}
	g.generation++
	g.clearUnsynced()
	g.env.count.rebalances.Add(1)
	if len(g.members) == 0 {
		g.becomeEmpty(fx)
		return
	}
	g.protocol = g.selectProtocol()
	g.transition(CompletingRebalance, fx.NowMs())
	g.env.log.Info("generation complete", zap.String("group", g.id),
		zap.Int32("generation", g.generation), zap.Int("members", len(g.members)))
	for _, m := range g.members {
		g.respondJoin(fx, m, g.joinResponse(m))
		m.deadline = fx.Now.Add(m.session)
		if m.isNew { // the client may have exited while it waited
			m.deadline = fx.Now.Add(min(m.session, consumer.InitialSessionMax))
		}
		m.isNew = false
		g.setUnsynced(m, true)
	}
	g.syncDeadline = fx.Now.Add(g.rebalanceTimeout())
}

// dropLateMembers removes the dynamic members that did not rejoin in time. Static members stay,
// because they may just be restarting.
func (g *classicGroup) dropLateMembers(fx *effects) {
	for _, m := range append([]*member(nil), g.members...) {
		if m.join == nil && m.instanceID == nil {
			g.remove(fx, m, removedLate)
		}
	}
}

// electJoined ensures that the leader is a member that has rejoined. It returns false if no member
// has.
func (g *classicGroup) electJoined() bool {
	if leader := g.byID[g.leader]; leader != nil && leader.join != nil {
		return true
	}
	for _, m := range g.members {
		if m.join != nil {
			g.leader = m.id
			return true
		}
	}
	return false
}

// becomeEmpty stores a generation without members, so that a restart does not bring
// the last members back.
func (g *classicGroup) becomeEmpty(fx *effects) {
	g.protocol, g.leader = "", ""
	g.transition(Empty, fx.NowMs())
	g.container.storeMetadata(fx, nil, func(_ *effects, err error) {
		if err != nil {
			// If the write never succeeds, a restart restores the last members, which then time out.
			g.env.log.Warn("cannot store the empty generation; will retry", zap.String("group", g.id),
				zap.Error(err))
		}
	})
}

// resetAssignments clears all assignments and fails the waiting SyncGroup requests with err.
func (g *classicGroup) resetAssignments(fx *effects, err error) {
	for _, m := range g.members {
		m.assignment = nil
		g.updateSize(m)
		if g.respondSync(fx, m, SyncResponse{Err: err}) {
			m.deadline = fx.Now.Add(m.session)
		}
	}
}

func (g *classicGroup) clearUnsynced() {
	for _, m := range g.members {
		m.unsynced = false
	}
	g.unsynced = 0
	g.syncDeadline = time.Time{}
}

func isDue(deadline, now time.Time) bool { return !deadline.IsZero() && !deadline.After(now) }

// expireSessions removes the members whose sessions have timed out.
func (g *classicGroup) expireSessions(fx *effects) {
	for _, m := range append([]*member(nil), g.members...) {
		// Check each member just before removing it. A removal may complete a rebalance, which changes
		// the deadlines of the other members.
		if g.byID[m.id] != m || !m.expectsHeartbeat() || !isDue(m.deadline, fx.Now) {
			continue
		}
		g.env.count.sessionTimeouts.Add(1)
		g.remove(fx, m, removedSilent)
		g.maybeRebalance(fx, "member "+m.id+" timed out")
	}
}

// expireUnsynced removes the members that joined but never sent SyncGroup, and rebalances without
// them (Kafka's expirePendingSync).
func (g *classicGroup) expireUnsynced(fx *effects) {
	g.syncDeadline = time.Time{}
	if g.state != CompletingRebalance && g.state != Stable {
		return
	}
	removed := 0
	for _, m := range append([]*member(nil), g.members...) {
		if m.unsynced {
			g.remove(fx, m, removedUnsynced)
			removed++
		}
	}
	if removed > 0 {
		g.prepareRebalance(fx, "members did not fetch their assignment")
	}
}
