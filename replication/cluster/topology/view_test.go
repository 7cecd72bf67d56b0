package topology

import (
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
