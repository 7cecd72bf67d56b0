package ids

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// This file chooses the seeds of a test. The order of goroutines decides whether a rare effect occurs, so a test adds
// seeds before it concludes that a feature does nothing.

// furtherSeedsMax bounds the added seeds. The rarest effects occur about once in a seed that has their feature, so
// all of these miss one in fewer than one of 1,000 cases.
const furtherSeedsMax = 8

// playSeeds calls play for each seed, and fails if a feature has had no effect in any. play returns the finished run.
func playSeeds(t *testing.T, play func(t *testing.T, seed uint64) *run) {
	all, next := &tally{counts: map[effect]int{}}, uint64(0)
	playOne := func(t *testing.T, seed uint64) {
		if r := play(t, seed); !t.Failed() {
			all.addFeatures(r)
		}
	}
	goesOn := t.Run("planned", func(t *testing.T) {
		for seed := range seeds.First(cmp.Or(*seedCount, seedBlock)) {
			next = seed + 1
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
				t.Parallel()
				playOne(t, seed)
			})
		}
	})
	var missing []effect
	if goesOn {
		missing = all.complete(next, func(seed uint64) bool {
			isSelected := false // by -run
			return t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
				isSelected = true
				playOne(t, seed)
			}) && isSelected
		})
	}
	t.Log("effects:", all.counts)
	for _, e := range missing {
		t.Errorf("no seed has shown an effect of %s, so the test says nothing about it", e)
	}
}

// effect is something that a feature does. Only a feature with several effects names them.
type effect struct {
	feature feature
	name    string
}

func (e effect) String() string { return strings.TrimSpace(string(e.feature) + " " + e.name) }

// tally adds up the effects of a test's seeds.
type tally struct {
	mu     sync.Mutex
	counts map[effect]int
}

func (all *tally) add(e effect, n int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.counts[e] += n
}

// missing returns the effects that some seed has counted, and that none has had.
func (all *tally) missing() []effect {
	all.mu.Lock()
	defer all.mu.Unlock()
	byName := func(a, b effect) int { return cmp.Compare(a.String(), b.String()) }
	return slices.DeleteFunc(slices.SortedFunc(maps.Keys(all.counts), byName),
		func(e effect) bool { return all.counts[e] > 0 })
}

// complete plays the seeds from next on that have the feature of a missing effect, and returns the effects that are
// still missing after furtherSeedsMax. It gives no verdict if play returns false.
func (all *tally) complete(next uint64, play func(seed uint64) bool) []effect {
	for played := 0; ; next++ {
		missing := all.missing()
		if len(missing) == 0 || played == furtherSeedsMax {
			return missing
		}
		if !featuresOf(next).has(missing[0].feature) {
			continue // Each block of seeds draws every feature.
		}
		if !play(next) {
			return nil
		}
		played++
	}
}

func TestAMissingEffectGetsFurtherSeeds(t *testing.T) {
	if isOmitted(overlaps) {
		t.Skip("no seed has the feature of this test")
	}
	for _, c := range []struct{ occursIn, played, missing int }{
		{0, 0, 0}, {3, 3, 0}, {furtherSeedsMax, furtherSeedsMax, 0}, {furtherSeedsMax + 1, furtherSeedsMax, 1},
	} {
		rare, played := effect{feature: overlaps}, 0
		all := &tally{counts: map[effect]int{{feature: reuse}: 5}}
		note := func() { all.add(rare, max(1+played-c.occursIn, 0)) }
		note()
		missing := all.complete(seedBlock, func(seed uint64) bool {
			if !featuresOf(seed).has(rare.feature) {
				t.Errorf("seed %d lacks the feature", seed)
			}
			played++
			note()
			return true
		})
		if played != c.played || len(missing) != c.missing {
			t.Errorf("%+v: %v is missing after %d further seeds", c, missing, played)
		}
	}
}
