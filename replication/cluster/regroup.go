package cluster

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/scrub"
)

// This file has a broker's part in a regroup, which splits or merges Raft groups. The former groups
// are its sources. The first members of the new groups are the successor members: each takes over
// the partitions on its disk where they are. topology/seal.go has the controller's decisions.

// addSealState replaces the term and leader of a sealed member with its report. The member's
// elections go on, and clients must not see a higher term than the new Raft groups start with.
func (b *Broker) addSealState(state *topology.MemberState, s *raftgroup.Status) {
	if s.Seal.Attempt == 0 {
		return
	}
	state.Term, state.Leader = 0, topology.NoNode
	m := b.Member(state.Group)
	if s.Seal.Last.Index > 0 && m != nil && (!m.hasFailed.Load() || len(m.offlinePartitions()) == 0) {
		state.Sealed = &topology.SealReport{
			Attempt: metadata.Version(s.Seal.Attempt), Term: int32(s.Seal.Last.Term),
			Index: int64(s.Seal.Last.Index), IsLeader: s.Seal.IsLeader,
		}
	}
}

// finishSeals ends the seals whose members have agreed or have run out of time. An error is retried
// with the next view.
func (b *Broker) finishSeals() {
	if len(b.View().EndSeals(b.store.Image())) == 0 {
		return
	}
	var before *metadata.Image
	after, err := b.Change(b.ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		before = image
		return b.View().EndSeals(image), nil
	})
	if err != nil {
		return
	}
	for _, s := range before.Seals() {
		switch id := s.Sources[0]; {
		case after.ReplicaGroup(id) == nil:
			b.o.Logger.Info("split or merged replica groups", zap.Any("groups", s.Sources))
		case !after.IsSealed(id):
			b.o.Logger.Warn("gave up splitting or merging replica groups, because not all their members "+
				"responded in time; the groups accept writes again", zap.Any("groups", s.Sources))
		}
	}
}

// IsSuccessor reports whether the member has taken over the partitions of a regroup. Their
// directories keep the names that they had in the former Raft groups.
func (m *Member) IsSuccessor() bool { return len(m.origin) > 0 }

// Succeeds reports whether the member takes over the open partitions of old.
func (m *Member) Succeeds(old *Member) bool {
	return slices.ContainsFunc(m.origin, func(s metadata.Source) bool {
		return s.Group == old.id && slices.Contains(s.Members, old.self)
	})
}

// claimPartitions makes the partitions that a successor has taken over use its Raft group, which
// must be open. Until then they report their failures to a closed member, so it repeats those
// reports.
func (m *Member) claimPartitions() {
	for _, id := range m.Partitions() {
		p := m.partition(id)
		p.SetGroup(m)
		if p.Offline() != nil {
			m.Report(p.Offline())
		}
	}
}

// keepSourceRaftLog remembers the Raft log of a member that has been closed, so that its successors
// need not read it from the disk.
func (b *Broker) keepSourceRaftLog(m *Member) {
	m.owner.Lock() // A request of a forced recovery may be using the group.
	defer m.owner.Unlock()
	if g := m.Group(); g != nil {
		b.reconciling.sourceRaftLogs[m.id] = g.SourceRaftLog()
	}
}

// addInheritance completes the options of a member for regroups.
func (b *Broker) addInheritance(o *raftgroup.Options, m *Member, image *metadata.Image) {
	o.Seal = topology.AttemptIn(image, m.id)
	if !m.IsSuccessor() {
		return
	}
	o.InitialVoters, o.AdoptsAt = topology.MemberIDs(m.origin.Successors()), 0
	o.Inherits = &raftgroup.Inheritance{
		Term:    raftgroup.Term(m.origin.Term()),
		Sources: func() ([]raftgroup.Source, error) { return b.localSources(m.origin) },
	}
}

// localSources returns this broker's member of each source.
func (b *Broker) localSources(origin metadata.Origin) (sources []raftgroup.Source, err error) {
	sourceRaftLogs := b.reconciling.sourceRaftLogs
	for _, s := range origin {
		own, _ := (&metadata.ReplicaGroup{Members: s.Members}).MemberOn(b.o.Node)
		if sourceRaftLogs[s.Group] == nil {
			sourceRaftLogs[s.Group], err = b.readSourceRaftLog(s.Group, own)
			if err != nil {
				return nil, err
			}
		}
		sources = append(sources, raftgroup.Source{
			Member: topology.MemberID(own), RaftLog: sourceRaftLogs[s.Group],
			Last: raftgroup.EntryID{Term: raftgroup.Term(s.Term), Index: raftgroup.Index(s.Index)},
		})
	}
	return sources, nil
}

func (b *Broker) readSourceRaftLog(
	id metadata.ReplicaGroupID, own metadata.Member,
) (*raftgroup.SourceRaftLog, error) {
	name := raftLogDir(id, own.Incarnation)
	if own.Incarnation == b.identity().Incarnation {
		name = raftLogDir(id, 0)
	}
	dir := b.disk.FS.PathJoin(b.disk.Dir, name)
	failures := b.failuresIn(replicaLog{Stored: log.StoredIn(b.disk.FS, dir)})
	if slices.ContainsFunc(failures, scrub.ReadFailure.IsPermanent) {
		return &raftgroup.SourceRaftLog{}, nil
	}
	return raftgroup.ReadSourceRaftLog(dir, raftLogOptions(b.node, name))
}

func raftLogOptions(n *partition.Node, name string) log.Options {
	return log.Options{
		FS: n.FS, Clock: n.Clock, Logger: n.Logger, Journal: n.Journal, Buffers: n.Buffers, Name: name,
		Inventory: n.Inventory,
	}
}

// awaitsSuccessor reports whether a successor that is not open yet needs the Raft log of a former
// group.
func (b *Broker) awaitsSuccessor(id metadata.ReplicaGroupID) bool {
	isSource := func(s metadata.Source) bool { return s.Group == id }
	for _, m := range *b.members.Load() {
		if m.Group() == nil && slices.ContainsFunc(m.origin, isSource) {
			return true
		}
	}
	return false
}

// dropSourceRaftLogs frees the memory of the Raft logs that no successor needs.
func (b *Broker) dropSourceRaftLogs() {
	for id := range b.reconciling.sourceRaftLogs {
		if !b.awaitsSuccessor(id) {
			delete(b.reconciling.sourceRaftLogs, id)
		}
	}
}
