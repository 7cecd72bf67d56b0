package cluster

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestAnElectionIsAwaitedForAWhile(t *testing.T) {
	var v *View
	for _, step := range []struct {
		now        ticks
		leader     int32
		isElecting bool
	}{
		{1, 1, false},
		{2, NoNode, true},
		{1 + vacancyTicks, NoNode, true},
		{2 + vacancyTicks, NoNode, false},
		{3 + vacancyTicks, 1, false},
		{4 + vacancyTicks, NoNode, true},
	} {
		older, own := v, &news{heardUntil: step.now + 1, Groups: []MemberState{{Group: 1, Leader: step.leader}}}
		v = viewOf(&metadata.Image{}, 1, map[int32]*news{1: own}, step.now)
		if v.noteVacancies(older); v.IsElecting(1) != step.isElecting {
			t.Errorf("%+v: the view says otherwise", step)
		}
	}
}

func TestAnElectionIsAwaitedAfterAnOutage(t *testing.T) {
	image, g := newModel(t, 1, 3).store.Image(), metadata.MetadataGroup
	var v *View
	look := func(now ticks, heard ...int32) {
		all, older := map[int32]*news{}, v
		for _, node := range heard {
			all[node] = &news{heardUntil: now + 1, Groups: []MemberState{{Group: g, Leader: NoNode}}}
		}
		v = viewOf(image, 1, all, now)
		v.noteVacancies(older)
	}
	look(1, 1)
	if look(2*vacancyTicks, 1); v.IsElecting(g) {
		t.Error("one of three is said to elect")
	}
	if look(2*vacancyTicks+1, 1, 2, 3); !v.IsElecting(g) {
		t.Error("the outage counts as time of the election")
	}
}
