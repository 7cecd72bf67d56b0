package cluster

import (
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// steering is what steer remembers.
type steering struct {
	// followedAt is when the replica of the metadata was last found usable.
	followedAt   ticks
	isStayLogged bool
}

// steer proposes what nobody asks for. What fails is found again the next time.
func (b *Broker) steer() {
	if b.commands.isLost() {
		b.stopUnlessNeeded()
		return
	}
	b.commands.steering = steering{followedAt: b.now()}
	v := b.View()
	if v.Controller() == NoNode {
		return
	}
	for _, plan := range []func(*metadata.Image, *View) []metadata.Command{
		b.planRecord, b.planRenewals, planPurges,
	} {
		if len(plan(b.store.Image(), v)) == 0 {
			continue
		}
		var commands []metadata.Command
		_, err := b.Change(b.life, func(image *metadata.Image) ([]metadata.Command, error) {
			commands = plan(image, b.View())
			return commands, nil
		})
		if err == nil && len(commands) > 0 && commands[0].SetReplicaGroups != nil {
			b.o.Logger.Warn("this broker drops its copy of a group that is damaged or outdated, and gets a"+
				" new one", zap.Uint32("group", uint32(commands[0].SetReplicaGroups.Groups[0].ID)))
		}
	}
}

// stopUnlessNeeded ends a broker whose replica of the metadata is damaged or outdated, so that it
// is started with an empty disk. While any group needs this disk, the broker stays for a recovery.
func (b *Broker) stopUnlessNeeded() {
	s, v, image := b.commands.Status(), b.View(), b.store.Image()
	own := image.ReplicaGroup(metadata.MetadataGroup)
	// A member that a recovery has suspended is in a higher term than any leader.
	isSpare := own == nil || v.goesOnWithout(own, b.o.Node) && v.Leadership(own.ID).Term >= s.Term &&
		!isNeeded(image, v, b.o.Node, &standing{})
	switch {
	case isSpare || mutant.On(mutant.NeededBrokerExits):
		b.node.OnFailure(fmt.Errorf("%w: its replica of the metadata is %s; start it with an empty data"+
			" directory, which is rebuilt from the other brokers", ErrRefused, s.Condition))
	case !b.commands.steering.isStayLogged && b.now() >= b.commands.steering.followedAt+electionTicks:
		b.commands.steering.isStayLogged = true
		b.o.Logger.Error("this broker cannot follow the metadata, and the other brokers cannot do"+
			" without its data; keep its data directory, start the brokers that are down, and run chronos"+
			" cluster recover if that does not help", zap.Stringer("metadata_replica", s.Condition))
	}
}

// planRecord brings what the metadata says of this broker up to its flags.
func (b *Broker) planRecord(image *metadata.Image, _ *View) []metadata.Command {
	known, own := image.Broker(b.o.Node), b.record(b.identity().Life)
	if known == nil || known.Life != own.Life {
		return nil
	}
	if own.Token = known.Token; own == *known {
		return nil
	}
	return []metadata.Command{{SetBroker: &metadata.SetBroker{Broker: own}}}
}

// planRenewals gives a member that is lost a new life, which begins empty. What it has may be the
// best that is left: so only while an intact leader can commit without it.
func (b *Broker) planRenewals(image *metadata.Image, v *View) []metadata.Command {
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if m == nil || !m.isLost() || !slices.Contains(g.Members, m.self) {
			continue
		}
		if awaitsForce(g, m.Status()) {
			continue
		}
		if v.goesOnWithout(g, b.o.Node) || isNextToRenew(g, m.Status()) ||
			mutant.On(mutant.RenewedAlone) {
			renewed := withMember(g, metadata.Member{Node: b.o.Node, Life: image.NextLife()})
			set := &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{renewed}}
			return []metadata.Command{{SetReplicaGroups: set}}
		}
	}
	return nil
}

// isNextToRenew reports whether a lost member may be replaced while another voter is damaged.
// The other one has to stay as a tiebreaker, so only one replacement may be under way.
func isNextToRenew(g *metadata.ReplicaGroup, s group.Status) bool {
	return s.IsDispensable &&
		slices.Equal(s.Voters, slices.Sorted(slices.Values(memberIDs(g.Members))))
}

// purgesMax bounds the topics that one proposal forgets.
const purgesMax = 1000

// planPurges forgets deleted topics once every broker has removed their files. Until then the
// metadata names them: nothing is ever removed because it is not named.
func planPurges(image *metadata.Image, v *View) (commands []metadata.Command) {
	if v.Controller() != v.Self || len(v.Brokers) != len(image.Brokers()) {
		return nil
	}
	for _, s := range v.Brokers {
		if s.Version < v.Image.Version() || !s.IsTidy {
			return nil
		}
	}
	for _, t := range v.Image.Deleted() {
		if image.IsDeleted(t.ID) && len(commands) < purgesMax {
			commands = append(commands, metadata.Command{PurgedTopic: &metadata.PurgedTopic{ID: t.ID}})
		}
	}
	return commands
}
