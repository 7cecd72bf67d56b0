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
		if v.trackLeaderless(older); v.IsElecting(1) != step.isElecting {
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
	if observe(2*leaderlessTicks, 1); v.IsElecting(g) {
		t.Error("IsElecting is true with one of three brokers alive")
	}
	if observe(2*leaderlessTicks+1, 1, 2, 3); !v.IsElecting(g) {
		t.Error("the outage counts toward the election time")
	}
}

func TestASilentBrokerIsUnlistedBeforeItIsReplaced(t *testing.T) {
	const electedAt = 8 // the earliest election, less the skew between the ticks of two brokers
	image := clusterAt(t, metadata.FeatureLevel, 3)
	for name, c := range map[string]struct {
		heardAt [3]Ticks
		leader  int32
		want    []int32
	}{
		"broker 1 is silent and replaced":    {[3]Ticks{0, electedAt, electedAt}, 2, []int32{2, 3}},
		"broker 1 is silent and still leads": {[3]Ticks{0, electedAt, electedAt}, 1, []int32{2, 3}},
		"only others reach the leader":       {[3]Ticks{-SilenceTicks, electedAt, electedAt}, 1, []int32{1, 2, 3}},
		"two heartbeats are lost":            {[3]Ticks{2, electedAt, electedAt}, 2, []int32{1, 2, 3}},
		"this broker is cut off":             {[3]Ticks{0, 0, electedAt}, 3, []int32{1, 2, 3}},
	} {
		all := Heartbeats{}
		for i, at := range c.heardAt {
			all[int32(i+1)] = &Heartbeat{Serves: true, aliveUntil: at + SilenceTicks}
		}
		all[1].Groups = []MemberState{{Term: 1, Leader: 1, Leads: true}}
		all[3].Groups = []MemberState{{Term: 2, Leader: c.leader}}
		var got []int32
		for _, s := range viewOf(image, 3, all, electedAt).ForClients() {
			got = append(got, s.Node)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: clients get the brokers %v, want %v", name, got, c.want)
		}
	}
}
