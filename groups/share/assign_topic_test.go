package share

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// Assignments stay sticky while members join and leave and the topic grows, and every member still
// gets its share.
func TestMembersKeepTheirPartitions(t *testing.T) {
	rng, trimmed := rand.New(rand.NewPCG(seeds.New(t), 0)), 0
	for range 100 {
		topic := assignor.Topic{ID: assignor.TopicID{byte(rng.Int())}, Partitions: 1 + rng.Int32N(30)}
		previous := [][]int32{nil}
		for range 100 {
			switch n, i := rng.IntN(10), rng.IntN(len(previous)); {
			case n == 0:
				topic.Partitions += rng.Int32N(3)
			case n < 5 && len(previous) > 1:
				previous = slices.Delete(previous, i, i+1)
			default:
				previous = slices.Insert(previous, i, nil)
			}
			has := assignTopic(topic, previous)
			trimmed += checkAssignment(t, int(topic.Partitions), previous, has)
			previous = has
		}
	}
	if trimmed == 0 {
		t.Error("no member ever had too many partitions, so trimming was not tested")
	}
}

// checkAssignment checks an assignment and returns how many members had too many partitions before
// it.
func checkAssignment(t *testing.T, partitions int, previous, has [][]int32) (trimmed int) {
	t.Helper()
	members, slots := len(has), min(len(has), 2)
	for slots*partitions < members {
		slots++
	}
	sharers, share := make([]int, partitions), (partitions*slots+members-1)/members
	for i, assigned := range has {
		for _, p := range assigned {
			sharers[p]++
		}
		hasLost := slices.ContainsFunc(previous[i], func(p int32) bool { return !slices.Contains(assigned, p) })
		if len(previous[i]) > 2*share {
			trimmed++
		}
		if hasLost != (len(previous[i]) > 2*share) || len(assigned) < max(1, share-1) ||
			!slices.IsSorted(assigned) || len(slices.Compact(slices.Clone(assigned))) != len(assigned) {
			t.Fatalf("one of %d members with a share of %d has had %v, and has %v", members, share, previous[i], assigned)
		}
	}
	if slices.Min(sharers) < slots {
		t.Fatalf("the partitions have %v of %d members, want %d each", sharers, members, slots)
	}
	return trimmed
}
