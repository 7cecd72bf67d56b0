package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// inRacks returns a broker for each letter of layout. A dot is a broker without a rack.
func inRacks(layout string) (brokers []Broker) {
	for i, letter := range layout {
		b := Broker{ID: int32(i + 1), Weight: 100}
		if letter != '.' {
			b.Rack = string(letter)
		}
		brokers = append(brokers, b)
	}
	return brokers
}

func TestCriticalRacks(t *testing.T) {
	for layout, want := range map[string][]string{
		"abc": nil, "aab": {"a"}, "aabc": {"a"}, "aabb": {"a", "b"}, "aabbc": nil, "...": nil, "a..": nil, "a": {"a"},
	} {
		brokers := inRacks(layout)
		equal(t, layout, RacksOf(brokers).Critical(brokerIDs(brokers)), want)
	}
}

// Respread must find a placement without a critical rack exactly if there is one, and then keep it.
func TestRespreadIsOptimalAndStable(t *testing.T) {
	for seed := range seeds.First(uint64(seeds.Count(2000))) {
		r := rand.New(rand.NewPCG(seed, 0))
		layout := ""
		for range 3 + r.IntN(6) {
			layout += string("aaabbcd."[r.IntN(8)])
		}
		brokers, size := inRacks(layout), min(3+2*r.IntN(2), len(layout))
		racks, exists := RacksOf(brokers), false
		for set := range 1 << len(layout) {
			members := slices.DeleteFunc(brokerIDs(brokers), func(id int32) bool { return set>>(id-1)&1 == 0 })
			exists = exists || len(members) == size && len(racks.Critical(members)) == 0
		}
		have := shuffled(r, brokerIDs(brokers))[:3]
		got := Respread(0, have, size, brokers)
		if racks.CanSpread(size) != exists || (len(racks.Critical(got)) == 0) != exists || got[0] != have[0] ||
			!slices.Equal(Respread(0, got, size, brokers), got) {
			t.Fatalf("%s: %v becomes %v; a spread of %d exists: %v", layout, have, got, size, exists)
		}
	}
}

func TestABalanceStaysWithinTheRooms(t *testing.T) {
	for seed := range seeds.First(uint64(seeds.Count(300))) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := randomCluster(r)
		c.Rooms = map[int32]int64{}
		for _, b := range c.Brokers {
			c.Rooms[b.ID] = []int64{0, 1e8, 1e9, 1e12}[r.IntN(4)]
		}
		arriving := map[int32]int64{}
		for _, m := range PlanBalance(c) {
			added := without(m.To, m.From)
			for _, id := range added {
				arriving[id] += m.Bytes / int64(len(added))
				if arriving[id] > c.Rooms[id] || c.Rooms[id] == 0 {
					t.Fatalf("seed %d: broker %d gets %d bytes, and has room for %d", seed, id, arriving[id], c.Rooms[id])
				}
			}
		}
	}
}

func TestPlansPreferTheRackAndThenTheRoom(t *testing.T) {
	c := Cluster{
		Brokers: inRacks("abccca"), Rooms: map[int32]int64{4: 0},
		Groups: []GroupLoad{{ID: 1, Members: []int32{1, 2, 3}, ReplicationFactor: 3, Partitions: alike(1, 1e6, 0)}},
	}
	for _, room := range []int64{1e9, 0} {
		c.Rooms[5] = room
		moves, err := PlanRemoval(c, []int32{3})
		want := map[int64]int32{1e9: 5, 0: 4}[room] // The caller refuses the second plan.
		if err != nil || !slices.Equal(without(moves[0].To, moves[0].From), []int32{want}) {
			t.Errorf("with room for %d bytes on broker 5: %+v, %v", room, moves, err)
		}
	}
}
