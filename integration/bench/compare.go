package main

import (
	"fmt"
	"math"
	"slices"
)

// who takes part in a comparison: this server, the other one, and the other one again.
const (
	thisServer = iota
	otherServer
	otherAgain
	contendersMax
)

// comparedRunsMin is from how many turns on there is a verdict.
const comparedRunsMin = 5

// comparedShareMin is the least difference that is called one, as a share: of what hardly varies,
// such as a size on disk, every byte would be one.
const comparedShareMin = 0.01

// Verdicts.
const (
	verdictSame   = "no further from it than it is from itself"
	verdictWorse  = "WORSE"
	verdictBetter = "better"
	verdictFew    = "too few turns to say"
)

// comparison is one figure of both servers over all turns.
type comparison struct {
	this, other float64 // medians
	// ratio is the median of this server's figure over the other's in the same turn, itself that of
	// the other one's second run over its first.
	ratio, itself         float64
	itselfLow, itselfHigh float64
	// apart is how far the two runs of the other server typically are from each other in a turn, as a
	// share.
	apart float64
	// behind and ahead count the turns in which this server was the worst and the best of the three.
	behind, ahead, turns int
	verdict              string
}

// compare judges one figure. Each turn has it of this server, of the other, and of the other again.
func compare(turns [][contendersMax]float64, more bool) comparison {
	c := comparison{turns: len(turns)}
	var this, other, ratios, itself, distances, gains []float64
	for _, t := range turns {
		this, other = append(this, t[thisServer]), append(other, t[otherServer], t[otherAgain])
		ratios = append(ratios, quotient(t[thisServer], t[otherServer]))
		itself = append(itself, quotient(t[otherAgain], t[otherServer]))
		distances = append(distances, math.Abs(math.Log(quotient(t[otherAgain], t[otherServer]))))
		// Both of its runs are what this server is held against.
		gain := math.Log(quotient(t[thisServer], math.Sqrt(t[otherServer]*t[otherAgain])))
		low, high := t[thisServer] < min(t[otherServer], t[otherAgain]),
			t[thisServer] > max(t[otherServer], t[otherAgain])
		if !more {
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
	c.apart = math.Exp(distance) - 1
	c.verdict = c.judge(gain, distance)
	return c
}

// judge calls a difference one if it is larger than that of the other server with itself, by the
// median, and if it shows in two of three turns.
func (c *comparison) judge(gain, distance float64) string {
	distance = max(distance, comparedShareMin)
	switch {
	case c.turns < comparedRunsMin:
		return verdictFew
	case gain < -distance && 3*c.behind >= 2*c.turns:
		return verdictWorse
	case gain > distance && 3*c.ahead >= 2*c.turns:
		return verdictBetter
	default:
		return verdictSame
	}
}

// quotient is a / b where two that are both nothing are alike.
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
		fmt.Sprintf("%.1f %%", 100*c.apart),
		fmt.Sprintf("%d, %d of %d", c.behind, c.ahead, c.turns), c.verdict,
	}
}

// verdictTable compares the binary under test with the one given by -against.
func (rs *report) verdictTable() *table {
	t := newTable("Comparison with the other binary", "row", "chronos", "other", "chronos/other",
		"other/itself", "noise", "worst, best", "verdict")
	for _, r := range rs.all {
		var rounds [][contendersMax]float64
		for i, other := range r.turns[otherName] {
			ours, again := r.turns[chronosName][i], r.turns[otherAgainName][i]
			rounds = append(rounds, [contendersMax]float64{ours, other, again})
		}
		if len(rounds) > 0 {
			c := compare(rounds, r.unit == unitRate)
			t.add(append([]string{r.name()}, c.cells(r.unit.format)...)...)
		}
	}
	t.note("A verdict needs %d runs. About one metric in twenty is WORSE by chance; to confirm it, "+
		"repeat its row with more -runs.", comparedRunsMin)
	return t
}
