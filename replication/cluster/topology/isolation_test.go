package topology

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestIsolation(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	for name, c := range map[string]struct {
		self, leader int32 // Broker 4 is a learner.
		silent       []int32
		want         bool
	}{
		"healthy":                         {3, 1, nil, false},
		"a long election":                 {3, NoNode, []int32{1}, false},
		"a voter that hears no other":     {3, NoNode, []int32{1, 2}, true},
		"a learner that hears a follower": {4, 1, []int32{1, 2}, false},
		"a learner that hears the leader": {4, 1, []int32{2, 3}, false},
		"a learner that recalls a leader": {4, 1, []int32{1, 2, 3}, true},
	} {
		s := newFixture(image)
		s.all[4] = &Heartbeat{aliveUntil: 1 << 40, Groups: []MemberState{{}}}
		isIsolatedAfter := func(d Ticks) bool {
			s.now += d
			s.view = NewView(s.view, image, c.self, false, s.all, s.now)
			return s.view.IsIsolated()
		}
		s.elect(c.leader, 5)
		for _, node := range c.silent {
			s.all[node].aliveUntil = 101
		}
		got := [4]bool{isIsolatedAfter(100), isIsolatedAfter(isolationTicks - 1), isIsolatedAfter(1)}
		s.all[1].aliveUntil = 1 << 40
		got[3] = isIsolatedAfter(1)
		if got != [4]bool{2: c.want} {
			t.Errorf("%s: isolated before, early in, late in and after the silence: %v", name, got)
		}
	}
}
