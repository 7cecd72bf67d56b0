package group

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

func TestTargetStaysInThePartition(t *testing.T) {
	to := func(n int64) Reset { return Reset{Offset: &n} }
	by := func(n int64) Reset { return Reset{Shift: &n} }
	for _, test := range []struct {
		name            string
		target          Reset
		committed, want int64
	}{
		{"timestamp", Reset{}, 15, 12},
		{"offset", to(17), 15, 17},
		{"offset before the start", to(-1), 15, 10},
		{"offset after the end", to(21), 15, 20},
		{"no shift", by(0), 15, 15},
		{"shift back", by(-2), 15, 13},
		{"shift from a deleted record", by(8), 3, 11},
		{"shift from after the end", by(-12), 30, 18},
		{"largest shift", by(math.MaxInt64), 15, 20},
		{"smallest shift", by(math.MinInt64), 15, 10},
	} {
		p := service.Offsets{Start: 10, End: 20, At: 12}
		if got := test.target.target(p, &test.committed); got != test.want {
			t.Errorf("%s: offset %d, want %d", test.name, got, test.want)
		}
	}
}

func TestPlanNeedsOnlyTheTopicsThatItResets(t *testing.T) {
	g := &Group{committed: map[partitionID]commit{{"orders", 0}: {}}}
	topics := map[string]service.Topic{
		"orders": {Partitions: make([]service.Offsets, 1)},
		"secret": {Err: kerr.TopicAuthorizationFailed},
	}
	if plan, err := (Reset{}).plan(g, topics); err != nil || len(plan.Moves) != 1 {
		t.Errorf("with a subscription: %+v, %v", plan, err)
	}
	g.committed[partitionID{"secret", 0}] = commit{}
	if plan, err := (Reset{}).plan(g, topics); err == nil {
		t.Errorf("with a committed offset: %+v", plan)
	}
}
