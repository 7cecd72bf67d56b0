package stream

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestDistance checks the progress through partitions that have offsets without records.
func TestDistance(t *testing.T) {
	a, b, backwards := TopicPartition{"t", 0}, TopicPartition{"t", 1}, TopicPartition{"t", 2}
	from := map[TopicPartition]int64{a: 10, b: 0, backwards: 9}
	until := map[TopicPartition]int64{a: 20, b: 2, backwards: 3}
	passed := []*kgo.Record{
		{Topic: "t", Partition: 0, Offset: 10},
		{Topic: "t", Partition: 1, Offset: 1},
		{Topic: "t", Partition: 0, Offset: 19},
	}
	for _, c := range []struct {
		limit, total int64
		steps        []int64
	}{
		{0, 12, []int64{1, 2, 9}},
		{12, 12, []int64{1, 2, 9}},
		{3, 3, []int64{1, 1, 1}},
	} {
		d := NewDistance(from, until, c.limit)
		if d.Left() != c.total {
			t.Errorf("limit %d: Left() = %d, want %d", c.limit, d.Left(), c.total)
		}
		for i, r := range passed {
			if got := d.Advance(r); got != c.steps[i] {
				t.Errorf("limit %d: record %d advanced by %d, want %d", c.limit, i, got, c.steps[i])
			}
		}
		if d.Left() != 0 {
			t.Errorf("limit %d: Left() = %d at the end, want 0", c.limit, d.Left())
		}
	}
}
