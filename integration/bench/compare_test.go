package main

import (
	"math/rand/v2"
	"testing"
)

// turnsOf makes turns of a noisy machine that also drifts: each run has the noise, and this server
// is a factor faster.
func turnsOf(rng *rand.Rand, n int, noise, factor float64) [][contendersMax]float64 {
	turns := make([][contendersMax]float64, n)
	speed := 1e6
	for i := range turns {
		for _, who := range runOrder([]int{thisServer, otherServer, otherAgain}, i) {
			speed *= 0.99
			turns[i][who] = speed * (1 + noise*rng.NormFloat64())
			if who == thisServer {
				turns[i][who] *= factor
			}
		}
	}
	return turns
}

// TestVerdicts holds compare against servers whose difference is known: one that is as fast is
// rarely called slower, one that is much slower nearly always.
func TestVerdicts(t *testing.T) {
	const trials, noise = 2000, 0.05
	rng := rand.New(rand.NewPCG(7, 12)) // the seed is constant, so the counts are
	for _, c := range []struct {
		runs     int
		factor   float64
		more     bool
		verdict  string
		min, max float64 // share of the trials
	}{
		{6, 1, true, verdictWorse, 0, 0.08},
		{6, 1, true, verdictBetter, 0, 0.08},
		{12, 1, true, verdictWorse, 0, 0.03},
		{6, 0.85, true, verdictWorse, 0.9, 1},
		{12, 0.9, true, verdictWorse, 0.9, 1},
		{6, 1.18, true, verdictBetter, 0.9, 1},
		{6, 1.18, false, verdictWorse, 0.9, 1}, // of a time, more is worse
		{4, 0.5, true, verdictFew, 1, 1},
	} {
		met := 0
		for range trials {
			if compare(turnsOf(rng, c.runs, noise, c.factor), c.more).verdict == c.verdict {
				met++
			}
		}
		if share := float64(met) / trials; share < c.min || share > c.max {
			t.Errorf("%d turns, factor %.2f: %q in %.3f of the trials, want %.2f to %.2f",
				c.runs, c.factor, c.verdict, share, c.min, c.max)
		}
	}
}

// TestCompare follows the figures of one comparison.
func TestCompare(t *testing.T) {
	c := compare([][contendersMax]float64{
		{50, 100, 101}, {51, 100, 99}, {49, 100, 102}, {50, 100, 98}, {50, 100, 100},
	}, true)
	if c.this != 50 || c.other != 100 || c.ratio != 0.5 || c.itself != 1 || c.itselfLow != 0.98 ||
		c.itselfHigh != 1.02 || c.behind != 5 || c.ahead != 0 || c.verdict != verdictWorse {
		t.Errorf("%+v", c)
	}
	if c := compare([][contendersMax]float64{
		{995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000},
	}, true); c.verdict != verdictSame {
		t.Errorf("half a percent: %+v", c)
	}
	if c := compare(make([][contendersMax]float64, 5), false); c.verdict != verdictSame || c.ratio != 1 {
		t.Errorf("nothing and nothing: %+v", c)
	}
}

// TestOrders: everybody is in each place equally often, and each order is followed by its mirror.
func TestOrders(t *testing.T) {
	var orders [2 * contendersMax][]int
	for i := range orders {
		orders[i] = runOrder([]int{0, 1, 2}, i)
	}
	var places [contendersMax][contendersMax]int
	for i, order := range orders {
		for place, who := range order {
			places[who][place]++
			if mirror := orders[i^1][contendersMax-1-place]; mirror != who {
				t.Errorf("order %d is not the mirror of %d", i, i^1)
			}
		}
	}
	for who := range places {
		for place, times := range places[who] {
			if times != len(orders)/contendersMax {
				t.Errorf("contender %d is %d times in place %d", who, times, place)
			}
		}
	}
}
