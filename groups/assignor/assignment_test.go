package assignor

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func id(n int) TopicID { return TopicID{15: byte(n)} }

// set is a reference implementation of Assignment.
type set map[string]bool

func key(topic TopicID, partition int32) string { return fmt.Sprint(topic[15], "-", partition) }

func setOf(a Assignment) set {
	s := make(set)
	for topic, p := range a.All() {
		s[key(topic, p)] = true
	}
	return s
}

func randomList(rng *rand.Rand) []TopicPartitions {
	list := make([]TopicPartitions, rng.IntN(6))
	for i := range list {
		list[i].Topic = id(rng.IntN(4))
		for range rng.IntN(4) {
			list[i].Partitions = append(list[i].Partitions, rng.Int32N(5))
		}
	}
	return list
}

func checkCanonical(t *testing.T, a Assignment) {
	t.Helper()
	for i := range a {
		if len(a[i].Partitions) == 0 || (i > 0 && a[i-1].Topic.Compare(a[i].Topic) >= 0) {
			t.Fatalf("topics are not in order: %v", a)
		}
		for j := 1; j < len(a[i].Partitions); j++ {
			if a[i].Partitions[j-1] >= a[i].Partitions[j] {
				t.Fatalf("partitions are not in order: %v", a)
			}
		}
	}
}

func TestAssignmentIsASet(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 2000 {
		list := randomList(rng)
		a, b := NewAssignment(list), NewAssignment(randomList(rng))
		inA, inB := setOf(a), setOf(b)
		for _, l := range list {
			for _, p := range l.Partitions {
				if !inA[key(l.Topic, p)] {
					t.Fatalf("%v lacks %d-%d of %v", a, l.Topic[15], p, list)
				}
			}
		}
		odd := func(_ TopicID, p int32) bool { return p%2 == 1 }
		results := []struct {
			name string
			got  Assignment
			want func(topic TopicID, p int32) bool
		}{
			{"a", a, func(topic TopicID, p int32) bool { return inA[key(topic, p)] }},
			{"union", a.Union(b), func(topic TopicID, p int32) bool {
				return inA[key(topic, p)] || inB[key(topic, p)]
			}},
			{"intersect", a.Intersect(b), func(topic TopicID, p int32) bool {
				return inA[key(topic, p)] && inB[key(topic, p)]
			}},
			{"minus", a.Minus(b), func(topic TopicID, p int32) bool {
				return inA[key(topic, p)] && !inB[key(topic, p)]
			}},
			{"filter", a.Filter(odd), func(topic TopicID, p int32) bool {
				return inA[key(topic, p)] && odd(topic, p)
			}},
		}
		for _, r := range results {
			checkCanonical(t, r.got)
			want := make(set)
			for topic := range 4 {
				for p := range int32(5) {
					if r.want(id(topic), p) {
						want[key(id(topic), p)] = true
					}
				}
			}
			if !reflect.DeepEqual(setOf(r.got), want) || r.got.Count() != len(want) {
				t.Fatalf("%s of %v and %v is %v", r.name, a, b, r.got)
			}
		}
		if a.Equal(b) != reflect.DeepEqual(inA, inB) {
			t.Fatalf("%v equals %v: %v", a, b, a.Equal(b))
		}
	}
}
