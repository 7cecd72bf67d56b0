package cluster

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestWhichProposalsAreRefused(t *testing.T) {
	m := newModel(t, 1, 3)
	m.commit(m.planTopic("t", 1))
	image := m.store.Image()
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
		err := validProposal(image, &metadata.Proposal{After: image.Version(), Commands: []metadata.Command{c}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	removed := group(func(g *metadata.ReplicaGroup) { g.InitialMembers = []metadata.Member{{Node: 9, Incarnation: 1}} })
	m.must(validProposal(image, &metadata.Proposal{After: image.Version(), Commands: []metadata.Command{removed}}))
}

func TestWhichFramesAreRefused(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	sender := m.newBroker(m.store.Image().Broker(2))
	heartbeat := func(s MemberState) *brokerStatus {
		return &brokerStatus{PeerAddr: "a:1", Token: "t", Groups: []MemberState{s}}
	}
	for want, c := range map[string]struct {
		kind frameKind
		body any
	}{
		"peer address":              {frameHeartbeat, &brokerStatus{Token: "t"}},
		"term":                      {frameHeartbeat, heartbeat(MemberState{Term: 1 << 31})},
		"leader":                    {frameHeartbeat, heartbeat(MemberState{Leader: -2})},
		"in-sync":                   {frameHeartbeat, heartbeat(MemberState{InSync: []int32{1, 1}})},
		"token":                     {frameJoinRequest, &joinRequest{}},
		"with disk incarnation 1":   {frameJoinResponse, &joinResponse{Incarnation: firstIncarnation}},
		"with disk incarnation 429": {frameJoinResponse, &joinResponse{Incarnation: math.MaxUint32}},
		"method name":               {frameRequest, &rpcRequest{}},
		"only RPC requests":         {frameRelay, 1},
	} {
		sender.sendJSON("there", c.kind, c.body)
		if err := m.b.Receive(slices.Concat(m.wire.last...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if m.b.isAlive(2) {
		t.Error("an invalid heartbeat was kept")
	}
}

// A negative number would be written to a staging log, and could not be read back.
func TestRemoteRefsAndCommandsAreValidated(t *testing.T) {
	command := staging.Command{Op: staging.OpCancelledElsewhere}
	if err := applyMethod.CheckRequest(&applyRequest{Commands: []staging.Command{command}}); err != nil {
		t.Error(err)
	}
	command.Key.Offset = -1
	bad := []staging.SupersededRef{{Partition: -1}}
	for i, err := range []error{
		applyMethod.CheckRequest(&applyRequest{Commands: []staging.Command{command}}),
		releaseMethod.CheckRequest(&releaseRequest{At: bad[0]}),
		lookupMethod.CheckResponse(&recordid.LookupResult{Superseded: map[int][]staging.SupersededRef{0: bad}}),
		lookupMethod.CheckResponse(&recordid.LookupResult{InTxn: map[int][]staging.SupersededRef{0: bad}}),
		lookupMethod.CheckResponse(&recordid.LookupResult{
			Continued: &recordid.Continued{Jobs: map[int][]staging.Running{0: {{Left: -1}}}},
		}),
		lookupMethod.CheckResponse(&recordid.LookupResult{
			Continued: &recordid.Continued{Jobs: map[int][]staging.Running{0: {{Cron: "x"}}}},
		}),
		lookupMethod.CheckResponse(&recordid.LookupResult{Offline: []int32{-1}}),
	} {
		if err == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
}
