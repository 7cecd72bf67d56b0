package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file has the part that each surviving broker plays in a forced recovery, which restarts Raft
// groups that have lost their quorum. A survivor reports its logs, suspends its members so that
// those logs stop changing, and then forces the members: each installs a Raft snapshot in which the
// best replica, the source, is the only voter. A decision is the confirmed recovery plan.

var (
	inventoryMethod = Method[struct{}, *topology.Inventory]{
		Name: "recovery inventory", Errors: []WireError{
			{Name: "refused", Err: topology.ErrRecoveryRefused},
		},
	}
	tailsMethod     = Method[metadata.ReplicaGroupID, tailsResponse]{Name: "recovery holdings"}
	shortfallMethod = Method[shortfallRequest, map[int32]raftgroup.Shortfall]{
		Name: "recovery shortfall",
	}
	suspendMethod = Method[suspendRequest, struct{}]{Name: "recovery suspend"}
	forceMethod   = Method[topology.Decision, struct{}]{Name: "recovery force"}
)

// tailsResponse describes a survivor's logs in one Raft group. Names is set even if the survivor is
// not a member.
type tailsResponse struct {
	Tails map[raftgroup.PartitionID]raftgroup.PartitionTails `json:"Holdings"`
	Names map[raftgroup.PartitionID]topology.PartitionName   `json:"Names"`
}

// shortfallRequest asks a survivor which records of each other broker it lacks.
type shortfallRequest struct {
	Group metadata.ReplicaGroupID                                      `json:"Group"`
	Tails map[int32]map[raftgroup.PartitionID]raftgroup.PartitionTails `json:"Holdings"`
}

// suspendRequest asks a survivor to suspend its members of Groups for a recovery in Term.
type suspendRequest struct {
	Term   int32                     `json:"Term"`
	Groups []metadata.ReplicaGroupID `json:"Groups"`
}

// serveRecovery registers the RPCs of a forced recovery.
func (b *Broker) serveRecovery() {
	inventoryMethod.Serve(b, func(context.Context, *struct{}) (*topology.Inventory, error) {
		return b.inventory()
	})
	tailsMethod.Serve(b, func(_ context.Context, id *metadata.ReplicaGroupID) (tailsResponse, error) {
		return b.tails(*id), nil
	})
	shortfallMethod.Serve(b,
		func(_ context.Context, c *shortfallRequest) (map[int32]raftgroup.Shortfall, error) {
			all := map[int32]raftgroup.Shortfall{}
			return all, b.withGroup(c.Group, func(g *raftgroup.Group) error {
				for node, other := range c.Tails {
					all[node] = g.Shortfall(other)
				}
				return nil
			})
		})
	suspendMethod.Serve(b, func(ctx context.Context, s *suspendRequest) (struct{}, error) {
		defer b.forgetDirectories()
		return struct{}{}, b.writeToGroups(ctx, s.Term, s.Groups, func(g *raftgroup.Group) error {
			return g.Suspend(raftgroup.Term(s.Term))
		})
	})
	forceMethod.Serve(b, func(ctx context.Context, d *topology.Decision) (struct{}, error) {
		return struct{}{}, b.forceMetadata(ctx, d)
	})
}

// withGroup calls fn with exclusive access to the local member of a Raft group, if it is open.
func (b *Broker) withGroup(id metadata.ReplicaGroupID, fn func(g *raftgroup.Group) error) error {
	r := b.runnerOf(id)
	if r == nil || r.Group() == nil {
		return nil
	}
	r.owner.Lock()
	defer r.owner.Unlock()
	return fn(r.Group())
}

// writeToGroups retries a recovery step on each of the given Raft groups until its write is
// durable.
func (b *Broker) writeToGroups(
	ctx context.Context, term int32, ids []metadata.ReplicaGroupID,
	step func(g *raftgroup.Group) error,
) (err error) {
	// A recovery adds TermGap to the highest term of any survivor. An invalid request must not be able
	// to exhaust the leader epochs.
	if term < 2 || raftgroup.Term(term) > b.highestTerm()+recoveryJumpMax {
		return fmt.Errorf("invalid recovery term %d", term)
	}
	waitErr := b.until(ctx, b.now()+ticksIn(callTimeout), func() bool {
		ids = slices.DeleteFunc(ids, func(id metadata.ReplicaGroupID) bool {
			stepErr := b.withGroup(id, step)
			if stepErr != nil && !errors.Is(stepErr, raftgroup.ErrBusy) {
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
const recoveryJumpMax = 256 * topology.TermGap

// highestTerm returns the highest term in the last heartbeat of any broker, including lost ones.
func (b *Broker) highestTerm() (term raftgroup.Term) {
	for _, s := range b.View().Brokers {
		for _, m := range s.Members {
			term = max(term, m.Term)
		}
	}
	return term
}

func (b *Broker) inventory() (*topology.Inventory, error) {
	inv := &topology.Inventory{
		Self: b.member(), HighestTerm: b.highestTerm(),
		Groups: map[metadata.ReplicaGroupID]*raftgroup.Summary{},
	}
	for _, s := range b.View().Brokers {
		if s.IsAlive {
			inv.Reachable = append(inv.Reachable, s.Node)
		}
	}
	for id, m := range *b.members.Load() {
		if m.Group() == nil { // The plan would treat this member's replicas as lost.
			return nil, topology.RefuseRecovery("broker %d cannot open replica group %d; see its log", b.o.Node, id)
		}
	}
	b.eachRunner(func(id metadata.ReplicaGroupID, r *runner) {
		r.owner.Lock()
		defer r.owner.Unlock()
		inv.Groups[id] = new(r.Group().Summary())
		inv.HighestTerm = max(inv.HighestTerm, inv.Groups[id].Term)
	})
	return inv, b.withGroup(metadata.MetadataGroup, func(g *raftgroup.Group) error {
		image, err := b.store.Preview(g.Tails()[metadataLogID].Newest[progress.PartitionLog].End)
		if err != nil {
			return err
		}
		inv.Image = topology.ImageSummary{
			Level: image.Level(), RecoveryIncarnation: image.RecoveryIncarnation(),
			Groups: image.ReplicaGroups(),
		}
		for _, known := range image.Brokers() {
			inv.Image.Brokers = append(inv.Image.Brokers, known.Member())
		}
		return nil
	})
}

func (b *Broker) tails(id metadata.ReplicaGroupID) tailsResponse {
	resp := tailsResponse{Names: map[raftgroup.PartitionID]topology.PartitionName{}}
	_ = b.withGroup(id, func(g *raftgroup.Group) error {
		resp.Tails = g.Tails()
		return nil
	})
	if m := b.Member(id); m != nil && resp.Tails != nil {
		for _, p := range m.unopened() { // A lost Raft log has no position for them.
			tails := resp.Tails[p]
			tails.IsOffline = true
			resp.Tails[p] = tails
		}
	}
	for t := range b.store.Image().EachTopic() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Group == id {
				resp.Names[raftgroup.PartitionID(p.Number)] = topology.PartitionName{
					Topic: t.Name, Index: int32(i),
				}
			}
		}
	}
	return resp
}

// forceMetadata forces the local member of the metadata Raft group. The new leader appends the
// decision to its metadata log, so one write restarts the Raft group and commits the decision. A
// follower keeps the commands that it has applied.
func (b *Broker) forceMetadata(ctx context.Context, d *topology.Decision) error {
	own := d.Groups[metadata.MetadataGroup]
	if own == nil || own.Source.Node < 0 || own.Source.Incarnation == 0 {
		return errors.New("the recovery names no source for the metadata")
	}
	f := raftgroup.ForceOptions{Term: raftgroup.Term(d.Term), Leader: topology.MemberID(own.Source)}
	f.Amend = func(positions map[raftgroup.PartitionID]raftgroup.Position) error {
		if b.meta.Status().Condition < raftgroup.Corrupt {
			return errors.New("the replica of the metadata is not suspended")
		}
		if own.Source != b.member() {
			positions[metadataLogID] = raftgroup.Position{Ends: b.meta.SnapshotEnds()}
			return nil
		}
		err := b.appendDecision(d, positions[metadataLogID].Ends)
		positions[metadataLogID] = b.meta.Position()
		return err
	}
	return b.writeToGroups(ctx, d.Term, []metadata.ReplicaGroupID{metadata.MetadataGroup},
		func(g *raftgroup.Group) error { return g.Force(f) })
}

// appendDecision appends the recovery's proposal after the commands that Raft entries cover. The
// proposal takes effect only when the forced snapshot is durable. Until then, a retry truncates it.
func (b *Broker) appendDecision(d *topology.Decision, after raftgroup.Ends) error {
	image, err := b.store.Preview(after[progress.PartitionLog])
	if err != nil {
		return err
	}
	p := &metadata.Proposal{ID: rand.Text(), After: image.Version()}
	p.Commands, err = d.Commands(image)
	if err != nil {
		return err
	}
	if err := topology.ValidProposal(image, p); err != nil {
		return err
	}
	if err := b.meta.Truncate(after); err != nil {
		return err
	}
	_, err = b.store.Append(p, batch.LeaderEpoch(d.Term))
	return err
}

// finishRecovery forces the local members of the data Raft groups that a committed recovery has
// restarted. The reconciler calls it after each image, and again every second.
func (b *Broker) finishRecovery(image *metadata.Image) {
	for _, g := range image.ReplicaGroups() {
		m := b.Member(g.ID)
		if !g.IsForced || m == nil || m.Status().Term >= raftgroup.Term(g.AdoptTerm) {
			continue
		}
		f := raftgroup.ForceOptions{
			Term: raftgroup.Term(g.AdoptTerm), Leader: topology.MemberID(g.InitialMembers[0]),
			Unopened: m.unopened(),
		}
		err := b.withGroup(g.ID, func(g *raftgroup.Group) error { return g.Force(f) })
		if err != nil && !errors.Is(err, raftgroup.ErrBusy) && !partition.IsTransient(err) {
			b.node.OnFailure(fmt.Errorf("recover replica group %d: %w", g.ID, err))
		}
	}
}

// awaitsForce reports whether a member is suspended for a recovery that the metadata has committed.
func awaitsForce(g *metadata.ReplicaGroup, s raftgroup.Status) bool {
	return g.IsForced && s.Term == raftgroup.Term(g.AdoptTerm-1)
}

// supersedes reports whether earlier may be removed in favor of later: either later is a newer
// incarnation on the same broker, or a recovery has removed earlier.
func (b *Broker) supersedes(later, earlier raftgroup.MemberID) bool {
	return replaces(later, earlier) || b.store.Image().IsRemoved(topology.MemberOf(earlier))
}
