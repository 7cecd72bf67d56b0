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
