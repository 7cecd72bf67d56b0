package placement

import (
	"cmp"
	"slices"
	"sort"
)

// overloadMax bounds the partitions that a broker leads in a pool: at most this factor times its
// fair share, plus one.
const overloadMax = 1.1

// setQuotas divides n new partitions among the leaders. Each leader needs enough to reach its fair
// share of the topic, rounded down. setQuotas returns the number of partitions that are left over,
// and allows at least that many leaders one extra. Deciding this first ensures that no partition
// finds every leader full.
func setQuotas(leaders []*leader, n int) (extras int) {
	var weights int64
	ofTopic, ofPool := n, n
	for _, l := range leaders {
		weights += int64(l.weight)
		ofTopic += l.ofTopic
		ofPool += l.ofPool
	}
	// Integer arithmetic keeps an exact share from being rounded up.
	missing := func(l *leader, total int, roundUp int64) int {
		return max(0, int((int64(total)*int64(l.weight)+roundUp)/weights)-l.ofTopic)
	}
	tooMany := func(total int) bool {
		sum := 0
		for _, l := range leaders {
			sum += missing(l, total, 0)
		}
		return sum > n
	}
	// The existing partitions may be so uneven that n cannot bring every leader to its share. Then aim
	// for the shares of the largest smaller total that can be reached, which favors the least loaded
	// leaders.
	low, high, roundUp := ofTopic, ofTopic, weights-1
	if tooMany(ofTopic) {
		high = sort.Search(ofTopic, tooMany)
		low, roundUp = high-1, 0
	}

	extras = n
	spares := 0
	var overloaded []*leader
	for _, l := range leaders {
		l.need = missing(l, low, 0)
		extras -= l.need
		if missing(l, high, roundUp) == l.need {
			continue
		}
		if l.load() <= overloadMax*float64(ofPool)/float64(weights) {
			l.spare = true
			spares++
		} else {
			overloaded = append(overloaded, l)
		}
	}
	// The balance of the topic takes precedence over that of the pool.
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

// load returns the leader's partitions in the pool, without an extra, per unit of weight.
func (l *leader) load() float64 { return float64(l.ofPool+l.need) / l.weight }
