package assignor

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func partitions(topic int, numbers ...int32) TopicPartitions {
	return TopicPartitions{id(topic), numbers}
}

func TestRange(t *testing.T) {
	both := []TopicID{id(1), id(2)}
	tests := []struct {
		name string
		spec spec
		want []Assignment
	}{
		{
			"the first members have one more of each",
			spec{
				[]Member{{ID: "b", Topics: both}, {ID: "a", Topics: both}},
				[]Topic{{id(1), 3}, {id(2), 3}},
			},
			[]Assignment{
				{partitions(1, 2), partitions(2, 2)},
				{partitions(1, 0, 1), partitions(2, 0, 1)},
			},
		},
		{
			"static members first, by instance id",
			spec{
				[]Member{
					{ID: "a", Topics: both},
					{ID: "z", InstanceID: "1", Topics: both},
					{ID: "b", InstanceID: "2", Topics: both},
				},
				[]Topic{{id(1), 2}, {id(2), 4}},
			},
			[]Assignment{
				{partitions(2, 3)},
				{partitions(1, 0), partitions(2, 0, 1)},
				{partitions(1, 1), partitions(2, 2)},
			},
		},
		{
			"different subscriptions",
			spec{
				[]Member{
					{ID: "a", Topics: both},
					{ID: "b", Topics: []TopicID{id(2), id(3)}},
					{ID: "c", Topics: []TopicID{id(1)}},
				},
				[]Topic{{id(1), 3}, {id(2), 3}},
			},
			[]Assignment{
				{partitions(1, 0, 1), partitions(2, 0, 1)}, {partitions(2, 2)}, {partitions(1, 2)},
			},
		},
		{
			"more members than partitions",
			spec{
				[]Member{{ID: "a", Topics: both}, {ID: "b", Topics: both}, {ID: "c", Topics: both}},
				[]Topic{{id(1), 1}, {id(2), 0}},
			},
			[]Assignment{{partitions(1, 0)}, nil, nil},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := Range(tt.spec.members, tt.spec.topics)
			for m := range got {
				if !got[m].Equal(tt.want[m]) {
					t.Errorf("%s gets %v, want %v", tt.spec.members[m].ID, got[m], tt.want[m])
				}
			}
		})
	}
}

// Topics with equal partition counts and subscribers are split identically, for any number of
// members.
func TestRangeIsCoPartitioned(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 500 {
		equal := rng.IntN(2) == 0
		s := randomSpec(rng, equal, 20, 6, 30)
		if equal {
			for i := range s.topics {
				s.topics[i].Partitions = s.topics[0].Partitions
			}
		}
		s.assign(Range)
		checkComplete(t, &s)
		if !equal {
			continue
		}
		for _, m := range s.members {
			for _, a := range m.Assigned {
				if !reflect.DeepEqual(a.Partitions, m.Assigned[0].Partitions) {
					t.Fatalf("%s has %v", m.ID, m.Assigned)
				}
			}
		}
	}
}

func TestByName(t *testing.T) {
	for _, name := range Names() {
		if ByName(name) == nil {
			t.Errorf("%q is not there", name)
		}
	}
	if ByName("sticky") != nil || ByName("") != nil {
		t.Error("an assignor that does not exist was found")
	}
}
