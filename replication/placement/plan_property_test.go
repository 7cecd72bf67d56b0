package placement

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

const randomTopics = 4

// randomCluster returns up to 14 brokers, some of them new, down or drained, with groups on random
// brokers.
func randomCluster(r *rand.Rand) (c Cluster) {
	all := cluster(1+r.IntN(14), 0, [][]int32{nil, {100, 200}, {50, 100, 400}}[r.IntN(3)]...)
	racks, failures := r.IntN(5), r.IntN(2)
	for _, b := range all {
		if racks > 0 {
			b.Rack = fmt.Sprint(r.IntN(racks))
		}
		if r.IntN(5) < failures {
			c.Others = append(c.Others, b)
		} else {
			c.Brokers = append(c.Brokers, b)
		}
		if r.IntN(10) == 0 {
			c.NoLeaders = append(c.NoLeaders, b.ID)
		}
	}
	old, number := 1+r.IntN(len(all)), uint64(0)
	for id := range uint32(r.IntN(30)) {
		g := GroupLoad{ID: id + 1, ReplicationFactor: []int{1, 3, 3, 3, 5}[r.IntN(5)]}
		for _, i := range r.Perm(old)[:min(old, g.ReplicationFactor)] {
			g.Members = append(g.Members, all[i].ID)
		}
		if r.IntN(6) == 0 {
			g.ReplicationFactor = 0
		}
		n := r.IntN(1 << r.IntN(7))
		g.Partitions = [][]PartitionLoad{logNormal(r, n), alike(n, 0, 0), alike(n, 1e8, 0)}[r.IntN(3)]
		for i := range g.Partitions {
			number++
			g.Partitions[i].Number, g.Partitions[i].Topic = number, topicID(r.IntN(randomTopics))
		}
		c.Groups = append(c.Groups, g)
	}
	return c
}

func shuffled[T any](r *rand.Rand, items []T) []T {
	items = slices.Clone(items)
	r.Shuffle(len(items), func(i, k int) { items[i], items[k] = items[k], items[i] })
	return items
}

// forRandomClusters passes the moves of plan to check. It also checks that the order of the input
// does not matter, and that the input is not modified.
func forRandomClusters(
	t *testing.T, plan func(Cluster, uint64) ([]Move, error), check func(Cluster, uint64, []Move, error),
) {
	for seed := range seeds.First(uint64(seeds.Count(500))) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := randomCluster(r)
		moves, err := plan(c, seed)
		equal(t, "input", c, randomCluster(rand.New(rand.NewPCG(seed, 0))))
		other := Cluster{shuffled(r, c.Brokers), shuffled(r, c.Others), c.NoLeaders, shuffled(r, c.Groups), c.Rooms}
		for i := range other.Groups {
			other.Groups[i].Partitions = shuffled(r, other.Groups[i].Partitions)
		}
		otherMoves, _ := plan(other, seed)
		equal(t, "moves for shuffled input", otherMoves, moves)
		if err != nil && !errors.Is(err, ErrTooFewBrokers) {
			t.Error(err)
		}
		check(c, seed, moves, err)
		if t.Failed() {
			t.Fatalf("seed %d: %+v", seed, moves)
		}
	}
}

func (c *Cluster) racksOf(ids []int32) int {
	racks := map[string]bool{}
	for _, b := range slices.Concat(c.Brokers, c.Others) {
		if slices.Contains(ids, b.ID) {
			racks[cmp.Or(b.Rack, fmt.Sprint("broker", b.ID))] = true
		}
	}
	return len(racks)
}

// racksPossible returns how many racks the members kept can span with n more of the candidates.
func (c *Cluster) racksPossible(kept, candidates []int32, n int) int {
	return min(c.racksOf(kept)+n, c.racksOf(slices.Concat(kept, candidates)))
}

func TestBalanceProperties(t *testing.T) {
	plan := func(c Cluster, _ uint64) ([]Move, error) { return PlanBalance(c), nil }
	forRandomClusters(t, plan, func(c Cluster, _ uint64, moves []Move, _ error) {
		up, next := brokerIDs(c.Brokers), after(t, c, moves)
		equal(t, "second balance", PlanBalance(next), nil)
		for _, m := range moves {
			down := without(m.From, up)
			equal(t, "replicas", len(m.To), len(m.From))
			equal(t, "replication factor", m.ReplicationFactor, c.group(m.Group).ReplicationFactor)
			equal(t, "replicas that are down and dropped", len(without(down, m.To)), 0)
			if m.ReplicationFactor == 0 || slices.Equal(m.From, m.To) || 2*len(down) >= len(m.From) ||
				m.Partitions != nil && len(down) > 0 {
				t.Errorf("forbidden move %+v", m)
			}
		}
		for _, g := range next.Groups {
			if down := without(g.Members, up); g.ReplicationFactor > 0 && 2*len(down) < len(g.Members) {
				equal(t, "racks", c.racksOf(g.Members), c.racksPossible(down, up, len(g.Members)-len(down)))
			}
		}
	})
}

func TestRemovalProperties(t *testing.T) {
	nodes := func(seed uint64) []int32 { return []int32{int32(1 + seed%3), int32(1 + seed%7)} }
	plan := func(c Cluster, seed uint64) ([]Move, error) { return PlanRemoval(c, nodes(seed)) }
	forRandomClusters(t, plan, func(c Cluster, seed uint64, moves []Move, err error) {
		gone := nodes(seed)
		open := without(brokerIDs(c.Brokers), gone)
		equal(t, "refused", err != nil, slices.ContainsFunc(c.Groups, func(g GroupLoad) bool {
			return len(without(g.Members, gone))+len(without(open, g.Members)) < len(g.Members)
		}))
		if err != nil {
			return
		}
		next := after(t, c, moves)
		equal(t, "groups", len(next.Groups), len(c.Groups))
		for i, g := range next.Groups {
			old := c.Groups[i]
			kept := without(old.Members, gone)
			equal(t, "replicas", len(without(g.Members, gone)), len(old.Members))
			equal(t, "replicas dropped from other brokers", len(without(kept, g.Members)), 0)
			equal(t, "replication factor", g.ReplicationFactor, old.ReplicationFactor)
			equal(t, "racks", c.racksOf(g.Members), c.racksPossible(kept, open, len(g.Members)-len(kept)))
			if len(kept) == len(old.Members) || old.ReplicationFactor == 0 && !slices.Contains(gone, old.Members[0]) {
				equal(t, "leader", g.Members[0], old.Members[0])
			}
		}
	})
}

func TestReplicasProperties(t *testing.T) {
	factorOf := func(seed uint64) int { return []int{1, 3, 4, 5}[seed%4] }
	ofTopic := func(p PartitionLoad) bool { return p.Topic == topicID(0) }
	plan := func(c Cluster, seed uint64) ([]Move, error) { return PlanReplicas(c, topicID(0), factorOf(seed)) }
	forRandomClusters(t, plan, func(c Cluster, seed uint64, moves []Move, err error) {
		up, factor := brokerIDs(c.Brokers), factorOf(seed)
		equal(t, "refused", err != nil, slices.ContainsFunc(c.Groups, func(g GroupLoad) bool {
			return slices.ContainsFunc(g.Partitions, ofTopic) && len(g.Members)+len(without(up, g.Members)) < factor
		}))
		if err != nil {
			return
		}
		next := after(t, c, moves)
		again, _ := plan(next, seed)
		equal(t, "second plan", again, nil)
		for i, g := range next.Groups {
			if slices.ContainsFunc(g.Partitions, ofTopic) {
				equal(t, "replicas", len(g.Members), factor)
			}
			if i >= len(c.Groups) && slices.ContainsFunc(g.Partitions, func(p PartitionLoad) bool { return !ofTopic(p) }) {
				t.Errorf("another topic moves to %v", g.Members)
			}
		}
		for _, m := range moves {
			equal(t, "replication factor", m.ReplicationFactor, factor)
			equal(t, "lists partitions", m.Partitions != nil, true)
			equal(t, "replicas kept", len(m.From)-len(without(m.From, m.To)), min(factor, len(m.From)))
			if slices.Contains(up, m.From[0]) {
				equal(t, "leader", m.To[0], m.From[0])
			}
			if factor >= len(m.From) {
				equal(t, "racks", c.racksOf(m.To), c.racksPossible(m.From, up, factor-len(m.From)))
			} else if down := without(m.From, up); len(down) == 0 {
				equal(t, "racks", c.racksOf(m.To), min(factor, c.racksOf(m.From)))
			} else {
				equal(t, "replicas that are down", len(without(m.To, up)), max(len(down)-(len(m.From)-factor), 0))
			}
		}
	})
}
