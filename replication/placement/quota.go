package placement

import (
	"cmp"
	"slices"
	"sort"
)

// overloadMax is how many times its share of a pool's partitions a broker may lead, plus one.
const overloadMax = 1.1

// setQuotas says how many of n new partitions each leader needs to reach the floor of its share of
// the topic, and who may have one more. It returns how many are left over for those; there are at
// least as many of them. Settling this beforehand means that no partition finds every leader full.
func setQuotas(leaders []*leader, n int) (extras int) {
	var weights int64
	ofTopic, ofPool := n, n
	for _, l := range leaders {
		weights += int64(l.weight)
		ofTopic += l.ofTopic
		ofPool += l.ofPool
	}
	// Shares are rounded in integers, where one that is whole is its own floor and ceiling.
	lacks := func(l *leader, total int, roundUp int64) int {
		return max(0, int((int64(total)*int64(l.weight)+roundUp)/weights)-l.ofTopic)
	}
	tooMany := func(total int) bool {
		sum := 0
		for _, l := range leaders {
			sum += lacks(l, total, 0)
		}
		return sum > n
	}
	// If earlier partitions lie so unevenly that not all can reach their floor, they aim at that of
	// the largest topic for which they can, so that who has least gets most.
	low, high, roundUp := ofTopic, ofTopic, weights-1
	if tooMany(ofTopic) {
		high = sort.Search(ofTopic, tooMany)
		low, roundUp = high-1, 0
	}

	extras = n
	spares := 0
	var overloaded []*leader
	for _, l := range leaders {
		l.need = lacks(l, low, 0)
		extras -= l.need
		if lacks(l, high, roundUp) == l.need {
			continue
		}
		if l.load() <= overloadMax*float64(ofPool)/float64(weights) {
			l.spare = true
			spares++
		} else {
			overloaded = append(overloaded, l)
		}
	}
	// The topic's bound goes before the pool's.
	if spares < extras {
		slices.SortStableFunc(overloaded, func(a, b *leader) int {
			return cmp.Compare(a.load(), b.load())
		})
		for _, l := range overloaded[:extras-spares] {
			l.spare = true
		}
	}
	return extras
}

// load is what a leader will have of the pool without an extra, for each unit of its weight.
func (l *leader) load() float64 { return float64(l.ofPool+l.need) / l.weight }
