package share

import (
	"encoding/hex"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

var early, late = entry.Position{Epoch: 2, Offset: 9}, entry.Position{Epoch: 3, Offset: 5}

func (s *fixture) reset(baseline entry.Position) Write {
	w, _ := s.Reset(Partition{}, 0, 3, baseline, s.moment(), s.newToken)
	return w
}

// grantedBaseline claims a partition.
func (s *fixture) grantedBaseline(index int32) entry.Position {
	c := Claim{Partition: Partition{Index: index}, LeaderEpoch: 3}
	grant := s.exchange(Exchange{Claims: []Claim{c}}).Claims[0]
	s.token = grant.FencingToken
	return grant.Baseline
}

// wantBaseline checks the first partition, also after a replay at each stage of compaction.
func (s *fixture) wantBaseline(t *testing.T, want entry.Position) {
	t.Helper()
	all := []*Group{s.Group}
	for i := range len(s.log) + 1 {
		all = append(all, replayed(t, compacted(s.log, i)))
	}
	for i, g := range all {
		if got := g.Progress(s.topics)[0].Baseline; got != want {
			t.Fatalf("group %d has the baseline %s, want %s", i, got, want)
		}
	}
}

func TestABaselineLastsFromAResetToTheNext(t *testing.T) {
	s := newFixture()
	s.store([]Write{s.reset(early)})
	if got := s.grantedBaseline(0); got != early {
		t.Fatalf("a later claim gets the baseline %s", got)
	}
	var many Builder
	for i := range batch.Offset(2 * spansFew) {
		many.Add(Span{First: 2 * i, Last: 2 * i, Phase: Acquired, Count: 1})
	}
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 1, State: many.State(100)}}})
	for serial := uint64(2); serial < 2*baselineSlot; serial++ {
		s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: serial, State: State{Next: 100}}}})
	}
	s.wantBaseline(t, early)
	s.store([]Write{s.reset(late)})
	s.store([]Write{s.reset(entry.Position{})}) // The sender runs an older release.
	s.wantBaseline(t, late)
}

func TestAFirstClaimSetsNoBaseline(t *testing.T) {
	s := newFixture()
	s.store([]Write{s.reset(late)})
	s.Group = replayed(t, s.log)
	s.store(s.Remove(func(assignor.TopicID) bool { return true }))
	s.log = compacted(s.log, len(s.log))
	s.Group = replayed(t, s.log)
	s.grantedBaseline(0)
	s.wantBaseline(t, entry.Position{})
	s.topics.added = 1
	if got := s.grantedBaseline(1); got != (entry.Position{}) {
		t.Errorf("an added partition ignores the cutoffs up to %s", got)
	}
}

func TestOnlyTheJoinThatBeginsToReadATopicStartsTheGroup(t *testing.T) {
	s := &fixture{Group: NewGroup("g")}
	join := HeartbeatRequest{MemberID: "m", TopicNames: []string{"t"}, Starts: []Start{{Baseline: late}}}
	leave := HeartbeatRequest{MemberID: "m", MemberEpoch: LeaveEpoch, Starts: join.Starts}
	want := func(when string, r *HeartbeatRequest, n int) {
		t.Helper()
		if got := s.NewStarts(s.topics, r); len(got) != n {
			t.Errorf("%s, the heartbeat stores %v", when, got)
		}
	}
	want("in a new group", &join, 1)
	want("for a member that leaves", &leave, 0)
	s.Heartbeat(s.moment(), DefaultOptions(), &join)
	want("after another join", &join, 0)
	s.Heartbeat(s.moment(), DefaultOptions(), &leave)
	w := s.reset(early)
	want("during a reset", &join, 0)
	s.store([]Write{w})
	want("with a state", &join, 0)
}

func TestAStartThatKeepsStateWaitsForAnEarlierReset(t *testing.T) {
	for isDurable, want := range map[bool]int{true: 0, false: 1} {
		s, starts := &fixture{Group: NewGroup("g")}, []Start{{KeepsState: true}}
		w := s.reset(early)
		if _, isBusy := s.NeededStarts(s.topics, starts); !isBusy {
			t.Error("the start does not wait for the write")
		}
		s.CompleteWrite(w, isDurable)
		if needed, isBusy := s.NeededStarts(s.topics, starts); isBusy || len(needed) != want {
			t.Errorf("after a write with the outcome %t, the reset stores %v, or waits: %t", isDurable, needed, isBusy)
		}
	}
}

func TestAResetThatFailsLeavesNoBaselineBehind(t *testing.T) {
	s := newFixture()
	w := s.reset(late)
	s.log = append(s.log, w.Records...)
	s.CompleteWrite(w, false)
	s.grantedBaseline(0)
	s.wantBaseline(t, entry.Position{})
}

func TestARestoreKeepsTheBaseline(t *testing.T) {
	source, s := newFixture(), &fixture{Group: NewGroup("g")}
	source.store([]Write{source.reset(early)})
	writes, _ := s.Restore(assignor.TopicID{}, replayed(t, source.log).SavedIn(assignor.TopicID{}), s.newToken)
	s.store(writes)
	s.wantBaseline(t, early)
}

func TestTheRecordOfABaselineIsADeltaForOlderReleases(t *testing.T) {
	s := newFixture()
	r := s.baselineRecord(Partition{}, late)
	const wantKey, wantValue = "4303000167" + "00000000000000000000000000000000" + "000000001f",
		"0000" + "0000000000000003" + "0000000000000000" + "0500"
	if key, value := hex.EncodeToString(r.Key), hex.EncodeToString(r.Value); key != wantKey || value != wantValue {
		t.Errorf("the record is %s: %s", key, value)
	}
	s.store([]Write{s.reset(late)})
	s.grantedBaseline(0)
	s.log = append(s.log, s.deltaRecord(&Change{FencingToken: s.token, Serial: 1, State: State{Next: 7}}, baselineSlot))
	s.Group = replayed(t, s.log)
	s.wantBaseline(t, entry.Position{})
	if got := s.Progress(s.topics)[0].State.Next; got != 7 {
		t.Errorf("the last delta of an older release leaves the group at %d", got)
	}
}
