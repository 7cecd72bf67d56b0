package main

import (
	"math/rand/v2"
	"testing"
)

// simulateRounds generates n rounds on a noisy machine that steadily slows down. The values of the
// binary under test are multiplied by factor.
func simulateRounds(rng *rand.Rand, n int, noise, factor float64) [][comparedRuns]float64 {
	rounds := make([][comparedRuns]float64, n)
	speed := 1e6
	for i := range rounds {
		for _, server := range runOrder([]int{thisServer, otherServer, otherAgain}, i) {
			speed *= 0.99
			rounds[i][server] = speed * (1 + noise*rng.NormFloat64())
			if server == thisServer {
				rounds[i][server] *= factor
			}
		}
	}
	return rounds
}

// TestVerdicts checks the error rates of compare. An equally fast binary must rarely be reported as
// worse, and a much slower one nearly always.
func TestVerdicts(t *testing.T) {
	const trials, noise = 2000, 0.05
	rng := rand.New(rand.NewPCG(7, 12)) // A fixed seed makes the counts deterministic.
	for _, c := range []struct {
		runs           int
		factor         float64
		higherIsBetter bool
		verdict        string
		min, max       float64 // share of the trials
	}{
		{6, 1, true, verdictWorse, 0, 0.08},
		{6, 1, true, verdictBetter, 0, 0.08},
		{12, 1, true, verdictWorse, 0, 0.03},
		{6, 0.85, true, verdictWorse, 0.9, 1},
		{12, 0.9, true, verdictWorse, 0.9, 1},
		{6, 1.18, true, verdictBetter, 0.9, 1},
		{6, 1.18, false, verdictWorse, 0.9, 1}, // A higher time is worse.
		{4, 0.5, true, verdictFew, 1, 1},
	} {
		met := 0
		for range trials {
			if compare(simulateRounds(rng, c.runs, noise, c.factor), c.higherIsBetter).verdict == c.verdict {
				met++
			}
		}
		if share := float64(met) / trials; share < c.min || share > c.max {
			t.Errorf("%d rounds, factor %.2f: %q in %.3f of the trials, want %.2f to %.2f",
				c.runs, c.factor, c.verdict, share, c.min, c.max)
		}
	}
}

// TestCompare checks the fields of a comparison.
func TestCompare(t *testing.T) {
	c := compare([][comparedRuns]float64{
		{50, 100, 101}, {51, 100, 99}, {49, 100, 102}, {50, 100, 98}, {50, 100, 100},
	}, true)
	if c.this != 50 || c.other != 100 || c.ratio != 0.5 || c.itself != 1 || c.itselfLow != 0.98 ||
		c.itselfHigh != 1.02 || c.behind != 5 || c.ahead != 0 || c.verdict != verdictWorse {
		t.Errorf("%+v", c)
	}
	if c := compare([][comparedRuns]float64{
		{995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000}, {995, 1000, 1000},
	}, true); c.verdict != verdictSame {
		t.Errorf("half a percent: %+v", c)
	}
	if c := compare(make([][comparedRuns]float64, 5), false); c.verdict != verdictSame || c.ratio != 1 {
		t.Errorf("all values zero: %+v", c)
	}
}

// TestOrders checks that each server runs in each position equally often, and that the orders come
// in mirrored pairs.
func TestOrders(t *testing.T) {
	var orders [2 * comparedRuns][]int
	for i := range orders {
		orders[i] = runOrder([]int{0, 1, 2}, i)
	}
	var places [comparedRuns][comparedRuns]int
	for i, order := range orders {
		for place, server := range order {
			places[server][place]++
			if mirror := orders[i^1][comparedRuns-1-place]; mirror != server {
				t.Errorf("order %d is not the mirror of %d", i, i^1)
			}
		}
	}
	for server := range places {
		for place, times := range places[server] {
			if times != len(orders)/comparedRuns {
				t.Errorf("server %d runs %d times in position %d", server, times, place)
			}
		}
	}
}
