package share

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// dense is a model of a state with one element for each offset.
type dense []Span

func (d dense) state() State {
	var b Builder
	for _, span := range d {
		if span.Phase != Done {
			b.Add(span)
		}
	}
	return b.State(batch.Offset(len(d)))
}

// change appends fresh records, and changes each existing record with probability 1/oneIn.
func (d *dense) change(rng *rand.Rand, fresh, oneIn int) State {
	var b Builder
	old := len(*d)
	*d = append(*d, make(dense, fresh)...)
	for i := range *d {
		if at := batch.Offset(i); i >= old || rng.IntN(oneIn) == 0 {
			(*d)[i] = Span{
				First: at, Last: at, Due: clock.UnixMs(rng.IntN(1000)), SparedBelow: at % 3 * (1000 - at%1000), Count: 1,
				Phase: Phase(rng.IntN(int(Orphaned) + 1)),
			}
			b.Add((*d)[i])
		}
	}
	return b.State(batch.Offset(len(*d)))
}

func (d dense) check(t *testing.T, s State) {
	t.Helper()
	got := make(dense, s.Next)
	for span := range s.All() {
		for at := span.First; at <= span.Last; at++ {
			got[at] = span
		}
	}
	if !slices.EqualFunc(got, d, func(a, b Span) bool { return a.sameState(b) || a.Phase == Done && b.Phase == Done }) {
		t.Fatalf("the state has %d records below %d, and differs from the model with %d below %d", s.Len(), s.Next,
			d.state().Len(), len(d))
	}
}

func TestPagedStatesMatchTheirModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	var model dense
	var s State
	for range seeds.Count(200) {
		before := s
		s = s.With(model.change(rng, rng.IntN(100), 1<<rng.IntN(12)))
		first, now := rng.IntN(len(model)/4+1), clock.UnixMs(rng.IntN(1100))
		s = s.Since(batch.Offset(first))
		var want Stats
		for i, span := range model {
			switch {
			case span.Phase == Acquired:
				want.Acquired++
			case span.Phase.IsDead():
				want.Dead++
			case span.Phase == Done || i < first:
				model[i].Phase = Done
			case span.Due > now:
				want.Waiting++
			default:
				want.Ready++
			}
		}
		model.check(t, s)
		model.check(t, before.With(before.changeTo(s)))
		if got := s.Stats(now); got != want || NewState(s.Next, s.Due(now, 500)...).Len() != min(want.Ready, 500) {
			t.Fatalf("the stats are %+v, want %+v", got, want)
		}
		if len(s.pages) > 1+s.spans/(pageSpans/2) {
			t.Fatalf("%d spans take %d pages", s.spans, len(s.pages))
		}
	}
}

func live(log []consumer.Record) []consumer.Record {
	return slices.DeleteFunc(compacted(log, len(log)), func(r consumer.Record) bool { return r.Value == nil })
}

func largeFixture(rng *rand.Rand) (s *fixture, model dense) {
	s = newFixture()
	change := model.change(rng, snapshotSpansMax*5/4, 1)
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 1, State: change}}})
	return s, model
}

// A replay restores a large state across sweeps, claims and restarts, however far compaction has
// progressed.
func TestAReplayFindsALargeState(t *testing.T) {
	seeds.Long(t)
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	s, model := largeFixture(rng)
	for range 50 {
		if rng.IntN(8) == 0 {
			s.token = s.exchange(Exchange{Claims: []Claim{{LeaderEpoch: 3}}}).Claims[0].FencingToken
		}
		c := Change{FencingToken: s.token, Serial: s.partitions[Partition{}].serial + 1, IsSnapshot: rng.IntN(8) == 0}
		c.State = model.change(rng, rng.IntN(100), 10<<rng.IntN(4))
		if c.IsSnapshot {
			c.State = model.state()
		}
		a := s.exchange(Exchange{Changes: []Change{c}})
		if bytes := len(s.log[len(s.log)-1].Value); a.Changes[0] != Granted || bytes > 400_000 {
			t.Fatalf("a change returned %v and wrote %d bytes", a, bytes)
		}
		s.log = compacted(s.log, len(s.log)-rng.IntN(3))
		if rng.IntN(4) == 0 {
			s.Group = replayed(t, s.log)
		}
		model.check(t, s.Progress(s.topics)[0].State)
	}
	model.check(t, replayed(t, live(s.log)).Progress(s.topics)[0].State)
	removed := &fixture{Group: replayed(t, s.log), log: slices.Clone(s.log)}
	removed.store(removed.Remove(func(assignor.TopicID) bool { return true }))
	if n := len(live(removed.log)); n != 2 || len(replayed(t, removed.log).partitions) > 0 {
		t.Errorf("a removal leaves %d records", n)
	}
	clear(model[10:])
	s.exchange(Exchange{Changes: []Change{{FencingToken: s.token, Serial: 99, IsSnapshot: true, State: model.state()}}})
	model.check(t, replayed(t, s.log).Progress(s.topics)[0].State)
	if len(live(s.log)) != 4 {
		t.Errorf("a state that is small again has %d records", len(live(s.log)))
	}
}

// TestAFailedWriteOfALargeStateIsRepeated: a replay must find the same state whether the log has that write or not.
func TestAFailedWriteOfALargeStateIsRepeated(t *testing.T) {
	for _, isInLog := range []bool{false, true} {
		rng := rand.New(rand.NewPCG(1, 0))
		s, model := largeFixture(rng)
		failed := Exchange{Changes: []Change{{FencingToken: s.token, Serial: 2, State: model.change(rng, 0, 100)}}}
		_, writes := s.Exchange(&failed, s.moment(), s.newToken, false)
		s.CompleteWrite(writes[0], false)
		if isInLog {
			s.log = append(s.log, writes[0].Records...)
		}
		s.exchange(Exchange{Claims: []Claim{{LeaderEpoch: 3}}})
		model.check(t, s.exchange(Exchange{Claims: []Claim{{LeaderEpoch: 3}}}).Claims[0].State)
		model.check(t, replayed(t, s.log).Progress(s.topics)[0].State)
	}
}
