package placement

import (
	"fmt"
	"slices"
)

// PlanReplicas changes the replication factor of a topic to factor, which must be positive. It
// returns one move for the topic's partitions in each Raft group that has another factor or is a
// user's list. A move never both adds and drops replicas, and it keeps the preferred leader unless
// that is down. Where racks allow, it reuses the members of a group that has the new factor, so
// that the two groups can be merged. The error wraps ErrTooFewBrokers.
func PlanReplicas(c Cluster, topic [16]byte, factor int) ([]Move, error) {
	l := newLayout(c)
	var lists [][]*host
	for _, p := range l.pieces {
		if p.group.ReplicationFactor == factor && len(p.from) == factor {
			lists = append(lists, p.from)
		}
	}
	var moves []Move
	for _, whole := range l.pieces {
		p := whole.with(slices.DeleteFunc(slices.Clone(whole.partitions),
			func(part *PartitionLoad) bool { return part.Topic != topic }))
		if len(p.partitions) == 0 || len(p.from) == factor && p.group.ReplicationFactor == factor {
			continue
		}
		p.to = l.resize(p, factor)
		if len(p.to) < factor {
			return nil, fmt.Errorf("%w: replication factor %d needs %d brokers, but only %d can hold "+
				"a replica; add brokers, start those that are down, or choose a lower factor",
				ErrTooFewBrokers, factor, factor, len(p.to))
		}
		if list := p.bestSubstitute(lists); list != nil {
			p.to = list
		} else {
			lists = append(lists, p.to)
		}
		for _, b := range p.from {
			b.size -= p.size
		}
		for _, b := range p.to {
			b.size += p.size
			b.copied += p.copyTo(b)
		}
		m := p.move()
		m.Partitions, m.ReplicationFactor = p.numbers(), factor
		moves = append(moves, m)
	}
	sortMoves(moves)
	return moves, nil
}

// resize returns p's members with brokers added or dropped. The result is shorter than factor if
// there are too few brokers.
func (l *layout) resize(p *piece, factor int) []*host {
	members := slices.Clone(p.from)
	for len(members) < factor {
		next := l.bestAddition(members, p)
		if next == nil {
			break
		}
		members = append(members, next)
	}
	for len(members) > max(factor, 1) {
		leader := members[max(slices.IndexFunc(members, func(b *host) bool { return b.isOpen }), 0)]
		old := mostCrowded(members, func(b *host) bool { return b != leader })
		members = slices.DeleteFunc(members, func(b *host) bool { return b == old })
	}
	return members
}

// bestSubstitute returns the list with the emptiest brokers among those that are as good as p.to
// in leader, copies, racks and brokers that are down, and have room. It returns nil if there is
// none.
func (p *piece) bestSubstitute(lists [][]*host) (best []*host) {
	var lowest float64
	for _, list := range lists {
		if list[0] != p.to[0] || !containsAll(list, p.from) && !containsAll(p.from, list) ||
			countClosed(list) > countClosed(p.to) || rackPairs(list) > rackPairs(p.to) ||
			slices.ContainsFunc(list, func(b *host) bool { return !p.fits(b) }) {
			continue
		}
		var fill float64
		for _, b := range list {
			fill += b.fill()
		}
		if best == nil || fill < lowest {
			best, lowest = list, fill
		}
	}
	return best
}

// rackPairs counts the pairs of members that share a rack.
func rackPairs(members []*host) (n int) {
	for i, b := range members {
		n += rackMates(members[:i], b, nil)
	}
	return n
}
