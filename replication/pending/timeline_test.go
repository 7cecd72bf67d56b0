package pending

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// TestMergedTimelineHasTheLargestTopics spreads many topics over three leaders, so that the largest
// topics of the cluster are often not among a leader's own largest.
func TestMergedTimelineHasTheLargestTopics(t *testing.T) {
	secondRounds := 0
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		slots := make([][3][]int64, 1+r.IntN(4*candidatesMax)) // by topic and leader
		var want []Series
		for i := range slots {
			s := Series{Topic: fmt.Sprint(i), Counts: make([]int64, 2)}
			for leader := range 3 {
				a, b := 1+r.Int64N(100), r.Int64N(100)
				slots[i][leader] = []int64{1, a, b, 2}
				s.add(Series{Total: a + b, Counts: []int64{a, b}})
			}
			want = append(want, s)
		}
		slices.SortFunc(want, largestFirst)
		if len(want) > seriesMax {
			rest := Series{Counts: make([]int64, 2)}
			for _, s := range want[seriesMax:] {
				rest.add(s)
			}
			want = append(want[:seriesMax], rest)
		}
		ask := func(wanted []string) (parts []timelinePart) {
			for leader := range 3 {
				part := timelinePart{Rest: Series{Counts: make([]int64, 2)}, RestTotals: map[string]int64{}}
				for i := range slots {
					part.addTopic(fmt.Sprint(i), slots[i][leader], wanted)
				}
				parts = append(parts, overTheWire(t, part))
			}
			return parts
		}
		parts := ask(nil)
		largest, isComplete := largestTopics(parts)
		if !isComplete {
			parts, secondRounds = ask(largest), secondRounds+1
		}
		got := mergeTimeline(TimeRange{Buckets: 2}, parts, largest)
		if !reflect.DeepEqual(got.Series, want) || got.Before != int64(3*len(slots)) || got.After != 2*got.Before {
			t.Fatalf("seed %d: got %+v, want %+v", seed, got, want)
		}
	}
	if secondRounds == 0 || secondRounds == 100 {
		t.Errorf("%d seeds needed a second round", secondRounds)
	}
}

// TestMergedMatchesEndAtTheFirstCursor checks that no partition is counted on two pages.
func TestMergedMatchesEndAtTheFirstCursor(t *testing.T) {
	early, late := cursor{topic: "b", partition: 1}, cursor{topic: "c"}
	in := func(topic string, index int32) partitionMatches {
		return partitionMatches{Topic: topic, Partition: index}
	}
	got, next, err := mergeMatches([]wireMatches{
		{Partitions: []partitionMatches{in("a", 5), in("b", 2), in("c", 0)}, Next: late.text()},
		{Partitions: []partitionMatches{in("b", 1)}, Next: early.text()},
		{Partitions: []partitionMatches{in("b", 0), in("d", 0)}},
	})
	if want := []partitionMatches{in("a", 5), in("b", 1), in("b", 0)}; err != nil || !reflect.DeepEqual(got, want) ||
		next != early.text() {
		t.Errorf("got %+v, %q, %v", got, next, err)
	}
}
