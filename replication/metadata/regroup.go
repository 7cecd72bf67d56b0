package metadata

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// A regroup splits or merges Raft groups that are on the same brokers. Seal stops their writes, and
// either Regroup replaces them with new Raft groups that adopt their logs, or Unseal lets them
// continue. ../cluster/DESIGN.md has the rules.

// Seal starts a regroup. It is both the command and its immutable record in the image.
type Seal struct {
	// Attempt distinguishes this seal from earlier ones of the same Raft groups. Apply sets it.
	Attempt Version          `json:"attempt,omitempty"`
	Sources []ReplicaGroupID `json:"sources"`
	// Parts each become a Raft group, unless all their partitions are deleted meanwhile. All other
	// partitions form one more Raft group, the rest, which takes its settings from Sources[0].
	Parts []Part `json:"parts,omitempty"`
}

// Part describes a Raft group that a regroup splits off.
type Part struct {
	Partitions        []PartitionNumber `json:"partitions"`
	IsTemporary       bool              `json:"temporary,omitempty"`
	ReplicationFactor int               `json:"replication_factor,omitempty"`
}

// Unseal abandons the regroup in which a Raft group takes part.
type Unseal struct {
	Group ReplicaGroupID `json:"group"`
}

// Regroup finishes a regroup. It has one entry for each source of the seal, in the same order.
type Regroup struct {
	Last []LastEntry `json:"last"`
}

// LastEntry identifies the Raft entry on which all members of a sealed Raft group have agreed.
type LastEntry struct {
	Group ReplicaGroupID `json:"group"`
	Term  int32          `json:"term"`
	Index int64          `json:"index"`
}

// Source is a former Raft group, whose partitions a regroup has divided among new ones.
type Source struct {
	LastEntry
	Members []Member `json:"members"`
}

// Origin lists the sources of a Raft group. It is empty unless a regroup has created the group.
type Origin []Source

// Successors returns the first voters of the Raft group. They adopt the logs on their brokers.
func (o Origin) Successors() []Member {
	if len(o) == 0 {
		return nil
	}
	return o[0].Members
}

// Term returns the term in which the Raft group starts: the highest term of any source.
func (o Origin) Term() (term int32) {
	for _, s := range o {
		term = max(term, s.Term)
	}
	return term
}

// DeleteReplicaGroups deletes Raft groups that have no partitions.
type DeleteReplicaGroups struct {
	IDs []ReplicaGroupID `json:"ids"`
}

// Seals returns the regroups in progress, oldest first.
func (m *Image) Seals() []*Seal { return m.seals }

// SealOf returns the regroup in which a Raft group takes part, or nil.
func (m *Image) SealOf(id ReplicaGroupID) *Seal {
	for _, s := range m.seals {
		if slices.Contains(s.Sources, id) {
			return s
		}
	}
	return nil
}

// IsSealed reports whether a Raft group takes part in a regroup, and so accepts no writes.
func (m *Image) IsSealed(id ReplicaGroupID) bool { return m.SealOf(id) != nil }

// unseal ends the regroup in which a Raft group takes part, if any. m must not be shared yet.
func (m *Image) unseal(id ReplicaGroupID) {
	if s := m.SealOf(id); s != nil {
		m.seals = slices.DeleteFunc(slices.Clone(m.seals), func(one *Seal) bool { return one == s })
	}
}

// supersede prepares g to replace the Raft group with its ID, which need not exist. The members'
// reports are about the group as it was sealed, so any change ends the seal. m must not be shared
// yet.
func (m *Image) supersede(g *ReplicaGroup) {
	g.Partitions, g.Origin = 0, nil
	if old := m.replicaGroups[g.ID]; old != nil {
		g.Partitions, g.Origin = old.Partitions, old.Origin
	}
	m.unseal(g.ID)
}

func applySeal(m *Image, c Seal) (*Image, Result, error) {
	err := m.checkSources(c.Sources)
	if err == nil {
		err = m.checkParts(&c)
	}
	if err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	c.Attempt = m.version
	next.seals = append(slices.Clip(m.seals), &c)
	return next, Result{}, nil
}

// checkSources returns an error unless the Raft groups can be sealed together.
func (m *Image) checkSources(ids []ReplicaGroupID) error {
	if len(ids) == 0 {
		return errors.New("a regroup needs at least one replica group")
	}
	if err := m.checkGroups(ids); err != nil {
		return err
	}
	brokersOf := func(id ReplicaGroupID) []int32 {
		return slices.Sorted(slices.Values(m.replicaGroups[id].Nodes()))
	}
	for i, id := range ids {
		switch g := m.replicaGroups[id]; {
		case m.IsSealed(id) || slices.Contains(ids[:i], id):
			return fmt.Errorf("group %d is already being regrouped", id)
		case len(g.Joining)+len(g.Leaving) > 0:
			return fmt.Errorf("the members of group %d are changing", id)
		case !slices.Equal(brokersOf(id), brokersOf(ids[0])):
			return fmt.Errorf("groups %d and %d are on different brokers", ids[0], id)
		}
	}
	return nil
}

// checkParts returns an error unless the parts are disjoint sets of the sources' partitions.
func (m *Image) checkParts(s *Seal) error {
	isFree := map[PartitionNumber]bool{}
	for t := range m.EachTopic() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; slices.Contains(s.Sources, p.Group) {
				isFree[p.Number] = true
			}
		}
	}
	for _, part := range s.Parts {
		if len(part.Partitions) == 0 {
			return errors.New("a part of a regroup has no partitions")
		}
		for _, number := range part.Partitions {
			if !isFree[number] {
				return fmt.Errorf("partition number %d is listed twice, or is not in the groups %v", number,
					s.Sources)
			}
			isFree[number] = false
		}
	}
	return nil
}

func applyUnseal(m *Image, c Unseal) (*Image, Result, error) {
	next := m.clone()
	next.unseal(c.Group)
	return next, Result{}, nil
}

func applyRegroup(m *Image, c Regroup) (*Image, Result, error) {
	var s *Seal
	if len(c.Last) > 0 {
		s = m.SealOf(c.Last[0].Group)
	}
	isOf := func(e LastEntry, id ReplicaGroupID) bool { return e.Group == id }
	if s == nil || !slices.EqualFunc(c.Last, s.Sources, isOf) {
		return m, Result{}, errors.New("the replica groups of a regroup are not sealed together")
	}
	next, first := m.clone(), m.replicaGroups[s.Sources[0]]
	next.unseal(first.ID)
	next.replicaGroups = maps.Clone(m.replicaGroups)
	var origin Origin
	for _, last := range c.Last {
		origin = append(origin, Source{last, m.replicaGroups[last.Group].Members})
		delete(next.replicaGroups, last.Group)
	}
	rest := next.addSuccessorGroup(origin, Part{nil, first.IsTemporary, first.ReplicationFactor})
	for _, id := range s.Sources {
		next.redirectMoves(id, rest.ID)
	}
	next.divide(s, origin, rest)
	return next, Result{}, nil
}

// addSuccessorGroup adds a Raft group without partitions. m and its map of Raft groups must not be
// shared yet.
func (m *Image) addSuccessorGroup(origin Origin, part Part) *ReplicaGroup {
	g := &ReplicaGroup{
		ID: m.nextReplicaGroup, Members: origin.Successors(), InitialMembers: origin.Successors(),
		AdoptTerm: origin.Term(), Origin: origin,
		IsTemporary: part.IsTemporary, ReplicationFactor: part.ReplicationFactor,
	}
	m.replicaGroups[g.ID] = g
	m.nextReplicaGroup++
	return g
}

// divide moves the partitions of a seal's sources to rest and to a new Raft group for each part.
func (m *Image) divide(s *Seal, origin Origin, rest *ReplicaGroup) {
	partOf, groups := map[PartitionNumber]int{}, make([]*ReplicaGroup, len(s.Parts))
	for i, part := range s.Parts {
		for _, number := range part.Partitions {
			partOf[number] = i
		}
	}
	isSource := func(p PartitionMeta) bool { return slices.Contains(s.Sources, p.Group) }
	for _, old := range m.Topics() { // The order makes the new IDs deterministic.
		if !slices.ContainsFunc(old.Partitions, isSource) {
			continue
		}
		t := *old
		t.Partitions = slices.Clone(old.Partitions)
		for i, p := range t.Partitions {
			if !isSource(p) {
				continue
			}
			g := rest
			if k, ok := partOf[p.Number]; ok {
				if groups[k] == nil {
					groups[k] = m.addSuccessorGroup(origin, s.Parts[k])
				}
				g = groups[k]
			}
			t.Partitions[i].Group = g.ID
			g.Partitions++
		}
		m.put(&t)
	}
}

func applyDeleteReplicaGroups(m *Image, c DeleteReplicaGroups) (*Image, Result, error) {
	if err := m.checkGroups(c.IDs); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.replicaGroups = maps.Clone(m.replicaGroups)
	for _, id := range c.IDs {
		if n := m.replicaGroups[id].Partitions; n > 0 {
			return m, Result{}, fmt.Errorf("cannot delete group %d, which has %d partitions", id, n)
		}
		next.unseal(id)
		delete(next.replicaGroups, id)
	}
	return next, Result{}, nil
}
