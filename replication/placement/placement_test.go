package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// cluster returns brokers 1 to n, spread over the given number of racks, if any. The weights repeat
// in turn, and default to 100.
func cluster(n, racks int, weights ...int32) []Broker {
	brokers := make([]Broker, n)
	for i := range brokers {
		brokers[i] = Broker{ID: int32(i + 1), Weight: 100}
		if racks > 0 {
			brokers[i].Rack = fmt.Sprint("rack", i%racks)
		}
		if len(weights) > 0 {
			brokers[i].Weight = weights[i%len(weights)]
		}
	}
	return brokers
}

func topicID(i int) [16]byte { return [16]byte{byte(i), byte(i >> 8)} }

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func sortedMembers(pool []Group) [][]int32 {
	var all [][]int32
	for _, g := range pool {
		all = append(all, g.Members)
	}
	slices.SortFunc(all, slices.Compare)
	return all
}

// led counts partitions by leader, for brokers 1 to n. A group's id is its index in the pool.
func led(groups []uint32, pool []Group, n int) []int {
	counts := make([]int, n)
	for _, id := range groups {
		counts[pool[id].Members[0]-1]++
	}
	return counts
}

var everyOrder = [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}

func TestFill(t *testing.T) {
	equal(t, "enough", Fill(1, []int32{3, 1, 2}, 2, cluster(5, 0)), []int32{3, 1, 2})
	equal(t, "all brokers", Fill(1, []int32{2}, 3, cluster(2, 0)), []int32{2, 1})
	equal(t, "an unknown member counts", Fill(1, []int32{9}, 2, cluster(1, 0)), []int32{9, 1})
	equal(t, "no brokers", Fill(1, nil, 3, nil), nil)
	for group := range uint32(50) {
		members := Fill(group, []int32{1, 3}, 4, cluster(10, 2))
		equal(t, "the least used rack", []int32{members[2] % 2, members[3] % 2}, []int32{0, 0})
	}
}

// Stored results outlive the code, but brokers of two versions should still propose the same.
func TestProposalsAreStable(t *testing.T) {
	equal(t, "members", Fill(7, nil, 3, cluster(100, 0)), []int32{84, 98, 46})
	equal(t, "groups", Spread(topicID(1), nil, 6, MoreGroups(nil, 3, cluster(3, 0), 0), cluster(3, 0)),
		[]uint32{5, 4, 2, 0, 3, 1})
}

func TestMoreGroups(t *testing.T) {
	for _, racks := range []int{0, 1, 2, 3} {
		equal(t, "three brokers", sortedMembers(MoreGroups(nil, 3, cluster(3, racks), 0)), everyOrder)
	}
	equal(t, "one copy", sortedMembers(MoreGroups(nil, 1, cluster(3, 0), 0)), [][]int32{{1}, {2}, {3}})
	equal(t, "one copy, alone", MoreGroups(nil, 1, cluster(1, 0), 7), []Group{{ID: 7, Members: []int32{1}}})
	equal(t, "two brokers", sortedMembers(MoreGroups(nil, 3, cluster(2, 0), 0)), [][]int32{{1}, {1}, {1}, {2}, {2}, {2}})
	equal(t, "no brokers", MoreGroups(nil, 3, nil, 0), nil)
	alone := MoreGroups(nil, 3, cluster(1, 0), 0)
	equal(t, "one broker", sortedMembers(alone), slices.Repeat([][]int32{{1}}, 6))
	equal(t, "a second joins", MoreGroups(alone, 3, cluster(2, 0), 6), nil)

	var pool []Group
	for n := 3; n <= 10; n++ {
		pool = append(pool, MoreGroups(pool, 3, cluster(n, 0), uint32(len(pool)))...)
		checkPool(t, pool, cluster(n, 0), 0)
		equal(t, "a whole pool", MoreGroups(pool, 3, cluster(n, 0), 99), nil)
	}
}

func TestWiden(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for round := range 200 {
		before, racks := 1+round%2, round/2%4
		pool := MoreGroups(nil, 3, cluster(before, racks), uint32(round))
		equal(t, "too few brokers", Widen(pool[0], pool, 3, cluster(2, racks)), pool[0].Members)
		wide := slices.Clone(pool)
		for _, i := range rng.Perm(len(pool)) {
			pool[i].Members = Widen(pool[i], pool, 3, cluster(3, racks))
			members := Widen(wide[i], wide, 3, cluster(7, racks))
			want := Fill(wide[i].ID, wide[i].Members, 3, cluster(7, racks))
			equal(t, "by Fill", slices.Sorted(slices.Values(members)), slices.Sorted(slices.Values(want)))
			wide[i].Members = members
		}
		equal(t, "three brokers", sortedMembers(pool), everyOrder)
		equal(t, "wide already", Widen(pool[0], pool, 3, cluster(5, racks)), pool[0].Members)
	}
	equal(t, "an unknown member comes last", Widen(Group{Members: []int32{9}}, nil, 3, cluster(3, 0))[2], 9)
}

func TestSpread(t *testing.T) {
	brokers := cluster(3, 0)
	pool := MoreGroups(nil, 3, brokers, 0)
	for i := range 100 {
		topic := topicID(i)
		equal(t, "six", slices.Sorted(slices.Values(Spread(topic, nil, 6, pool, brokers))), []uint32{0, 1, 2, 3, 4, 5})
		three := Spread(topic, nil, 3, pool, brokers)
		equal(t, "three", led(three, pool, 3), []int{1, 1, 1})
		grown := append(Spread(topic, append(three, 99), 3, pool, brokers), three...)
		equal(t, "three more", slices.Sorted(slices.Values(grown)), []uint32{0, 1, 2, 3, 4, 5})
		equal(t, "uneven", led(Spread(topic, make([]uint32, 20), 4, pool, brokers), pool, 3), []int{0, 2, 2})
		equal(t, "weights", led(Spread(topic, nil, 6, pool, cluster(3, 0, 1, 2, 3)), pool, 3), []int{1, 2, 3})
		equal(t, "one absent", led(Spread(topic, nil, 6, pool, brokers[:2]), pool, 3), []int{3, 3, 0})
		equal(t, "all absent", led(Spread(topic, nil, 6, pool, nil), pool, 3), []int{2, 2, 2})
	}
	equal(t, "no members", Spread(topicID(0), nil, 1, []Group{{}}, brokers), nil)
	equal(t, "no partitions", Spread(topicID(0), nil, -1, pool, brokers), nil)
	pool[0].Partitions, pool[1].Partitions = 100, 90
	equal(t, "the least overloaded", led(Spread(topicID(0), nil, 2, pool, brokers), pool, 3), []int{0, 1, 1})
}

func TestSpreadKeepsBoundsWithUnevenExistingPartitions(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	for round := range 2000 {
		brokers, weights := cluster(3+rng.IntN(6), 0), 0
		for i := range brokers {
			brokers[i].Weight = 1 + rng.Int32N(1<<rng.IntN(31))
			weights += int(brokers[i].Weight)
		}
		pool, existing, n := MoreGroups(nil, 3, brokers, 0), make([]uint32, rng.IntN(20)), 1+rng.IntN(40)
		for i := range existing {
			existing[i] = rng.Uint32N(uint32(len(pool)))
			pool[existing[i]].Partitions += 1 + rng.IntN(50)
		}
		old, added := led(existing, pool, len(brokers)),
			led(Spread(topicID(round), existing, n, pool, brokers), pool, len(brokers))
		lacked, missing := 0, 0
		for i, b := range brokers {
			share := (len(existing) + n) * int(b.Weight)
			if added[i] > 0 && old[i]+added[i] > (share+weights-1)/weights {
				t.Fatalf("round %d: broker %d is above its ceiling: %v and %v", round, b.ID, old, added)
			}
			lacked += max(0, share/weights-old[i])
			missing += max(0, share/weights-old[i]-added[i])
		}
		equal(t, "below the floors", missing, max(0, lacked-n))
	}
}

func TestInputOrderIsIgnoredAndInputsAreUnchanged(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 3))
	brokers := cluster(9, 4, 100, 200)
	pool := MoreGroups(nil, 3, brokers[:5], 0)
	narrow := Group{ID: 50, Members: []int32{2, -1, -1}[:1], Partitions: 3}
	pool = append(pool, narrow)
	existing := []uint32{4, 50, 1}
	propose := func() []any {
		return []any{
			Fill(1, narrow.Members, 3, brokers), MoreGroups(pool, 3, brokers, 51),
			Widen(narrow, pool, 3, brokers), Spread(topicID(1), existing, 33, pool, brokers),
		}
	}
	inputs := func() string { return fmt.Sprint(brokers, pool, existing, narrow.Members[:3]) }
	want := propose()
	equal(t, "behind the members", narrow.Members[:3], []int32{2, -1, -1})
	for range 20 {
		rng.Shuffle(len(brokers), reflect.Swapper(brokers))
		rng.Shuffle(len(pool), reflect.Swapper(pool))
		before := inputs()
		equal(t, "proposals", propose(), want)
		equal(t, "inputs", inputs(), before)
	}
}

func BenchmarkSpread(b *testing.B) {
	for _, c := range []struct{ brokers, partitions int }{{3, 1}, {1000, 1}, {1000, 10000}} {
		brokers := cluster(c.brokers, 0)
		pool := MoreGroups(nil, 3, brokers, 0)
		b.Run(fmt.Sprintf("%d over %d", c.partitions, c.brokers), func(b *testing.B) {
			for b.Loop() {
				Spread(topicID(1), nil, c.partitions, pool, brokers)
			}
		})
	}
}
