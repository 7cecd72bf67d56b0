package placement

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var sizes = []int{1, 2, 3, 4, 5, 10, 100, 1000}

// checkPool checks that each broker leads the expected number of groups, with different second
// members and as many racks as possible.
func checkPool(t *testing.T, pool []Group, brokers []Broker, racks int) {
	t.Helper()
	n := len(brokers)
	if n < 3 {
		equal(t, "groups", len(pool), earlyGroups)
		return
	}
	if racks == 0 {
		racks = n
	}
	seconds := make([][]int32, n)
	for i, g := range pool {
		equal(t, "id", g.ID, uint32(i))
		equal(t, "members", distinct(g.Members, n+1), 3)
		equal(t, "racks", distinct(g.Members, racks), min(3, racks))
		seconds[g.Members[0]-1] = append(seconds[g.Members[0]-1], g.Members[1])
	}
	for i, of := range seconds {
		possible := 0
		for j := range n {
			if j != i && (racks < 3 || j%racks != i%racks) {
				possible++
			}
		}
		equal(t, "groups led", len(of), min(n-1, ledMax))
		equal(t, "different seconds", distinct(of, n+1), min(len(of), possible))
	}
}

func distinct(ids []int32, modulus int) int {
	seen := map[int]bool{}
	for _, id := range ids {
		seen[int(id)%modulus] = true
	}
	return len(seen)
}

// shares divides a total among brokers by weight.
func shares(total int, brokers []Broker) []float64 {
	var weights float64
	for _, b := range brokers {
		weights += float64(b.Weight)
	}
	target := make([]float64, len(brokers))
	for i, b := range brokers {
		target[i] = float64(total) * float64(b.Weight) / weights
	}
	return target
}

// fullest returns the highest load of a broker relative to its fair share.
func fullest(counts []int, brokers []Broker) (most float64) {
	total := 0
	for _, c := range counts {
		total += c
	}
	for i, share := range shares(total, brokers) {
		most = max(most, float64(counts[i])/share)
	}
	return most
}

func atMost(t *testing.T, what string, got, bound float64) {
	t.Helper()
	if got > bound {
		t.Errorf("%s: %.4f is above %.4f", what, got, bound)
	}
}

func TestBalance(t *testing.T) {
	testenv.Slow(t)
	t.Log("fullest broker in times its share, leaders/replicas: equal, 3 racks, weights 1:2, both")
	for _, n := range sizes {
		row := fmt.Sprintf("%5d", n)
		for _, c := range []struct {
			racks   int
			weights []int32
			bound   float64
		}{{0, nil, 1.01}, {3, nil, 1.7}, {0, []int32{100, 200}, 1.34}, {3, []int32{100, 200}, 2.4}} {
			brokers := cluster(n, c.racks, c.weights...)
			pool := MoreGroups(nil, 3, brokers, 0)
			checkPool(t, pool, brokers, c.racks)
			groups := Spread(topicID(n), nil, 12*n, pool, brokers)
			leaders, replicas := led(groups, pool, n), make([]int, n)
			for i, share := range shares(len(groups), brokers) {
				atMost(t, "leaders off their share", max(float64(leaders[i])-share, share-float64(leaders[i])), 0.9999)
			}
			for _, id := range groups {
				for _, m := range pool[id].Members {
					replicas[m-1]++
				}
			}
			atMost(t, row+" replicas", fullest(replicas, brokers), c.bound)
			row += fmt.Sprintf("  %.2f/%.2f", fullest(leaders, brokers), fullest(replicas, brokers))
		}
		t.Log(row)
	}
}

func TestTopicsOfOnePartitionAreBalanced(t *testing.T) {
	seeds.Long(t)
	for _, n := range sizes {
		brokers := cluster(n, 0, 100, 200)
		pool, leaders := MoreGroups(nil, 3, brokers, 0), make([]int, n)
		for i := range min(100*n, 1000) {
			g := &pool[Spread(topicID(i), nil, 1, pool, brokers)[0]]
			g.Partitions++
			b := g.Members[0] - 1
			leaders[b]++
			atMost(t, "leaders", float64(leaders[b]), overloadMax*shares(i+1, brokers)[b]+1.0001)
		}
	}
}

func TestFillFollowsWeights(t *testing.T) {
	const groups = 10000
	brokers := cluster(10, 0, 100, 300)
	r, counts := newRoster(brokers), make([]int, len(brokers))
	for group := range uint32(groups) {
		counts[r.fill(group, nil, 1)[0]-1]++
	}
	atMost(t, "first members", fullest(counts, brokers), 1.1)
}

// movedMembers returns the fraction of members that differ between n and n+1 brokers.
func movedMembers(t *testing.T, n, racks int) float64 {
	t.Helper()
	const groups = 4000
	few, many := newRoster(cluster(n, racks)), newRoster(cluster(n+1, racks))
	moved, all := 0, 0
	for group := range uint32(groups) {
		before := few.fill(group, nil, 3)
		for _, id := range many.fill(group, nil, 3) {
			all++
			if !slices.Contains(before, id) {
				moved++
				equal(t, "new member", id, int32(n+1))
			}
		}
	}
	return float64(moved) / float64(all)
}

// movedLeaders is the share of partitions that get another leader with n+1 brokers than with n.
func movedLeaders(n, perTopic, topics int) float64 {
	var leaders [2][]int32
	for more := range leaders {
		brokers := cluster(n+more, 0)
		pool := MoreGroups(nil, 1, brokers, 0) // The other members do not affect the choice of leader.
		for topic := range topics {
			for _, id := range Spread(topicID(topic), nil, perTopic, pool, brokers) {
				pool[id].Partitions++
				leaders[more] = append(leaders[more], pool[id].Members[0])
			}
		}
	}
	moved := 0
	for i, id := range leaders[0] {
		if id != leaders[1][i] {
			moved++
		}
	}
	return float64(moved) / float64(len(leaders[0]))
}

func TestLittleMoves(t *testing.T) {
	seeds.Long(t)
	t.Log("percent between n and n+1 brokers: ideal; members, in 3 racks; leaders of 1 x 10,000, of 1,000 x 1")
	for _, n := range sizes {
		ideal := 1 / float64(n+1)
		members, inRacks := movedMembers(t, n, 0), movedMembers(t, n, 3)
		large, small := movedLeaders(n, 10000, 1), movedLeaders(n, 1, 1000)
		t.Logf("%5d %6.2f %6.2f %6.2f %6.2f %6.2f", n, 100*ideal, 100*members, 100*inRacks, 100*large, 100*small)
		atMost(t, "members", members, 1.1*ideal+0.001)
		atMost(t, "members in racks", inRacks, 1.1*ideal+0.001)
		// A leader that is full passes partitions on, and that may fill the next.
		atMost(t, "leaders of a large topic", large, ideal+0.015)
		atMost(t, "leaders of small topics", small, ideal+0.11)
	}
}

func TestEqualBrokersGetEqualShares(t *testing.T) {
	for _, replicas := range []int{3, 4, 5} {
		for n := replicas; n <= 24; n++ {
			for round := range 12 {
				brokers := cluster(n, 0)
				if n%3 == 0 && round%2 == 1 {
					brokers = cluster(n, 3)
				}
				for i := range brokers {
					brokers[i].ID = int32(round/2 + i)
				}
				held := make([]int, n)
				for _, g := range MoreGroups(nil, replicas, brokers, uint32(1+round%2)) {
					for _, id := range g.Members {
						held[id-brokers[0].ID]++
					}
				}
				if slices.Max(held) != slices.Min(held) {
					t.Errorf("with %d replicas, the brokers of round %d are in %v groups", replicas, round, held)
				}
			}
		}
	}
}
