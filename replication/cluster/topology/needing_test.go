package topology

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

func TestABrokerIsNeededUnlessTheOthersTakeWrites(t *testing.T) {
	drain := func(node int32) func(*fixture) {
		return func(s *fixture) {
			s.image = mustApply(t, s.image, metadata.Command{SetDrained: &metadata.SetDrained{Node: node, IsDrained: true}})
		}
	}
	for name, c := range map[string]struct {
		prepare   func(*fixture)
		minInSync int
		isNeeded  bool
	}{
		"healthy":                   {func(*fixture) {}, 2, false},
		"it is drained":             {drain(2), 2, false},
		"it is behind":              {func(s *fixture) { s.member(1).InSync = []int32{1, 3} }, 2, false},
		"another is down":           {func(s *fixture) { s.all[3].aliveUntil = 0 }, 1, true},
		"another is behind":         {func(s *fixture) { s.member(1).InSync = []int32{1, 2} }, 1, true},
		"another has a full disk":   {func(s *fixture) { s.set(raftgroup.DiskFull, 3) }, 1, true},
		"another is drained":        {drain(3), 1, true},
		"no leader":                 {func(s *fixture) { s.elect(NoNode, 6) }, 1, true},
		"writes need every replica": {func(*fixture) {}, 3, true},
	} {
		s := newFixture(clusterAt(t, metadata.FeatureLevel, 3))
		c.prepare(s)
		v, g := s.after(1), s.image.ReplicaGroup(metadata.MetadataGroup)
		if v.takesWritesWithout(g, 2, c.minInSync) == c.isNeeded {
			t.Errorf("%s: broker 2 is needed: %t", name, !c.isNeeded)
		}
		// The cluster has no topic that could ask for a minimum.
		if needing := v.Needing(2, nil); c.minInSync < 3 && (len(needing) == 1) != c.isNeeded {
			t.Errorf("%s: %d Raft groups need broker 2", name, len(needing))
		}
	}
}
