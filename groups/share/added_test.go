package share

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// startOf claims a partition whose leader says that share.auto.offset.reset leads to offset 50.
func (s *fixture) startOf(index int32) batch.Offset {
	return s.exchange(Exchange{Claims: []Claim{{Partition: Partition{Index: index}, Start: 50}}}).Claims[0].State.Next
}

func TestAddedPartitionsStartAtTheirBeginning(t *testing.T) {
	s := newFixture()
	// The first release has stored the state, and the topic has two partitions at the upgrade.
	s.log = slices.DeleteFunc(s.log, func(r consumer.Record) bool { return r.Key[1] == byte(kindAccount&0xff) })
	s.Group, s.topics.added = replayed(t, s.log), 1
	s.store(s.Migrate(s.topics))
	s.Group, s.topics.added = replayed(t, compacted(s.log, len(s.log))), 3
	if got := s.Progress(s.topics); len(got) != 3 || got[1].Partition.Index != 2 || got[2].State.Lag(9) != 9 {
		t.Errorf("before any fetch the group is at %+v", got)
	}
	if got := [...]batch.Offset{s.startOf(3), s.startOf(1), s.startOf(2)}; got != [...]batch.Offset{0, 50, 0} {
		t.Errorf("the partitions 3, 1 and 2 start at %v", got)
	}
}

func TestAGroupWithoutMembersClaimsOnlyInItsTopics(t *testing.T) {
	s := &fixture{Group: NewGroup("g")}
	s.topics.added = 2
	claim := func(p Partition) Grant {
		return s.exchange(Exchange{Claims: []Claim{{Partition: p, Start: 50}}}).Claims[0]
	}
	w, _ := s.Reset(Partition{}, 0, 3, entry.Position{}, s.moment(), s.newToken)
	s.store([]Write{w})
	if got := claim(Partition{Index: 1}); got.Verdict != Granted || got.State.Next != 50 {
		t.Errorf("a claim in the group's topic returned %+v", got)
	}
	if got := claim(Partition{Topic: assignor.TopicID{9}}); got.Verdict != NotSubscribed {
		t.Errorf("a claim in another topic returned %+v", got)
	}
	s.Remove(func(assignor.TopicID) bool { return true })
	if got := claim(Partition{Index: 2}); got.Verdict != NotSubscribed {
		t.Errorf("a claim during the removal of the state returned %+v", got)
	}
}

func TestAResetCountsTheJobsThatItSkips(t *testing.T) {
	s := newFixture()
	state := NewState(10, Span{First: 2, Last: 4, Phase: Released, Count: 1})
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 1, State: state, Totals: &Totals{Accepted: 7}}}})
	for _, start := range []batch.Offset{15, 0} {
		at := s.moment()
		at.NowMs = 1e12 // The drop has the time of day, not the running time.
		w, _ := s.Reset(Partition{}, start, 3, entry.Position{}, at, s.newToken)
		s.store([]Write{w})
		want := Totals{Accepted: 7, Dropped: 3 + 5, LastDrop: Drop{1e12, 14, DropReset}}
		if got := replayed(t, s.log).Progress(s.topics)[0].Totals; got != want {
			t.Errorf("after a reset to %d the totals are %+v, want %+v", start, got, want)
		}
	}
}
