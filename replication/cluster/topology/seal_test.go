package topology

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestARegroupNeedsAllMembersAndTheirLeader(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	g := image.ReplicaGroup(metadata.MetadataGroup)
	leader, follower := &SealReport{7, 4, 20, true}, &SealReport{7, 4, 20, false}
	for name, c := range map[string]struct {
		reports [3]*SealReport
		want    bool
	}{
		"all agree":           {[3]*SealReport{follower, leader, follower}, true},
		"one is silent":       {[3]*SealReport{follower, leader, nil}, false},
		"one lags":            {[3]*SealReport{follower, leader, {7, 4, 19, false}}, false},
		"one has a new term":  {[3]*SealReport{follower, leader, {7, 5, 20, false}}, false},
		"an earlier attempt":  {[3]*SealReport{follower, leader, {6, 4, 20, false}}, false},
		"the leader has gone": {[3]*SealReport{follower, follower, follower}, false},
	} {
		all := Heartbeats{}
		for i, r := range c.reports {
			all[int32(i+1)] = &Heartbeat{aliveUntil: 2, Groups: []MemberState{{Group: g.ID, Leader: NoNode, Sealed: r}}}
		}
		last, ok := viewOf(image, 1, all, 1).agreedEntry(g, 7)
		if ok != c.want || ok && last != (metadata.LastEntry{Term: 4, Index: 20}) {
			t.Errorf("%s: got %+v, %v", name, last, ok)
		}
	}
}

func TestARegroupRespectsTheLimitOnGroups(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 1)
	image = mustApply(t, image, groupsOn(image, 1, GroupsMax-2), metadata.Command{
		CreateTopic: &metadata.CreateTopic{Name: "t", ID: metadata.TopicID{1}, Groups: []metadata.ReplicaGroupID{1, 1}},
	})
	parts := []metadata.Part{{Partitions: []metadata.PartitionNumber{1}}}
	seal := &metadata.Seal{Sources: []metadata.ReplicaGroupID{1}, Parts: parts}
	sealed := mustApply(t, image, metadata.Command{Seal: seal})
	own := &Heartbeat{aliveUntil: 2, Groups: []MemberState{
		{Group: metadata.MetadataGroup, Leader: 1},
		{Group: 1, Leader: NoNode, Sealed: &SealReport{sealed.SealOf(1).Attempt, 2, 5, true}},
	}}
	v := viewOf(sealed, 1, Heartbeats{1: own}, 1)
	if commands := v.EndSeals(sealed); len(commands) != 1 || validNext(sealed, commands...) != nil ||
		commands[0].Regroup == nil {
		t.Errorf("with room for one more group, the commands are %+v", commands)
	}
	full := mustApply(t, sealed, groupsOn(sealed, 1, 1))
	if commands := v.EndSeals(full); len(commands) != 1 || commands[0].Unseal == nil {
		t.Errorf("without room, the commands are %+v", commands)
	}
}

func TestARegroupWithAnInvalidEntryIsRejected(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 1)
	image = mustApply(t, image, groupsOn(image, 1, 1),
		metadata.Command{Seal: &metadata.Seal{Sources: []metadata.ReplicaGroupID{1}}})
	for _, last := range []metadata.LastEntry{
		{Group: 1, Index: 1}, {Group: 1, Term: 1}, {Group: 1, Term: 1<<31 - 1, Index: 1},
	} {
		if validNext(image, metadata.Command{Regroup: &metadata.Regroup{Last: []metadata.LastEntry{last}}}) == nil {
			t.Errorf("%+v is accepted", last)
		}
	}
}
