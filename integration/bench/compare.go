package main

import (
	"fmt"
	"math"
	"slices"
)

// The indexes of the three runs in a round of -against.
const (
	thisServer = iota
	otherServer
	otherAgain
	comparedRuns
)

// verdictRoundsMin is the number of rounds that a verdict needs.
const verdictRoundsMin = 5

// differenceMin is the smallest relative difference that counts. Without it, a single byte would
// decide a metric that has no noise, such as a size on disk.
const differenceMin = 0.01

// The verdicts on a metric.
const (
	verdictSame   = "within the noise"
	verdictWorse  = "WORSE"
	verdictBetter = "better"
	verdictFew    = "too few runs"
)

// comparison summarizes one metric of both binaries over all rounds.
type comparison struct {
	this, other float64 // medians
	// ratio is the median, over the rounds, of this binary's value divided by the other binary's.
	// itself is the same for the other binary's second run divided by its first.
	ratio, itself         float64
	itselfLow, itselfHigh float64
	// noise is the median relative difference between the other binary's two runs.
	noise float64
	// behind and ahead count the rounds in which this binary had the worst and the best of the three
	// runs.
	behind, ahead, rounds int
	verdict               string
}

// compare computes the comparison of one metric from its three values in each round.
func compare(rounds [][comparedRuns]float64, higherIsBetter bool) comparison {
	c := comparison{rounds: len(rounds)}
	var this, other, ratios, itself, distances, gains []float64
	for _, t := range rounds {
		this, other = append(this, t[thisServer]), append(other, t[otherServer], t[otherAgain])
		ratios = append(ratios, quotient(t[thisServer], t[otherServer]))
		itself = append(itself, quotient(t[otherAgain], t[otherServer]))
		distances = append(distances, math.Abs(math.Log(quotient(t[otherAgain], t[otherServer]))))
		// The baseline is the geometric mean of the other binary's two runs.
		gain := math.Log(quotient(t[thisServer], math.Sqrt(t[otherServer]*t[otherAgain])))
		low, high := t[thisServer] < min(t[otherServer], t[otherAgain]),
			t[thisServer] > max(t[otherServer], t[otherAgain])
		if !higherIsBetter {
			gain, low, high = -gain, high, low
		}
		gains = append(gains, gain)
		if low {
			c.behind++
		}
		if high {
			c.ahead++
		}
	}
	c.this, c.other = median(this), median(other)
	c.ratio, c.itself = median(ratios), median(itself)
	c.itselfLow, c.itselfHigh = slices.Min(itself), slices.Max(itself)
	distance, gain := median(distances), median(gains)
	c.noise = math.Exp(distance) - 1
	c.verdict = c.classify(gain, distance)
	return c
}

// classify reports a difference only if the median gain or loss exceeds the noise, and at least two
// thirds of the rounds agree.
func (c *comparison) classify(gain, distance float64) string {
	distance = max(distance, differenceMin)
	switch {
	case c.rounds < verdictRoundsMin:
		return verdictFew
	case gain < -distance && 3*c.behind >= 2*c.rounds:
		return verdictWorse
	case gain > distance && 3*c.ahead >= 2*c.rounds:
		return verdictBetter
	default:
		return verdictSame
	}
}

// quotient returns a / b, and treats 0 / 0 as 1.
func quotient(a, b float64) float64 {
	if a == b {
		return 1
	}
	return a / b
}

func (c *comparison) cells(show func(float64) string) []string {
	return []string{
		show(c.this), show(c.other), fmt.Sprintf("%.3f", c.ratio),
		fmt.Sprintf("%.3f (%.2f to %.2f)", c.itself, c.itselfLow, c.itselfHigh),
		fmt.Sprintf("%.1f %%", 100*c.noise),
		fmt.Sprintf("%d, %d of %d", c.behind, c.ahead, c.rounds), c.verdict,
	}
}

// verdictTable compares the binary under test with the one given by -against.
func (rs *report) verdictTable() *table {
	t := newTable("Comparison with the other binary", "row", "chronos", "other", "chronos/other",
		"other/itself", "noise", "worst, best", "verdict")
	for _, r := range rs.all {
		var rounds [][comparedRuns]float64
		for i, again := range r.values[otherAgainName] {
			ours, other := r.values[chronosName][i], r.values[otherName][i]
			rounds = append(rounds, [comparedRuns]float64{ours, other, again})
		}
		if len(rounds) > 0 {
			c := compare(rounds, r.unit.isHigherBetter())
			t.add(append([]string{r.name()}, c.cells(r.unit.format)...)...)
		}
	}
	t.note("A verdict needs %d runs. About one metric in twenty is WORSE by chance; to confirm it, "+
		"repeat its row with more -runs.", verdictRoundsMin)
	return t
}
