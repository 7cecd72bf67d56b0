package placement

import (
	"cmp"
	"slices"
)

// reliefMin is the fraction by which a change of leaders must lower a broker's traffic.
const reliefMin = 0.005

// leaderLeveler reorders preferred leaders. A broker can hand a piece only to another member, which
// may have to hand on one of its own, so the leveler searches for chains of handovers. Every broker
// in a chain ends up less busy than the first one was, so its loops end.
type leaderLeveler struct {
	traffic []int64    // by host.index
	led     [][]*piece // by host.index, only those that may change
	mean    float64    // the traffic per unit of weight
}

// handover is the last step of a chain.
type handover struct {
	piece    *piece
	from, to *host
	previous *handover
}

// levelLeaders evens out the traffic that the brokers lead, by reordering the members of the pieces
// that mayChange allows. It reports whether it has reordered any.
func (l *layout) levelLeaders(mayChange func(*piece) bool) (isChanged bool) {
	v := leaderLeveler{traffic: make([]int64, len(l.brokers)), led: make([][]*piece, len(l.brokers))}
	var traffic int64
	for _, p := range l.pieces {
		if b := leaderOf(p.to); b != nil {
			traffic += p.traffic
			v.traffic[b.index] += p.traffic
			if mayChange(p) {
				v.led[b.index] = append(v.led[b.index], p)
			}
		}
	}
	leaders := slices.DeleteFunc(slices.Clone(l.brokers), func(b *host) bool { return !b.canLead })
	var weight float64
	for _, b := range leaders {
		weight += b.weight
	}
	v.mean = float64(traffic) / weight
	for isRelieved := true; isRelieved; {
		isRelieved = false
		slices.SortFunc(leaders, func(a, b *host) int {
			return cmp.Or(cmp.Compare(v.load(b, 0), v.load(a, 0)), a.index-b.index)
		})
		for _, b := range leaders {
			for h := v.findChain(b); h != nil; h = h.previous {
				v.apply(h)
				isRelieved, isChanged = true, true
			}
		}
	}
	return isChanged
}

// load returns a broker's traffic plus extra, relative to its share.
func (v *leaderLeveler) load(b *host, extra int64) float64 {
	return float64(v.traffic[b.index]+extra) / b.weight / v.mean
}

// findChain returns the best of the shortest chains that relieve a broker, or nil.
func (v *leaderLeveler) findChain(busy *host) *handover {
	limit := v.load(busy, 0) * (1 - reliefMin)
	// The search reaches a broker again only with a lighter piece.
	lightest := map[*host]int64{}
	var best *handover
	lowest := limit
	for chains := []*handover{nil}; len(chains) > 0 && best == nil; {
		var longer []*handover
		for _, chain := range chains {
			v.extend(busy, chain, limit, func(h handover) {
				if peak := v.peak(busy, &h); peak < lowest {
					best, lowest = new(h), peak
				}
				if seen, ok := lightest[h.to]; h.to != busy && (!ok || h.piece.traffic < seen) {
					lightest[h.to] = h.piece.traffic
					longer = append(longer, new(h))
				}
			})
		}
		chains = longer
	}
	return best
}

// extend visits each handover that brings the last broker of a chain below limit. The empty chain
// ends at busy.
func (v *leaderLeveler) extend(busy *host, chain *handover, limit float64, visit func(handover)) {
	from, received := busy, int64(0)
	if chain != nil {
		from, received = chain.to, chain.piece.traffic
	}
	for _, p := range v.led[from.index] {
		if v.load(from, received-p.traffic) >= limit {
			continue
		}
		for _, to := range p.to {
			if to.canLead && to != from && !chain.reaches(to) {
				visit(handover{piece: p, from: from, to: to, previous: chain})
			}
		}
	}
}

func (h *handover) reaches(b *host) bool {
	for ; h != nil; h = h.previous {
		if h.to == b {
			return true
		}
	}
	return false
}

// peak returns the higher load of the two ends of a chain after its handovers. It returns the
// present load of busy if the ends are balanced well enough without the chain.
func (v *leaderLeveler) peak(busy *host, last *handover) float64 {
	first := last
	for first.previous != nil {
		first = first.previous
	}
	high, low := v.load(busy, 0), v.load(last.to, 0)
	switch {
	case high <= 1+tolerance && (low >= 1-tolerance || high-low <= tolerance):
		return high
	case last.to == busy:
		return v.load(busy, last.piece.traffic-first.piece.traffic)
	}
	return max(v.load(busy, -first.piece.traffic), v.load(last.to, last.piece.traffic))
}

func (v *leaderLeveler) apply(h *handover) {
	p, from, to := h.piece, h.from.index, h.to.index
	copy(p.to[1:], p.to[:slices.Index(p.to, h.to)])
	p.to[0] = h.to
	v.traffic[from] -= p.traffic
	v.traffic[to] += p.traffic
	v.led[from] = slices.DeleteFunc(v.led[from], func(q *piece) bool { return q == p })
	v.led[to] = append(v.led[to], p)
}
