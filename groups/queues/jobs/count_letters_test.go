package jobs

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
)

func TestTally(t *testing.T) {
	var all tally
	for at := range batch.Offset(100) {
		all.add(at, at%4 < 3)
	}
	all.next = 100
	for _, test := range []struct {
		done deadletter.Offsets
		end  batch.Offset
		want queues.LetterCount
	}{
		{deadletter.Offsets{}, 100, queues.LetterCount{Count: 75, IsEstimate: false}},
		{
			deadletter.Union(deadletter.Range(0, 6), deadletter.Range(97, 98)), 100,
			queues.LetterCount{Count: 69, IsEstimate: false},
		},
		{deadletter.Offsets{}, 500, queues.LetterCount{Count: 375, IsEstimate: true}},
		{deadletter.Range(0, 460), 500, queues.LetterCount{Count: 30, IsEstimate: true}},
		{deadletter.Range(100, 500), 500, queues.LetterCount{Count: 75, IsEstimate: false}},
	} {
		copied := all // Concurrent counts share the ranges in this way.
		if got := copied.count(test.done, test.end); got != test.want {
			t.Errorf("up to %d without %v, the count is %v; want %v", test.end, test.done, got, test.want)
		}
	}
	all.skipped = deadletter.Range(0, 8)
	if !all.appliesTo(&letterPartition{end: 100, Done: deadletter.Range(0, 9)}) ||
		all.appliesTo(&letterPartition{end: 100, Done: deadletter.Range(0, 7)}) ||
		all.appliesTo(&letterPartition{end: 99, Done: all.skipped}) {
		t.Error("a tally must apply exactly while the log and the finished offsets only grow")
	}
}

func TestTalliesAreBounded(t *testing.T) {
	var c tallies
	for i := range int32(talliesMax + 10) {
		key := tallyKey{}
		key.partition.Index = i
		c.store(key, tally{})
	}
	c.store(tallyKey{}, tally{usedAt: tallyLifetime})
	c.makeRoom(tallyLifetime)
	if len(c.mu.all) != talliesMax {
		t.Errorf("there are %d tallies; want %d", len(c.mu.all), talliesMax)
	}
	c.makeRoom(tallyLifetime + 1)
	if len(c.mu.all) != 1 {
		t.Errorf("%d tallies are left; want only the one that is in use", len(c.mu.all))
	}
}
