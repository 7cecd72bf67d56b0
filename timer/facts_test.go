package timer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	factKeyCount = 30
	// lastChangeKey has the number of the last change, which tells what a power cut has left.
	lastChangeKey = "last"
)

// factHistory applies random changes to a schedule, and to a model when they are durable.
type factHistory struct {
	*fixture
	rng *rand.Rand

	changes []staging.Facts
	flushed int // the number of changes that no power cut may lose
	applied int // the number of changes in the model

	facts map[string]string
	timed map[string]staging.WakeUp
	woken []string // the values of the wake-ups that must have been delivered
}

func factKeyOf(n int) string { return fmt.Sprintf("fact%02d", n) }

func (h *factHistory) step() {
	switch p := h.rng.IntN(100); {
	case p < 50:
		h.write()
	case p < 60:
		h.runOnce()
	case p < 68:
		h.commit()
		h.flushed = len(h.changes)
	case p < 78:
		h.verify()
		h.advance(UnixMs(h.rng.IntN(300)))
		h.verify()
	case p < 81:
		h.must(h.s.Checkpoint(h.rng.IntN(2) == 0))
	case p < 86:
		h.crash(h.rng.Float64(), h.rng)
		h.dropLost()
	case p < 89:
		h.restart()
		h.verify()
	case p < 92:
		h.commit()
		h.must(h.s.Close())
		h.must(h.index.Drop(5))
		h.openSchedule()
		h.verify()
	case p < 96:
		h.cleanWithCrash(1+h.rng.IntN(60), h.rng.Float64(), h.rng)
		h.dropLost()
	default:
		_, err := h.tryClean(h.cleaning(func() { []func(){h.write, h.commit, h.idle}[h.rng.IntN(3)]() }))
		h.must(err)
		h.verify()
	}
}

func (h *factHistory) write() {
	now, number := clock.ToMs(h.clock.Now()), len(h.changes)+1
	f := staging.Facts{Keep: []staging.Fact{{Key: lastChangeKey, Value: []byte(strconv.Itoa(number))}}}
	sizes := []int{0, 20, index.InlineBytesMax, index.InlineBytesMax + 1, 3000}
	for i := range h.rng.IntN(8) {
		key, id := factKeyOf(h.rng.IntN(factKeyCount)), fmt.Sprint("run", h.rng.IntN(8))
		text := fmt.Sprint(number, "-", i, " ")
		switch h.rng.IntN(8) {
		case 0, 1:
			f.Forget = append(f.Forget, key)
		case 2:
			f.Cancel = append(f.Cancel, id)
		case 3:
			wait := UnixMs(h.rng.IntN(2) * h.rng.IntN(1000))
			f.WakeUps = append(f.WakeUps, staging.WakeUp{ID: id, Value: []byte(text), Due: now + wait})
			h.due[text] = now + wait
		default:
			size := sizes[h.rng.IntN(len(sizes))]
			f.Keep = append(f.Keep, staging.Fact{Key: key, Value: []byte(strings.Repeat(text, size)[:size])})
		}
	}
	b, _, err := f.Build(now)
	h.must(err)
	_, _, err = h.staging.Append(b, h.epoch)
	h.must(err)
	h.changes = append(h.changes, f)
}

// dropLost drops the changes that a power cut has lost.
func (h *factHistory) dropLost() {
	h.idle()
	value, _, err := h.s.Fact(lastChangeKey)
	h.must(err)
	kept, _ := strconv.Atoi(string(value)) // It is 0 without a change.
	if kept < h.flushed {
		h.t.Fatalf("%d changes are left, and %d were flushed", kept, h.flushed)
	}
	h.changes = h.changes[:kept]
	h.verify()
}

// updateModel relies on a clock that moves only while the model has all changes.
func (h *factHistory) updateModel() {
	now := clock.ToMs(h.clock.Now())
	for _, f := range h.changes[h.applied:] {
		for _, key := range f.Forget {
			delete(h.facts, key)
		}
		for _, one := range f.Keep {
			h.facts[one.Key] = string(one.Value)
		}
		for _, id := range f.Cancel {
			delete(h.timed, id)
		}
		for _, w := range f.WakeUps {
			if w.Due > now {
				h.timed[w.ID] = w
			} else {
				h.woken = append(h.woken, string(w.Value))
			}
		}
	}
	h.applied, h.flushed = len(h.changes), len(h.changes)
	for id, w := range h.timed {
		if w.Due <= now {
			h.woken = append(h.woken, string(w.Value))
			delete(h.timed, id)
		}
	}
}

// verify makes the schedule idle, and compares it with the model.
func (h *factHistory) verify() {
	h.t.Helper()
	h.idle()
	h.updateModel()
	for n := range factKeyCount {
		want, exists := h.facts[factKeyOf(n)]
		got, ok, err := h.s.Fact(factKeyOf(n))
		if err != nil || ok != exists || string(got) != want {
			h.t.Fatalf("%s is %.30q, %v, %v; want %.30q, %v", factKeyOf(n), got, ok, err, want, exists)
		}
	}
	h.checkPositions()
	h.checkKeys("", "z", factKeyCount+1)
	h.checkView()
	h.checkKeys(factKeyOf(h.rng.IntN(factKeyCount)), factKeyOf(h.rng.IntN(factKeyCount)), 1+h.rng.IntN(10))
	var delivered []string
	for _, r := range h.delivered() {
		delivered = append(delivered, r.value)
	}
	slices.Sort(delivered)
	slices.Sort(h.woken)
	if !slices.Equal(delivered, h.woken) || h.s.Pending() != int64(len(h.timed)) {
		h.t.Fatalf("%.20q are delivered and %d pending, want %q and %d", delivered, h.s.Pending(), h.woken,
			len(h.timed))
	}
}

// checkPositions verifies that no read of a fact has to search its batch.
func (h *factHistory) checkPositions() {
	for key := range h.facts {
		f, err := h.index.Fact(5, key)
		h.must(err)
		if !f.IsLarge {
			continue
		}
		rec, err := h.staging.ReadWithin(nil, f.Entry.Base(), int(f.Entry.At), int(f.Entry.Length))
		if err != nil || !staging.IsAt(&f.Entry, rec) {
			h.t.Fatalf("%s is not at byte %d of its batch: %v", key, f.Entry.At, err)
		}
	}
}

func (h *factHistory) checkView() {
	got := map[string]string{}
	h.must(h.s.ViewFacts(h.t.Context(), func(v *FactView) error {
		err := v.Scan("", "z", func(key string, value []byte) bool { got[key] = string(value); return true })
		for n := factKeyCount - 1; n >= 0 && err == nil; n -= 3 {
			value, ok, readErr := v.Fact(factKeyOf(n))
			if want, exists := h.facts[factKeyOf(n)]; ok != exists || string(value) != want {
				h.t.Fatalf("a view has %.30q, %v for %s; want %.30q", value, readErr, factKeyOf(n), want)
			}
			err = readErr
		}
		return err
	}))
	if !maps.Equal(got, h.facts) {
		h.t.Fatalf("a scan gives %.30q, want %.30q", got, h.facts)
	}
}

func (h *factHistory) checkKeys(from, to string, limit int) {
	var got []string
	h.must(h.s.FactKeys(from, to, func(key string) bool { got = append(got, key); return len(got) < limit }))
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(h.facts)), func(k string) bool { return k < from || k >= to })
	if !slices.Equal(got, want[:min(limit, len(want))]) {
		h.t.Fatalf("the first %d keys in [%q, %q) are %q, want those of %q", limit, from, to, got, want)
	}
}

// checkCleaned verifies that the staging log has each fact once, and no replaced or forgotten one.
func (h *factHistory) checkCleaned() {
	var got []string
	h.must(h.staging.Batches(h.staging.Start(), h.staging.End(), func(b batch.Batch) error {
		if b.Kind() != batch.KindStaged {
			return nil
		}
		for _, r := range readAll(h.t, b) {
			if strings.HasPrefix(r.Key, "fact") || r.Key == lastChangeKey {
				got = append(got, r.Key)
			}
		}
		return nil
	}))
	slices.Sort(got)
	if want := slices.Sorted(maps.Keys(h.facts)); !slices.Equal(got, want) {
		h.t.Fatalf("the cleaned staging log has the facts %q, want %q", got, want)
	}
}

func TestFactsMatchAModel(t *testing.T) {
	for seed := range seeds.Many(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &factHistory{
				fixture: newFixture(t, Options{Resources: resourcesFor(seed)}), rng: rand.New(rand.NewPCG(seed, 7)),
				facts: map[string]string{}, timed: map[string]staging.WakeUp{},
			}
			for range 200 {
				h.step()
			}
			h.verify()
			h.checkIndex()
			h.advance(1000)
			h.verify()
			h.clean()
			h.verify()
			h.checkCleaned()
		})
	}
}
