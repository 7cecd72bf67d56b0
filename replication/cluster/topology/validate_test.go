package topology

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestWhichProposalsAreRefused(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	groups, commands, err := new(View).Place(image, PlacementRequest{Assignment: [][]int32{{1, 2, 3}}})
	if err != nil {
		t.Fatal(err)
	}
	topic := &metadata.CreateTopic{Name: "t", ID: metadata.TopicID{2}, Groups: groups}
	commands[0].SetReplicaGroups.Groups[0].ReplicationFactor = 3
	image = mustApply(t, image, commands[0], metadata.Command{CreateTopic: topic})
	broker := func(change func(b *metadata.Broker)) metadata.Command {
		b := *image.Broker(2)
		change(&b)
		return metadata.Command{SetBroker: &metadata.SetBroker{Broker: b}}
	}
	group := func(change func(g *metadata.ReplicaGroup)) metadata.Command {
		g := *image.ReplicaGroup(1)
		g.Members = slices.Clone(g.Members)
		change(&g)
		return metadata.Command{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{g}}}
	}
	type ids = metadata.ReplicaGroupID
	type create = metadata.CreateTopic
	used := image.Topic("t").ID
	for want, c := range map[string]metadata.Command{
		"running cluster":     {Bootstrap: &metadata.Bootstrap{Level: 1, GroupsOf: map[metadata.TopicID][]ids{used: {1}}}},
		"not a command":       {CreateTopic: &create{Name: "u", ID: metadata.TopicID{1}, Assignment: [][]int32{{1}}}},
		"is not free":         {CreateTopic: &create{Name: "u", ID: used, Groups: []ids{1}}},
		"producer ids":        {AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: math.MaxInt64}},
		"node id":             broker(func(b *metadata.Broker) { b.Node = -1 }),
		"incarnation is 1,":   broker(func(b *metadata.Broker) { b.Incarnation = 1 }),
		"client address":      broker(func(b *metadata.Broker) { b.ClientAddr = "" }),
		"weight":              broker(func(b *metadata.Broker) { b.Weight = -1 }),
		"id is 99":            group(func(g *metadata.ReplicaGroup) { g.ID = 99 }),
		"replica count":       group(func(g *metadata.ReplicaGroup) { g.ID = metadata.MetadataGroup }),
		"no broker 9":         group(func(g *metadata.ReplicaGroup) { g.Members[0].Node = 9 }),
		"no broker 3":         {Recover: &metadata.Recover{Lost: []int32{3}}},
		"list of members":     group(func(g *metadata.ReplicaGroup) { g.Members[0] = g.Members[1] }),
		"incarnation is 4294": group(func(g *metadata.ReplicaGroup) { g.Members[0].Incarnation = math.MaxUint32 }),
		"number of members":   group(func(g *metadata.ReplicaGroup) { g.InitialMembers = nil }),
		"first term":          group(func(g *metadata.ReplicaGroup) { g.AdoptTerm = -1 }),
	} {
		err := ValidProposal(image, &metadata.Proposal{After: image.Version(), Commands: []metadata.Command{c}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	removed := group(func(g *metadata.ReplicaGroup) { g.InitialMembers = []metadata.Member{{Node: 9, Incarnation: 1}} })
	if err := validNext(image, removed); err != nil {
		t.Error(err)
	}
}
