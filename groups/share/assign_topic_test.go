package share

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/seeds"
)

// TestMembersKeepTheirPartitions while others come and go and the topic grows, and nobody is left out for it.
func TestMembersKeepTheirPartitions(t *testing.T) {
	rng, trimmed := rand.New(rand.NewPCG(seeds.New(t), 0)), 0
	for range 100 {
		topic := assignor.Topic{ID: assignor.TopicID{byte(rng.Int())}, Partitions: 1 + rng.Int32N(30)}
		had := [][]int32{nil}
		for range 100 {
			switch n, i := rng.IntN(10), rng.IntN(len(had)); {
			case n == 0:
				topic.Partitions += rng.Int32N(3)
			case n < 5 && len(had) > 1:
				had = slices.Delete(had, i, i+1)
			default:
				had = slices.Insert(had, i, nil)
			}
			has := seat(topic, had)
			trimmed += checkSeats(t, int(topic.Partitions), had, has)
			had = has
		}
	}
	if trimmed == 0 {
		t.Error("nobody has ever had too many")
	}
}

// checkSeats returns how many members have had too many partitions.
func checkSeats(t *testing.T, partitions int, had, has [][]int32) (trimmed int) {
	t.Helper()
	members, seats := len(has), min(len(has), 2)
	for seats*partitions < members {
		seats++
	}
	sharers, share := make([]int, partitions), (partitions*seats+members-1)/members
	for i, own := range has {
		for _, p := range own {
			sharers[p]++
		}
		hasLost := slices.ContainsFunc(had[i], func(p int32) bool { return !slices.Contains(own, p) })
		if len(had[i]) > 2*share {
			trimmed++
		}
		if hasLost != (len(had[i]) > 2*share) || len(own) < max(1, share-1) ||
			!slices.IsSorted(own) || len(slices.Compact(slices.Clone(own))) != len(own) {
			t.Fatalf("one of %d members with a share of %d has had %v, and has %v", members, share, had[i], own)
		}
	}
	if slices.Min(sharers) < seats {
		t.Fatalf("the partitions have %v of %d members, want %d each", sharers, members, seats)
	}
	return trimmed
}
