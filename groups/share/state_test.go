package share

import (
	"encoding/hex"
	"errors"
	"iter"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// flat is a state with one span for each record.
type flat map[batch.Offset]Span

func (f flat) state(next batch.Offset) State {
	var s Builder
	for _, offset := range slices.Sorted(maps.Keys(f)) {
		s.Add(f[offset])
	}
	return s.State(next)
}

// change generates a random delta below next and applies it to f.
func (f flat) change(rng *rand.Rand, next batch.Offset) State {
	change := flat{}
	for range rng.IntN(4) {
		phase := Phase(rng.IntN(int(Orphaned) + 1))
		span := Span{Phase: phase, Count: int16(rng.IntN(2)), Due: clock.UnixMs(rng.IntN(2) << 41)}
		for offset, n := batch.Offset(rng.Int64N(int64(next))), rng.IntN(6); n >= 0 && offset < next; n-- {
			span.First, span.Last = offset, offset
			change[offset], f[offset] = span, span
			if span.Phase == Done {
				delete(f, offset)
			}
			offset++
		}
	}
	return change.state(next)
}

type oneTopic struct{ added int32 }

func (oneTopic) Version() int64                         { return 1 }
func (oneTopic) Name(assignor.TopicID) (string, bool)   { return "t", true }
func (oneTopic) All() iter.Seq2[string, assignor.Topic] { return nil }
func (t oneTopic) Topic(string) (assignor.Topic, bool) {
	return assignor.Topic{Partitions: 1 + t.added}, true
}

// fixture is a group with one member and one claimed partition, together with its log.
type fixture struct {
	*Group
	log    []consumer.Record
	tokens Token
	token  Token
	topics oneTopic
}

func (s *fixture) moment() consumer.Moment {
	return consumer.Moment{Now: time.UnixMilli(7), Topics: s.topics}
}
func (s *fixture) newToken() Token { s.tokens++; return s.tokens }

func newFixture() *fixture {
	s := &fixture{Group: NewGroup("g")}
	s.Heartbeat(consumer.Moment{Topics: oneTopic{}}, DefaultOptions(),
		&HeartbeatRequest{MemberID: "m", TopicNames: []string{"t"}, ClientID: "c", ClientHost: "/h"})
	s.log, _ = s.Save()
	s.token = s.exchange(Exchange{Claims: []Claim{{LeaderEpoch: 3}}}).Claims[0].FencingToken
	return s
}

func (s *fixture) exchange(q Exchange) ExchangeResponse {
	a, writes := s.Exchange(&q, s.moment(), s.newToken, false)
	s.store(writes)
	return a
}

func (s *fixture) store(writes []Write) {
	for _, w := range writes {
		s.log = append(s.log, w.Records...)
		s.CompleteWrite(w, true)
	}
}

// compacted returns the log with log[:first] compacted.
func compacted(log []consumer.Record, first int) (kept []consumer.Record) {
	last := map[string]int{}
	for i, r := range log[:first] {
		last[string(r.Key)] = i
	}
	for i, r := range log {
		if i >= first || last[string(r.Key)] == i {
			kept = append(kept, r)
		}
	}
	return kept
}

func replayed(t *testing.T, log []consumer.Record) *Group {
	t.Helper()
	g := NewGroup("g")
	for _, r := range log {
		if id, ours, err := GroupOf(r.Key); id != "g" || !ours || err != nil {
			t.Fatalf("GroupOf(%x) = %q, %v, %v", r.Key, id, ours, err)
		}
		if err := g.Replay(r.Key, r.Value); err != nil {
			t.Fatal(err)
		}
	}
	g.Loaded(time.Time{}, DefaultOptions())
	return g
}

// A replay restores the state however far compaction has progressed, and full compaction leaves few
// records.
func TestAReplayFindsTheState(t *testing.T) {
	testenv.Slow(t)
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	s, model, deltas := newFixture(), flat{}, 0
	for serial := uint64(1); serial <= 400; serial++ {
		next := batch.Offset(50 + serial)
		c := Change{FencingToken: s.token, Serial: serial, State: model.change(rng, next)}
		if a := s.exchange(Exchange{Changes: []Change{c}}); a.Changes[0] != Granted {
			t.Fatalf("change %d is refused: %v", serial, a)
		}
		want, deltasNow := model.state(next), s.partitions[Partition{}].deltas
		deltas = max(deltas, deltasNow)
		for _, g := range []*Group{s.Group, replayed(t, compacted(s.log, rng.IntN(len(s.log)+1)))} {
			if got := g.Describe(oneTopic{}).Partitions[0].State; got.String() != want.String() {
				t.Fatalf("after change %d the state is\n%+v, want\n%+v", serial, got, want)
			}
		}
	}
	s.log = compacted(s.log, len(s.log))
	if deltas != deltasMax || len(s.log) != 2+2+deltasMax {
		t.Errorf("up to %d deltas in a row leave %d records", deltas, len(s.log))
	}
	s.Group = replayed(t, s.log)
	s.store(s.Remove(func(assignor.TopicID) bool { return true }))
	live := slices.DeleteFunc(compacted(s.log, len(s.log)), func(r consumer.Record) bool { return r.Value == nil })
	if len(live) != 2 || len(replayed(t, s.log).partitions) > 0 || s.stateBytes != 0 {
		t.Errorf("a removal leaves %d records and %d bytes", len(live), s.stateBytes)
	}
}

// A failed claim may be in the log. It must not hide later changes made with the previous fencing
// token.
func TestAClaimThatFailsMayBeInTheLog(t *testing.T) {
	s, many := newFixture(), Builder{}
	for i := range batch.Offset(2 * spansFew) {
		many.Add(Span{First: 2 * i, Last: 2 * i, Phase: Acquired, Count: 1})
	}
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 1, State: many.State(100)}}})
	_, writes := s.Exchange(&Exchange{Claims: []Claim{{LeaderEpoch: 3}}}, s.moment(), s.newToken, false)
	s.log = append(s.log, writes[0].Records...)
	s.CompleteWrite(writes[0], false)
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 2, State: State{Next: 200}}}})
	if got := replayed(t, s.log).Describe(oneTopic{}).Partitions[0].State.Next; got != 200 {
		t.Errorf("a replay finds the group at %d", got)
	}
}

func TestStateChangesAreFenced(t *testing.T) {
	s := newFixture()
	change := func(token Token, serial uint64, isSnapshot bool, want Verdict) {
		t.Helper()
		c := Change{FencingToken: token, Serial: serial, IsSnapshot: isSnapshot, State: State{Next: batch.Offset(serial)}}
		if got := s.exchange(Exchange{Changes: []Change{c}}).Changes[0]; got != want {
			t.Errorf("%+v returned %d, want %d", c, got, want)
		}
	}
	change(s.token, 1, false, Granted)
	change(s.token, 1, false, Retry) // duplicate
	change(s.token, 3, false, Retry) // predecessor lost
	change(s.token, 4, true, Granted)
	change(s.token, 2, true, Retry) // late
	change(s.token, 0, false, Granted)
	if got := s.exchange(Exchange{Claims: []Claim{{LeaderEpoch: 2}}}).Claims[0]; got.Verdict != Fenced {
		t.Errorf("an older leader gets %+v", got)
	}
	newer := Claim{LeaderEpoch: 4, PrevEpoch: &EpochEnd{Epoch: 2}}
	if got := s.exchange(Exchange{Claims: []Claim{newer}}).Claims[0]; got.Verdict != NeedsEpochEnd || got.PrevEpoch != 3 {
		t.Errorf("a claim with the end of the wrong epoch got %+v", got)
	}
	newer.PrevEpoch = &EpochEnd{Epoch: 3, End: batch.NoOffset}
	if got := s.exchange(Exchange{Claims: []Claim{newer}}).Claims[0]; got.State.Next != 4 {
		t.Errorf("a newer leader gets %+v", got)
	}
	change(s.token, 5, true, Fenced)
	change(s.token, 0, false, Fenced)
}

// goldenMember is the value of a member record without the optional assignment.
const goldenMember = "0000000000010000000001026303" + "2f68020274"

// golden holds records as FORMAT.md specifies them: a group, a member, a snapshot, totals and a
// delta.
var golden = [][2]string{
	{"4301000167", "000000000001"},
	{"430200016700016d", goldenMember + "02" + "00000000000000000000000000000000" + "0200000000" + "00"},
	{
		"4303000167" + "00000000000000000000000000000000" + "0000000000",
		"0000" + "0000000000000002" + "0000000000000001" + "0000000000000001" + "00000003" +
			"0a02" + "02010101" + "00" + "01000203" + "d00f",
	},
	{"4304000167" + "00000000000000000000000000000000" + "00000000", "0000" + "00000001" + "01020304050602"},
	{
		"4303000167" + "00000000000000000000000000000000" + "0000000001",
		"0000" + "0000000000000002" + "0000000000000002" + "0b02" + "02000000" + "00" + "07000402" + "00",
	},
}

func TestRecordFormatIsStable(t *testing.T) {
	var log []consumer.Record
	for _, r := range golden {
		key, _ := hex.DecodeString(r[0])
		value, _ := hex.DecodeString(r[1])
		log = append(log, consumer.Record{Key: key, Value: value})
	}
	due := Span{First: 5, Last: 5, Phase: Released, Count: 3, Due: 1000}
	want := NewState(11, Span{First: 3, Last: 3, Phase: Acquired, Count: 1}, due,
		Span{First: 10, Last: 10, Phase: Rejected, Count: 2})
	d := replayed(t, log).Describe(oneTopic{})
	if !reflect.DeepEqual(d.Partitions[0].State, want) || d.Members[0].ClientHost != "/h" {
		t.Errorf("the group is %+v", d)
	}
	s := newFixture()
	s.exchange(Exchange{Changes: []Change{{
		FencingToken: s.token, Serial: 1, State: NewState(10, Span{First: 2, Last: 3, Phase: Acquired, Count: 1}, due),
		Totals: &Totals{1, 2, 3, 4, Drop{5, 6, DropRetention}},
	}}})
	if got := compacted(s.log, len(s.log)); !reflect.DeepEqual(got, log[:4]) {
		t.Errorf("the records are\n%x, want\n%x", got, log[:4])
	}
	for _, r := range log {
		for n := range len(r.Value) {
			if err := NewGroup("g").Replay(r.Key, r.Value[:n:n]); errors.Is(err, errRecord) ==
				(hex.EncodeToString(r.Value[:n]) == goldenMember) {
				t.Errorf("replaying %d bytes of the value of %x returned %v", n, r.Key, err)
			}
		}
	}
}

// FuzzState checks that every decoded state is valid and survives a round trip through MarshalText.
func FuzzState(f *testing.F) {
	f.Add(NewState(9, Span{First: 1, Last: 4, Phase: Suspect, Count: 2, Due: 77}).appendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := readState(b)
		if err != nil {
			return
		}
		from := batch.Offset(0)
		for span := range s.All() {
			if span.First < from || span.Last < span.First || span.Last >= s.Next {
				t.Fatalf("%x is read as %+v", b, s)
			}
			from = span.Last + 1
		}
		var again State
		text, _ := s.MarshalText()
		if err := again.UnmarshalText(text); err != nil || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v arrives as %+v, %v", s, again, err)
		}
	})
}
