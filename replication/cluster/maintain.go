package cluster

import (
	"fmt"
	"reflect"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// maintenance is the state of the maintenance loop.
type maintenance struct {
	// usableAt is when the local metadata replica was last found usable.
	usableAt     topology.Ticks
	isStayLogged bool
}

// maintain proposes automatic metadata changes: raising the feature level, updating this broker's
// registration, rebuilding lost replicas, purging deleted topics, and removing, adding and
// exchanging voters of the metadata Raft group. A failed change is planned again on the next run.
func (b *Broker) maintain() {
	if b.meta.Status().Condition == raftgroup.Removed {
		return // The broker stops once a peer rejects its heartbeat, which gives the reason.
	}
	if b.meta.needsRebuild() {
		b.stopUnlessNeeded()
		return
	}
	b.meta.maintenance = maintenance{usableAt: b.now()}
	v := b.View()
	if v.Controller() == topology.NoNode {
		return
	}
	b.finishSeals()
	if !b.store.Image().IsRaised() {
		b.raise() // The plans below may need the level.
		return
	}
	own := []topology.Plan{planRestoredLevel, b.planBrokerUpdate, b.planRebuild, b.planReadmission}
	for _, plan := range slices.Concat(own, topology.ControllerPlans) {
		if len(plan(b.store.Image(), v)) == 0 {
			continue
		}
		var commands []metadata.Command
		members := *b.members.Load()
		_, err := b.Change(b.ctx, func(image *metadata.Image) ([]metadata.Command, error) {
			commands = plan(image, b.View())
			return commands, nil
		})
		if err == nil && len(commands) > 0 && commands[0].SetReplicaGroups != nil {
			g := &commands[0].SetReplicaGroups.Groups[0]
			if m := members[g.ID]; m != nil && !slices.Contains(g.AllMembers(), m.self) {
				b.o.Logger.Warn("discarding this broker's corrupt or stale replica of a replica group and "+
					"rebuilding it from the leader", zap.Uint32("group", uint32(g.ID)))
			}
		}
	}
	b.steer()
}

// stopUnlessNeeded stops a broker whose metadata replica is corrupt or stale, so that the operator
// restarts it with an empty disk. While any Raft group needs this disk, the broker keeps running
// for a forced recovery.
func (b *Broker) stopUnlessNeeded() {
	s, v, image := b.meta.Status(), b.View(), b.store.Image()
	own := image.ReplicaGroup(metadata.MetadataGroup)
	// A member that a recovery has suspended is in a higher term than any leader. own is nil if this
	// broker has not received any metadata yet.
	leader := v.Leadership(metadata.MetadataGroup)
	isSpare := leader.IsConfirmed && leader.Term >= s.Term && (own == nil ||
		v.HasQuorumWithout(own, b.o.Node) && !isDiskNeeded(image, v, b.o.Node, &joinResponse{}))
	switch {
	case isSpare:
		b.node.OnFailure(fmt.Errorf("%w: its replica of the metadata is %s; start it with an empty data"+
			" directory, which is rebuilt from the other brokers", ErrRefused, s.Condition))
	case !b.meta.maintenance.isStayLogged && b.now() >= b.meta.maintenance.usableAt+electionTicks:
		b.meta.maintenance.isStayLogged = true
		b.o.Logger.Error("this broker's metadata replica is corrupt or stale, but the other brokers "+
			"need its data; keep its data directory, start the brokers that are down, and run chronos "+
			"cluster recover if that does not help", zap.Stringer("metadata_replica", s.Condition))
	}
}

// planBrokerUpdate updates this broker's registration if its flags have changed.
func (b *Broker) planBrokerUpdate(image *metadata.Image, _ *topology.View) []metadata.Command {
	known, own := image.Broker(b.o.Node), b.registration(b.identity().Incarnation)
	if known == nil || known.Incarnation != own.Incarnation {
		return nil
	}
	own.Token = known.Token
	if reflect.DeepEqual(&own, known) {
		return nil
	}
	return []metadata.Command{{SetBroker: &metadata.SetBroker{Broker: own}}}
}

// planRebuild replaces one lost local member with a new, empty incarnation. The old data may be the
// best remaining copy, so this happens only while an intact leader can commit without it.
func (b *Broker) planRebuild(image *metadata.Image, v *topology.View) []metadata.Command {
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if m == nil || !m.mayBeDropped() ||
			!slices.Contains(g.Members, m.self) && !slices.Contains(g.Joining, m.self) {
			continue
		}
		if awaitsForce(g, m.Status()) {
			continue
		}
		if v.HasQuorumWithout(g, b.o.Node) || isNextToRebuild(g, m.Status()) {
			rebuilt := metadata.Member{Node: b.o.Node, Incarnation: image.NextIncarnation()}
			return topology.PlanReplacement(g, rebuilt)
		}
	}
	return nil
}

// isNextToRebuild reports whether a lost member may be replaced while another voter is corrupt. The
// other voter must stay to complete the quorum (as a tiebreaker, which stores no batches), so only
// one replacement may be in progress. A member that has lost its Raft log knows no voters, and
// IsDispensable has used g.Members instead.
func isNextToRebuild(g *metadata.ReplicaGroup, s raftgroup.Status) bool {
	return s.IsDispensable && (len(s.Voters) == 0 ||
		slices.Equal(s.Voters, slices.Sorted(slices.Values(topology.MemberIDs(g.Members)))))
}

// planReadmission gives a fresh incarnation to a desired member that a Raft group led by this
// broker has removed. That happens if a leaving member is taken back too late. Raft never adds an
// ID again.
func (b *Broker) planReadmission(image *metadata.Image, _ *topology.View) []metadata.Command {
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if m == nil {
			continue
		}
		for _, removed := range membersOf(m.Status().Removed) {
			if slices.Contains(g.Members, removed) {
				return topology.PlanReplacement(g, topology.NewMember(image, g.ID, removed.Node))
			}
		}
	}
	return nil
}
