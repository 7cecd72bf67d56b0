package topology

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// fixture holds the heartbeats that broker 3 has received. Initially broker 1 leads the metadata in
// term 5.
type fixture struct {
	image *metadata.Image
	all   Heartbeats
	now   Ticks
	view  *View
}

func newFixture(image *metadata.Image) *fixture {
	s := &fixture{image: image, all: Heartbeats{}}
	for node := int32(1); node <= 3; node++ {
		s.all[node] = &Heartbeat{Serves: true, aliveUntil: 1 << 40, Groups: []MemberState{{}}}
	}
	s.elect(1, 5)
	return s
}

func (s *fixture) member(node int32) *MemberState { return &s.all[node].Groups[0] }

func (s *fixture) elect(leader int32, term raftgroup.Term) {
	for node := range s.all {
		m := s.member(node)
		*m = MemberState{Term: term, Leader: leader, Leads: node == leader, Last: 100, Condition: m.Condition}
		if m.Leads {
			m.Voters, m.InSync = []int32{1, 2, 3}, []int32{1, 2, 3}
		}
	}
}

func (s *fixture) set(c raftgroup.Condition, nodes ...int32) {
	for _, node := range nodes {
		s.member(node).Condition = c
	}
}

// after returns the view some ticks later.
func (s *fixture) after(d Ticks) *View {
	s.now += d
	s.view = NewView(s.view, s.image, 3, false, s.all, s.now)
	return s.view
}

func TestOutagesInCloseSuccessionAddUp(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	for working, isReported := range map[Ticks]bool{10: true, electionTicksMax: false} {
		s := newFixture(image)
		isLastingAfter := func(leader int32, d Ticks) bool {
			s.elect(leader, 5)
			s.after(1)
			return s.after(d).problemOf(image.ReplicaGroup(metadata.MetadataGroup), 0).IsLasting()
		}
		if isLastingAfter(NoNode, 35) || isLastingAfter(1, working) || isLastingAfter(NoNode, 5) {
			t.Error("an election or a leadership transfer is reported")
		}
		if got := isLastingAfter(NoNode, 10); got != isReported {
			t.Errorf("with a leader for %d ticks between two outages, reported: %t", working, got)
		}
	}
}

func TestEveryCauseOfRefusedWritesIsReported(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	leaderless := func(then func(s *fixture)) func(*fixture) {
		return func(s *fixture) { s.elect(NoNode, 5); then(s) }
	}
	for name, c := range map[string]struct {
		prepare      func(s *fixture)
		want         Cause
		text         string
		atOnce, hide bool // reported without delay; the leader is hidden from clients
	}{
		"healthy":            {prepare: func(*fixture) {}},
		"one follower bad":   {prepare: func(s *fixture) { s.set(raftgroup.Corrupt, 2) }},
		"leader unreachable": {prepare: func(s *fixture) { s.all[1].aliveUntil = 0 }},
		"no leader":          {leaderless(func(*fixture) {}), CauseNoLeader, "network", false, true},
		"restored voters":    {leaderless(func(*fixture) {}), CauseNoLeader, "restored from copies", false, true},
		"two down": {
			leaderless(func(s *fixture) { s.all[1].aliveUntil, s.all[2].aliveUntil = 0, 0 }),
			CauseBrokersDown, "chronos cluster recover", true, true,
		},
		"unconfirmed": {func(s *fixture) { s.member(1).Leads = false }, CauseUnconfirmed, "broker 1 is elected", false, true},
		"stuck":       {func(s *fixture) { s.member(1).CommitsNothing = true }, CauseCommitsNothing, "broker 1", true, true},
		"corrupt followers of an idle leader": {
			func(s *fixture) { s.set(raftgroup.Corrupt, 2, 3) }, CauseCorrupt, "broker 2 is corrupt", false, false,
		},
		"followers behind": {func(s *fixture) { s.member(1).InSync = []int32{1} }, CauseCommitsNothing, "", false, false},
		"outdated": {leaderless(func(s *fixture) {
			s.set(raftgroup.StaleDisk, 1, 2)
		}), CauseStaleDisk, "recover", false, true},
		"copying": {leaderless(func(s *fixture) {
			s.set(raftgroup.Copying, 1, 2)
		}), CauseCopying, "wait", false, true},
		"full leader": {func(s *fixture) { s.set(raftgroup.DiskFull, 1) }, CauseDiskFull, "free disk space", false, false},
		"full followers": {func(s *fixture) {
			s.set(raftgroup.DiskFull, 2, 3)
		}, CauseDiskFull, "free disk space", false, false},
		"hung leader": {func(s *fixture) { s.all[1].SetHung(1) }, CauseNoLeader, "broker 1 hangs", true, true},
		"hung": {
			func(s *fixture) { s.all[1].SetHung(1); s.all[2].SetHung(2) }, CauseDiskHangs, "broker 2 hangs", true, true,
		},
		"clocks": {
			func(s *fixture) { s.set(raftgroup.ClockSkewed, 1, 2, 3); s.member(1).Leads = false },
			CauseClock, "synchronize", false, true,
		},
		"waits for a voter": {
			leaderless(func(s *fixture) { s.all[1].aliveUntil, s.member(2).AwaitsVoters = 0, []int32{1} }),
			CauseAwaitsVoters, "hears from broker 1", false, true,
		},
		"offline": {func(s *fixture) { s.member(1).OfflineCount = 1 }, CausePartitionOffline, "broker 1", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(image)
			s.after(1)
			c.prepare(s)
			g := image.ReplicaGroup(metadata.MetadataGroup)
			if p := s.after(1).problemOf(g, 0); p.Cause != c.want || p.IsLasting() != c.atOnce {
				t.Errorf("at first: %+v", p)
			}
			v := s.after(electionTicksMax)
			p := v.Report(nil).Groups[0].Problem
			if p.Cause != c.want || p.IsLasting() != (c.want != CauseNone) || !strings.Contains(p.Description+p.Remedy, c.text) {
				t.Errorf("later: %+v", p)
			}
			if leader, _ := v.Writable(g.ID); (leader == NoNode) != c.hide {
				t.Errorf("clients get leader %d", leader)
			}
			s.all = newFixture(image).all
			if p := s.after(1).problemOf(g, 0); p != (Problem{}) {
				t.Errorf("after the repair: %+v", p)
			}
		})
	}
	p := newFixture(image).after(1).problemOf(image.ReplicaGroup(0), 2)
	if p.Cause != CauseTooFewInSync || p.Partitions != 2 {
		t.Errorf("below min.insync.replicas: %+v", p)
	}
	for _, c := range Causes {
		if remedies[c] == "" {
			t.Errorf("%s has no remedy", c)
		}
	}
}

func TestTheLeaderEpochNeverGoesBack(t *testing.T) {
	s := newFixture(clusterAt(t, metadata.FeatureLevel, 3))
	want := func(when string, d Ticks, node int32, term raftgroup.Term) {
		t.Helper()
		if l := s.after(d).Leadership(metadata.MetadataGroup); l.Node != node || l.Term != term {
			t.Fatalf("%s: %+v, want leader %d in term %d", when, l, node, term)
		}
	}
	want("at first", 1, 1, 5)
	*s.member(2) = MemberState{Term: 9, Leader: NoNode}
	want("beside a candidate", 1, 1, 5)
	*s.member(1), s.member(3).Leader = MemberState{Term: 5, Leader: NoNode}, NoNode
	want("without a leader", 1, NoNode, 5)
	s.elect(3, 6)
	want("after the election", 1, 3, 6)
	s.elect(1, 5)
	want("with a deposed leader", 1, NoNode, 6)
	want("with a leader that stays", lowerTermTicks, 1, 5)
}

func TestABrokerIsReadyOnceItHasCaughtUp(t *testing.T) {
	s := newFixture(clusterAt(t, metadata.FeatureLevel, 3))
	want := func(when string, d Ticks, isReady bool) {
		t.Helper()
		if v := s.after(d); v.IsReady() != isReady {
			t.Fatalf("%s: ready is %v, waiting for %v", when, v.IsReady(), v.CatchingUp())
		}
	}
	s.all[3].Serves = false
	want("before it serves", 1, false)
	s.all[3].Serves = true
	s.elect(NoNode, 5)
	want("during an election", 1, false)
	want("in a group that cannot elect a leader", leaderlessTicks, true)
	s.elect(1, 6)
	s.member(3).Last = 0
	want("while the leader lists its previous disk", 1, false)
	s.member(3).Last, s.member(1).Last, s.member(1).InSync = 100, 200, []int32{1, 2}
	want("while it is not in sync", 1, false)
	if !slices.Equal(s.view.CatchingUp(), []metadata.ReplicaGroupID{0}) {
		t.Fatalf("the broker waits for %v", s.view.CatchingUp())
	}
	s.member(1).InSync = []int32{1, 2, 3}
	want("in sync under load", 1, true)
	s.member(1).InSync = []int32{1, 2}
	want("when it falls behind later", 1, true)
	s.all[3].SetHung(3)
	want("while its disk hangs", 1, false)
}

func TestALeavingBrokerDoesNotListItself(t *testing.T) {
	s := newFixture(clusterAt(t, metadata.FeatureLevel, 3))
	s.all[3].Serves = false
	v := s.after(1)
	starting := len(v.ForClients())
	v.isLeaving = true
	if starting != 3 || len(v.ForClients()) != 2 {
		t.Fatalf("a starting broker lists %d brokers, and a leaving one %d", starting, len(v.ForClients()))
	}
}

func TestAHungBrokerKnowsThatItsMetadataIsStale(t *testing.T) {
	s := newFixture(clusterAt(t, metadata.FeatureLevel, 3))
	s.all[3].SetHung(3)
	if v := s.after(1); v.IsStale() || len(v.ForClients()) != 2 {
		t.Fatalf("stale: %v; brokers for clients: %d", v.IsStale(), len(v.ForClients()))
	}
	s.all[1].Version = s.image.Version() + 1
	if !s.after(1).IsStale() {
		t.Fatal("the broker does not report stale metadata")
	}
}
