package metadata

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func afterProposal(t *testing.T, m *Image, commands ...Command) *Image {
	t.Helper()
	m, _, err := Apply(m, Command{Proposal: &Proposal{After: m.Version(), Commands: commands}})
	if err != nil {
		t.Fatal(err)
	}
	return throughSnapshot(t, m)
}

// imageToRegroup has groups 1 and 2 on brokers 1 and 2, and group 3 on broker 1. The partition numbers 1 to 3 are in
// group 1, and 4 and 5 in group 2.
func imageToRegroup(t *testing.T) *Image {
	m, _, _ := Apply(newImage(), Command{Bootstrap: &Bootstrap{Level: FeatureLevel, Broker: Broker{Node: 1}}})
	return afterProposal(t, m,
		Command{SetReplicaGroups: &SetReplicaGroups{Groups: []ReplicaGroup{
			{ID: 0, Members: []Member{{1, 1}}},
			{ID: 1, Members: []Member{{2, 2}, {1, 1}}, ReplicationFactor: 3},
			{ID: 2, Members: []Member{{1, 7}, {2, 2}}, IsTemporary: true},
			{ID: 3, Members: []Member{{1, 1}}},
		}}},
		Command{CreateTopic: &CreateTopic{Name: "a", ID: TopicID{1}, Groups: []ReplicaGroupID{1, 1, 1, 2}}},
		Command{CreateTopic: &CreateTopic{Name: "b", ID: TopicID{2}, Groups: []ReplicaGroupID{2}}})
}

func sealOf(parts []Part, sources ...ReplicaGroupID) Command {
	return Command{Seal: &Seal{Sources: sources, Parts: parts}}
}

func groupsOfTopic(m *Image, name string) (groups []ReplicaGroupID) {
	for _, p := range m.Topic(name).Partitions {
		groups = append(groups, p.Group)
	}
	return groups
}

func TestARegroupDividesThePartitions(t *testing.T) {
	before := imageToRegroup(t)
	parts := []Part{{Partitions: []PartitionNumber{5}}, {Partitions: []PartitionNumber{2, 4}, IsTemporary: true}}
	sealed := afterProposal(t, before, sealOf(parts, 1, 2),
		Command{SetOperation: &SetOperation{Operation{ID: 1, Moves: []Move{{Group: 2}}}}},
		Command{DeleteTopic: &DeleteTopic{TopicID{2}}},
		Command{AddPartitions: &AddPartitions{ID: TopicID{1}, From: 4, Groups: []ReplicaGroupID{2, 3}}})
	last := []LastEntry{{1, 4, 10}, {2, 9, 3}}
	m := afterProposal(t, sealed, Command{Regroup: &Regroup{last}})

	if got := groupsOfTopic(m, "a"); !slices.Equal(got, []ReplicaGroupID{4, 5, 4, 5, 4, 3}) {
		t.Fatalf("the partitions are in the groups %v", got)
	}
	members := []Member{{2, 2}, {1, 1}}
	rest := ReplicaGroup{
		ID: 4, Members: members, InitialMembers: members, AdoptTerm: 9, ReplicationFactor: 3, Partitions: 3,
		Origin: Origin{{last[0], members}, {last[1], []Member{{1, 7}, {2, 2}}}},
	}
	part := rest
	part.ID, part.ReplicationFactor, part.IsTemporary, part.Partitions = 5, 0, true, 2
	if got := m.ReplicaGroups()[2:]; !reflect.DeepEqual(got, []*ReplicaGroup{&rest, &part}) {
		t.Errorf("the new groups are %+v and %+v", got[0], got[len(got)-1])
	}
	if len(m.Seals()) > 0 || m.Operation(1).Moves[0].Group != 4 {
		t.Errorf("the seals are %v, and the moves %v", m.Seals(), m.Operation(1).Moves)
	}
	if before.IsSealed(1) || !sealed.IsSealed(2) || sealed.ReplicaGroup(1) == nil || groupsOfTopic(sealed, "a")[0] != 1 {
		t.Error("an earlier image has changed")
	}

	changed := rest
	changed.Origin, changed.Members = nil, members[:1]
	m = afterProposal(t, m, Command{SetReplicaGroups: &SetReplicaGroups{Groups: []ReplicaGroup{changed}}})
	if !reflect.DeepEqual(m.ReplicaGroup(4).Origin, rest.Origin) {
		t.Error("a change of members has dropped the origin")
	}
}

func TestAChangeOfMembersEndsASeal(t *testing.T) {
	m := afterProposal(t, imageToRegroup(t), sealOf(nil, 1, 2), sealOf(nil, 3))
	attempt, g := m.SealOf(1).Attempt, *m.ReplicaGroup(2)
	g.Members = []Member{{1, 8}, {2, 2}}
	m = afterProposal(t, m, Command{SetReplicaGroups: &SetReplicaGroups{Groups: []ReplicaGroup{g}}})
	if m.IsSealed(1) || m.IsSealed(2) || !m.IsSealed(3) {
		t.Fatalf("the seals are %+v", m.Seals())
	}
	if _, _, err := Apply(m, Command{Regroup: &Regroup{[]LastEntry{{1, 1, 1}, {2, 1, 1}}}}); err == nil {
		t.Error("groups were regrouped without a seal")
	}
	if m = afterProposal(t, m, sealOf(nil, 1)); m.SealOf(1).Attempt == attempt {
		t.Error("two seals have the same attempt")
	}
}

func TestInvalidRegroupCommandsAreRejected(t *testing.T) {
	m := imageToRegroup(t)
	g := *m.ReplicaGroup(3)
	g.Leaving = []Member{{2, 9}}
	m = afterProposal(t, m, Command{SetReplicaGroups: &SetReplicaGroups{Groups: []ReplicaGroup{g}}})
	for want, c := range map[string]Command{
		"at least one":          sealOf(nil),
		"no replica group 0":    sealOf(nil, 0),
		"no replica group 9":    sealOf(nil, 1, 9),
		"already being":         sealOf(nil, 1, 1),
		"group 3 are changing":  sealOf(nil, 3),
		"has no partitions":     sealOf([]Part{{}}, 1),
		"number 4":              sealOf([]Part{{Partitions: []PartitionNumber{4}}}, 1),
		"number 1":              sealOf([]Part{{Partitions: []PartitionNumber{1, 1}}}, 1),
		"not sealed":            {Regroup: &Regroup{}},
		"which has 3 partition": {DeleteReplicaGroups: &DeleteReplicaGroups{[]ReplicaGroupID{3, 1}}},
	} {
		if _, _, err := Apply(m, c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, _, err := Apply(imageToRegroup(t), sealOf(nil, 1, 3)); err == nil {
		t.Error("groups on different brokers were sealed together")
	}
}

func TestTheIDOfADeletedGroupIsNotReused(t *testing.T) {
	m := afterProposal(t, imageToRegroup(t), Command{DeleteReplicaGroups: &DeleteReplicaGroups{[]ReplicaGroupID{3}}})
	if m.ReplicaGroup(3) != nil || m.NextReplicaGroup() != 4 {
		t.Errorf("the groups are %v, and the next ID is %d", m.ReplicaGroups(), m.NextReplicaGroup())
	}
}
