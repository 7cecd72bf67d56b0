package timer

import (
	"errors"
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

var crashSeed = flag.Uint64("timer.seed", 0, "seed of the one random history to run; 0 runs many")

// plainHistory drives one partition through random restarts, power cuts, retention and clock steps,
// and tracks which records were acknowledged.
type plainHistory struct {
	*fixture
	rng *rand.Rand

	durable   map[string]UnixMs // staged and flushed: must be delivered once
	staged    map[string]UnixMs // staged, not flushed: may be lost by a crash
	aged      map[string]bool   // deliveries that retention deleted
	crashes   int
	rebuilds  int
	agedTimes int
	cleanings int
}

func newHistory(t *testing.T, seed uint64) *plainHistory {
	rng := rand.New(rand.NewPCG(seed, 99))
	windowMax := []int{0, 50, 500}[rng.IntN(3)]
	return &plainHistory{
		fixture: newFixture(t, Options{WindowMax: windowMax, Resources: resourcesFor(seed)}), rng: rng,
		durable: make(map[string]UnixMs), staged: make(map[string]UnixMs),
		aged: make(map[string]bool),
	}
}

// step performs one random action.
func (s *plainHistory) step() {
	switch p := s.rng.IntN(103); {
	case p >= 100:
		s.clean()
	case p < 30:
		s.write()
	case p < 45:
		s.runOnce()
	case p < 60:
		s.flush()
	case p < 80:
		s.advance(UnixMs(s.rng.IntN(200)))
	case p < 83:
		s.clock.Set(s.clock.Now().Add(-UnixMs(s.rng.IntN(3000)).Sub(0)))
	case p < 85:
		s.plain()
	case p < 90:
		s.settle()
	case p < 94:
		s.retain()
	case p < 95:
		s.must(s.s.Checkpoint(s.rng.IntN(2) == 0))
	case p < 97:
		s.powerCut([]float64{0, 0.5, 1}[s.rng.IntN(3)])
	case p < 98:
		s.flush()
		s.restart()
		s.checkNowDone()
	default:
		s.rebuildIndex()
	}
}

// clean runs a cleaning pass, either interleaved with other actions or ended by a power cut.
func (s *plainHistory) clean() {
	if s.rng.IntN(2) == 0 && s.cleanWithCrash(1+s.rng.IntN(100), s.rng.Float64(), s.rng) {
		s.reopened()
		return
	}
	r := s.cleaning(func() {
		switch s.rng.IntN(4) {
		case 0:
			s.write()
		case 1:
			s.flush()
		case 2:
			s.runOnce()
		default:
			s.advance(UnixMs(s.rng.IntN(50)))
		}
	})
	left, pace := s.rng.IntN(60), r.Pace // Some passes are interrupted.
	r.Pace = func(n int) error {
		left--
		if left == 0 {
			return errInterrupted
		}
		return pace(n)
	}
	res, err := s.tryClean(r)
	if errors.Is(err, errInterrupted) {
		err = nil
	}
	s.must(err)
	if res.Done {
		s.cleanings++
	}
	s.flush()
}

func (s *plainHistory) write() {
	waits := make([]UnixMs, 1+s.rng.IntN(20))
	for i := range waits {
		switch s.rng.IntN(5) {
		case 0:
			waits[i] = plainRecord
		case 1:
			waits[i] = -UnixMs(s.rng.IntN(1000))
		case 2:
			waits[i] = UnixMs(s.rng.IntN(200_000))
		default:
			waits[i] = UnixMs(s.rng.IntN(1000))
		}
	}
	now := clock.ToMs(s.clock.Now())
	first := s.nextValue
	s.stageIn(allCodecs[s.rng.IntN(len(allCodecs))], waits...)
	for v := first; v < s.nextValue; v++ {
		s.staged[valueOf(v)] = max(s.due[valueOf(v)], now) // A past time is due now.
	}
}

// flush makes both logs durable and runs a step.
func (s *plainHistory) flush() {
	s.commit()
	s.acknowledge()
	s.runOnce()
}

// acknowledge marks all staged records as durable.
func (s *plainHistory) acknowledge() {
	maps.Copy(s.durable, s.staged)
	clear(s.staged)
}

func (s *plainHistory) settle() {
	b, _, err := s.s.Settle(s.partitionLog.FlushedEnd(), nil)
	s.must(err)
	if b != nil {
		_, _, err = s.staging.Append(b, s.epoch)
		s.must(err)
	}
}

// retain simulates retention by deleting the settled deliveries.
func (s *plainHistory) retain() {
	s.must(s.partitionLog.Roll())
	to := s.s.SettledTo()
	if to <= s.partitionLog.Start() || to > s.partitionLog.FlushedEnd() {
		return
	}
	before := make(map[string]bool)
	for _, r := range s.delivered() {
		before[r.value] = true
	}
	s.must(s.partitionLog.AdvanceStart(to))
	for _, r := range s.delivered() {
		delete(before, r.value)
	}
	for v := range before {
		if s.aged[v] {
			s.t.Fatalf("record %s was delivered again after its delivery aged out", v)
		}
		s.aged[v] = true
	}
	s.agedTimes++
}

// powerCut simulates a crash, which may lose unflushed records.
func (s *plainHistory) powerCut(keep float64) {
	s.crash(keep, s.rng)
	s.reopened()
}

// reopened updates the model after a power cut and checks that no acknowledged record was lost.
func (s *plainHistory) reopened() {
	s.crashes++
	kept := make(map[string]bool)
	err := s.staging.Batches(s.staging.Start(), s.staging.End(), func(b batch.Batch) error {
		if b.Kind() == batch.KindStaged {
			for _, r := range readAll(s.t, b) {
				kept[r.Value] = true
			}
		}
		return nil
	})
	s.must(err)
	for v := range s.staged {
		if !kept[v] {
			delete(s.due, v)
			delete(s.staged, v)
		}
	}
	s.acknowledge()
	for _, r := range s.delivered() {
		kept[r.value] = true // Cleaning may have removed the staged record.
	}
	for v := range s.durable {
		if !kept[v] && !s.aged[v] {
			s.t.Fatalf("acknowledged record %s is lost", v)
		}
	}
	s.checkNowDone()
}

// rebuildIndex drops the index and reopens the schedule.
func (s *plainHistory) rebuildIndex() {
	s.flush()
	s.must(s.s.Close())
	s.must(s.index.Drop(5))
	s.openSchedule()
	s.rebuilds++
	s.checkNowDone()
}

func (s *plainHistory) lastDue() (last UnixMs) {
	for _, due := range s.durable {
		last = max(last, due)
	}
	return last
}

// checkNowDone checks that all due-now records below NowDone are delivered, and that NowDone has
// reached the first undelivered one.
func (s *plainHistory) checkNowDone() {
	delivered := make(map[entry.Position]bool)
	for _, r := range s.delivered() {
		delivered[r.position] = true
	}
	outstanding, done := Offset(-1), s.s.NowDone()
	err := s.staging.Batches(s.staging.Start(), s.s.Applied().Staging, func(b batch.Batch) error {
		if b.Kind() != batch.KindStaged {
			return nil
		}
		entries, err := staging.AppendEntries(nil, b)
		for i, r := range readAll(s.t, b) {
			e := entries[i]
			if !e.Flags.Has(entry.DueNow) || delivered[e.Position] || s.aged[r.Value] {
				continue
			}
			if e.Offset < done {
				s.t.Fatalf("NowDone is %d, %s was due at its append and is not delivered", done,
					e.Position)
			}
			if outstanding < 0 {
				outstanding = e.Base()
			}
		}
		return err
	})
	s.must(err)
	if outstanding >= 0 && done < outstanding {
		s.t.Fatalf("NowDone is %d, the first outstanding batch is %d", done, outstanding)
	}
}

// verify checks an idle schedule. Each durable record that is due was delivered once, no
// unacknowledged record was delivered, and the index equals a rebuilt one.
func (s *plainHistory) verify() {
	now := clock.ToMs(s.clock.Now())
	seen := make(map[string]bool)
	for _, r := range s.delivered() {
		if seen[r.value] || s.aged[r.value] {
			s.t.Fatalf("record %s was delivered twice", r.value)
		}
		seen[r.value] = true
		if _, ok := s.durable[r.value]; !ok {
			s.t.Fatalf("record %s was delivered and never acknowledged", r.value)
		}
	}
	for v, due := range s.durable {
		if due <= now && !seen[v] && !s.aged[v] {
			s.t.Fatalf("record %s due %d is not delivered at %d", v, due, now)
		}
	}
	s.checkNowDone()
	s.checkIndex()
}

func TestRandomHistories(t *testing.T) {
	testenv.Slow(t)
	chosen := []uint64{*crashSeed}
	if *crashSeed == 0 {
		chosen = slices.Collect(seeds.Many(60))
	}
	var crashes, rebuilds, aged, delivered, cleanings int
	var paths reached
	for _, seed := range chosen {
		ok := t.Run("", func(t *testing.T) {
			t.Logf("seed %d (run it alone with -timer.seed)", seed)
			s := newHistory(t, seed)
			for range 300 {
				s.step()
			}
			s.flush()
			s.idle()
			s.verify()
			s.clock.Set(max(clock.ToMs(s.clock.Now()), s.lastDue()).Time())
			s.idle()
			s.verify()
			if n := s.s.Pending(); n != 0 {
				t.Fatalf("%d pending at the end", n)
			}
			paths.add(s.reached)
			crashes += s.crashes
			rebuilds += s.rebuilds
			cleanings += s.cleanings
			aged += len(s.aged)
			delivered += len(s.durable)
		})
		if !ok {
			return
		}
	}
	t.Logf("%d crashes, %d rebuilds, %d cleanings, %d delivered, %d of them aged out", crashes,
		rebuilds, cleanings, delivered, aged)
	if *crashSeed != 0 || testenv.Short() {
		return // The minima are those of the full count.
	}
	paths.check(t)
	if crashes < 100 || cleanings < 50 || aged < 1000 || delivered < 20_000 {
		t.Fatal("the histories covered too few events")
	}
}
