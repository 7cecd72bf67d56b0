package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file has the part that each surviving broker plays in a forced recovery.

var (
	inventoryVerb = Verb[struct{}, *inventory]{
		Name: "recovery inventory", Errors: []WireError{
			{Name: "refused", Err: ErrRecoveryRefused},
		},
	}
	holdingsVerb  = Verb[metadata.ReplicaGroupID, holdings]{Name: "recovery holdings"}
	shortfallVerb = Verb[comparison, map[int32]group.Shortfall]{Name: "recovery shortfall"}
	suspendVerb   = Verb[suspension, struct{}]{Name: "recovery suspend"}
	forceVerb     = Verb[decision, struct{}]{Name: "recovery force"}
)

// inventory is a survivor's first report.
type inventory struct {
	Self  metadata.Member `json:"Self"`
	Hears []int32         `json:"Hears"`
	// HighestTerm includes the terms that other brokers have reported.
	HighestTerm group.Term `json:"HighestTerm"`
	// Image is the metadata with all changes in this broker's log, committed or not.
	Image  outline                                   `json:"Image"`
	Groups map[metadata.ReplicaGroupID]*group.Survey `json:"Groups"`
}

// outline is the part of an image that a plan needs.
type outline struct {
	Level        int                      `json:"Level"`
	RecoveryLife metadata.Life            `json:"RecoveryLife"`
	Brokers      []metadata.Member        `json:"Brokers"`
	Groups       []*metadata.ReplicaGroup `json:"Groups"`
}

// holdings is what a survivor has of one group. It knows the names also if it is no member.
type holdings struct {
	Holdings map[group.PartitionID]group.Holding `json:"Holdings"`
	Names    map[group.PartitionID]partitionName `json:"Names"`
}

type partitionName struct {
	Topic string `json:"Topic"`
	Index int32  `json:"Index"`
}

// comparison asks what a survivor lacks of the holdings of each broker.
type comparison struct {
	Group    metadata.ReplicaGroupID                       `json:"Group"`
	Holdings map[int32]map[group.PartitionID]group.Holding `json:"Holdings"`
}

// suspension asks a survivor to suspend its members of some groups for a recovery to a term.
type suspension struct {
	Term   int32                     `json:"Term"`
	Groups []metadata.ReplicaGroupID `json:"Groups"`
}

// serveRecovery registers the RPCs of a forced recovery.
func (b *Broker) serveRecovery() {
	inventoryVerb.Serve(b, func(context.Context, *struct{}) (*inventory, error) {
		return b.inventory()
	})
	holdingsVerb.Serve(b, func(_ context.Context, id *metadata.ReplicaGroupID) (holdings, error) {
		return b.holdings(*id), nil
	})
	shortfallVerb.Serve(b, func(_ context.Context, c *comparison) (map[int32]group.Shortfall, error) {
		all := map[int32]group.Shortfall{}
		return all, b.withGroup(c.Group, func(g *group.Group) error {
			for node, other := range c.Holdings {
				all[node] = g.Shortfall(other)
			}
			return nil
		})
	})
	suspendVerb.Serve(b, func(ctx context.Context, s *suspension) (struct{}, error) {
		return struct{}{}, b.writeToGroups(ctx, s.Term, s.Groups, func(g *group.Group) error {
			return g.Suspend(group.Term(s.Term))
		})
	})
	forceVerb.Serve(b, func(ctx context.Context, d *decision) (struct{}, error) {
		return struct{}{}, b.forceMetadata(ctx, d)
	})
}

// withGroup calls fn as the owner of this broker's member of a group, if that is open.
func (b *Broker) withGroup(id metadata.ReplicaGroupID, fn func(g *group.Group) error) error {
	r := b.runnerOf(id)
	if r == nil || r.Group() == nil {
		return nil
	}
	r.owner.Lock()
	defer r.owner.Unlock()
	return fn(r.Group())
}

// writeToGroups repeats a step of a recovery to a term, until it is durable in all of some groups.
func (b *Broker) writeToGroups(
	ctx context.Context, term int32, ids []metadata.ReplicaGroupID, step func(g *group.Group) error,
) (err error) {
	// A recovery adds termsApart to the highest term of any survivor. A wrong message must not use up
	// the leader epochs.
	if term < 2 || group.Term(term) > b.highestTerm()+recoveryJumpMax {
		return fmt.Errorf("a recovery cannot go to term %d", term)
	}
	waitErr := b.until(ctx, b.now()+ticksIn(callPatience), func() bool {
		ids = slices.DeleteFunc(ids, func(id metadata.ReplicaGroupID) bool {
			stepErr := b.withGroup(id, step)
			if stepErr != nil && !errors.Is(stepErr, group.ErrBusy) {
				err = fmt.Errorf("replica group %d: %w", id, stepErr)
			}
			return stepErr == nil
		})
		return len(ids) == 0 || err != nil
	})
	if waitErr != nil {
		return fmt.Errorf("wait for the disk of replica groups %v: %w", ids, waitErr)
	}
	return err
}

// recoveryJumpMax is how far the term of a recovery may be above all terms that a broker knows.
const recoveryJumpMax = 256 * termsApart

// highestTerm returns the highest term in the heartbeats of any broker, also of a lost one.
func (b *Broker) highestTerm() (term group.Term) {
	for _, s := range b.View().Brokers {
		for _, m := range s.Members {
			term = max(term, m.Term)
		}
	}
	return term
}

func (b *Broker) inventory() (*inventory, error) {
	inv := &inventory{
		Self: b.member(), HighestTerm: b.highestTerm(),
		Groups: map[metadata.ReplicaGroupID]*group.Survey{},
	}
	for _, s := range b.View().Brokers {
		if s.IsHeard {
			inv.Hears = append(inv.Hears, s.Node)
		}
	}
	for id, m := range *b.members.Load() {
		if m.Group() == nil { // The plan would take its replicas for lost.
			return nil, refusef("broker %d cannot open replica group %d; see its log", b.o.Node, id)
		}
	}
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		r.owner.Lock()
		defer r.owner.Unlock()
		inv.Groups[id] = new(r.Group().Survey())
		inv.HighestTerm = max(inv.HighestTerm, inv.Groups[id].Term)
	})
	return inv, b.withGroup(metadata.MetadataGroup, func(g *group.Group) error {
		image, err := b.store.Preview(g.Holdings()[commandsID].Newest[progress.Visible].End)
		if err != nil {
			return err
		}
		inv.Image = outline{
			Level: image.Level(), RecoveryLife: image.RecoveryLife(), Groups: image.ReplicaGroups(),
		}
		for _, known := range image.Brokers() {
			inv.Image.Brokers = append(inv.Image.Brokers, known.Member())
		}
		return nil
	})
}

func (b *Broker) holdings(id metadata.ReplicaGroupID) holdings {
	h := holdings{Names: map[group.PartitionID]partitionName{}}
	_ = b.withGroup(id, func(g *group.Group) error {
		h.Holdings = g.Holdings()
		return nil
	})
	for t := range b.store.Image().EachTopic() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Group == id {
				h.Names[group.PartitionID(p.Number)] = partitionName{t.Name, int32(i)}
			}
		}
	}
	return h
}

// forceMetadata forces this broker's member of the metadata's group. The new leader appends the
// decision to its command log, so one write restarts the group and commits the decision. A follower
// keeps the commands that it has applied.
func (b *Broker) forceMetadata(ctx context.Context, d *decision) error {
	own := d.Groups[metadata.MetadataGroup]
	if own == nil || own.Source.Node < 0 || own.Source.Life == 0 {
		return errors.New("the recovery names no source for the metadata")
	}
	f := group.Forcing{Term: group.Term(d.Term), Leader: memberID(own.Source)}
	f.Amend = func(positions map[group.PartitionID]group.Position) error {
		if b.commands.Status().Condition < group.Damaged {
			return errors.New("the replica of the metadata is not suspended")
		}
		if own.Source != b.member() {
			positions[commandsID] = group.Position{Ends: b.commands.Proven()}
			return nil
		}
		err := b.appendDecision(d, positions[commandsID].Ends)
		positions[commandsID] = b.commands.Position()
		return err
	}
	return b.writeToGroups(ctx, d.Term, []metadata.ReplicaGroupID{metadata.MetadataGroup},
		func(g *group.Group) error { return g.Force(f) })
}

// appendDecision appends the proposal of a recovery after the commands that marks name. Until the
// forced state is durable, no mark names the proposal, and the next attempt cuts it off.
func (b *Broker) appendDecision(d *decision, after group.Ends) error {
	image, err := b.store.Preview(after[progress.Visible])
	if err != nil {
		return err
	}
	p := &metadata.Proposal{ID: rand.Text(), After: image.Version()}
	if p.Commands, err = d.commands(image); err != nil {
		return err
	}
	if err := validProposal(image, p); err != nil {
		return err
	}
	if err := b.commands.Cut(after); err != nil {
		return err
	}
	_, err = b.store.Append(p, batch.LeaderEpoch(d.Term))
	return err
}

// finishRecovery forces this broker's members of the data groups that a committed recovery has
// restarted. The reconciler calls it after it has followed an image, and again every second.
func (b *Broker) finishRecovery(image *metadata.Image) {
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if !g.IsForced || m == nil || m.Status().Term >= group.Term(g.AdoptsAt) {
			continue
		}
		f := group.Forcing{Term: group.Term(g.AdoptsAt), Leader: memberID(g.First[0])}
		err := b.withGroup(g.ID, func(g *group.Group) error { return g.Force(f) })
		if err != nil && !errors.Is(err, group.ErrBusy) && !partition.IsTransient(err) {
			b.node.OnFailure(fmt.Errorf("recover replica group %d: %w", g.ID, err))
		}
	}
}

// awaitsForce reports whether a member is suspended for a recovery that the metadata has committed.
func awaitsForce(g *metadata.ReplicaGroup, s group.Status) bool {
	return g.IsForced && s.Term == group.Term(g.AdoptsAt-1)
}

// supersedes says whether a member may lose its place once another one is wanted: if the other is a
// later life of the same broker, or if a recovery has removed it.
func (b *Broker) supersedes(later, earlier group.MemberID) bool {
	return succeeds(later, earlier) || b.store.Image().IsRemoved(memberOf(earlier))
}
