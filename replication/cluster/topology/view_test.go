package topology

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestAnElectionIsAwaitedForAWhile(t *testing.T) {
	var v *View
	for _, step := range []struct {
		now        Ticks
		leader     int32
		isElecting bool
	}{
		{1, 1, false},
		{2, NoNode, true},
		{1 + leaderlessTicks, NoNode, true},
		{2 + leaderlessTicks, NoNode, false},
		{3 + leaderlessTicks, 1, false},
		{4 + leaderlessTicks, NoNode, true},
	} {
		older, own := v, &Heartbeat{aliveUntil: step.now + 1, Groups: []MemberState{{Group: 1, Leader: step.leader}}}
		v = viewOf(&metadata.Image{}, 1, Heartbeats{1: own}, step.now)
		v.trackLeaderless(older)
		if v.IsElecting(1) != step.isElecting {
			t.Errorf("%+v: wrong IsElecting", step)
		}
	}
}

func TestAnElectionIsAwaitedAfterAnOutage(t *testing.T) {
	image, g := clusterAt(t, metadata.FeatureLevel, 3), metadata.MetadataGroup
	var v *View
	observe := func(now Ticks, alive ...int32) {
		all, older := Heartbeats{}, v
		for _, node := range alive {
			all[node] = &Heartbeat{aliveUntil: now + 1, Groups: []MemberState{{Group: g, Leader: NoNode}}}
		}
		v = viewOf(image, 1, all, now)
		v.trackLeaderless(older)
	}
	observe(1, 1)
	observe(2*leaderlessTicks, 1)
	if v.IsElecting(g) {
		t.Error("IsElecting is true with one of three brokers alive")
	}
	observe(2*leaderlessTicks+1, 1, 2, 3)
	if !v.IsElecting(g) {
		t.Error("the outage counts toward the election time")
	}
}

func TestABrokerIsUnlistedIfItIsReplacedWhileItIsSilent(t *testing.T) {
	const now = 8 // the earliest election, less the skew between the ticks of two brokers
	image := clusterAt(t, metadata.FeatureLevel, 3)
	replaced, kept := MemberState{Term: 2, Leader: 2}, MemberState{Term: 1, Leader: 1}
	for name, c := range map[string]struct {
		heardAt  Ticks // of broker 1, which then led
		reported MemberState
		want     []int32
	}{
		"it is silent and replaced":     {0, replaced, []int32{2, 3}},
		"it is silent and still leads":  {0, kept, []int32{1, 2, 3}},
		"only the others reach it":      {-SilenceTicks, kept, []int32{1, 2, 3}},
		"it has handed over on purpose": {now - 1, replaced, []int32{1, 2, 3}},
	} {
		all := Heartbeats{}
		for i, at := range []Ticks{c.heardAt, now, now} {
			all[int32(i+1)] = &Heartbeat{Serves: true, aliveUntil: at + SilenceTicks}
		}
		all[1].Groups = []MemberState{{Term: 1, Leader: 1, Leads: true}}
		all[3].Groups = []MemberState{c.reported}
		var got []int32
		for _, s := range viewOf(image, 3, all, now).ForClients() {
			got = append(got, s.Node)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: clients get the brokers %v, want %v", name, got, c.want)
		}
	}
}
