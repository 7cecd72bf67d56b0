package timer

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A propagated command carries the end of the staging log at lookup time as its position. Here the
// next record gets that position and has a record state. An interrupted cleaning leaves the state,
// the command and the replaced record. A rebuild must not treat the command as covered by the
// state.
func TestRebuildAppliesPropagatedReplacement(t *testing.T) {
	w := newFixture(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	w.stageWith(testNow, clientRecord{Value: "old", Headers: []batch.Header{
		tsHeader(testNow + 10), header(batch.HeaderScheduleID, "name"),
	}})
	before := entry.Position{Epoch: w.epoch, Offset: w.staging.End()}
	w.stageWith(testNow, clientRecord{Value: "next", Headers: []batch.Header{tsHeader(testNow + 10)}})
	w.idle()
	_, _, err := w.staging.Append(staging.BuildCommands(testNow, []staging.Command{
		{Op: staging.OpReplacedElsewhere, Key: entry.Key{Position: before}, ID: []byte("name")},
	}), w.epoch)
	w.must(err)
	next := entry.Key{Due: testNow + 10, Position: before}
	if got := w.runCommands(staging.Command{Op: staging.OpMove, Key: next, Due: testNow + 20}); got != OutcomeDone {
		t.Fatalf("the next record was not moved: %v", got)
	}
	snapshot, err := w.index.Snapshot(5)
	w.must(err)
	states := staging.States{AsOf: w.s.Applied().Staging}
	w.must(snapshot.Scan(func(e entry.Entry) bool {
		state, err := stateOf(snapshot, e)
		w.must(err)
		states.Records = append(states.Records, state)
		return true
	}))
	w.must(snapshot.Close())
	_, _, err = w.staging.Append(staging.Settlement{States: states}.Build(testNow), w.epoch)
	w.must(err)
	w.idle()
	was := w.dump()
	w.must(w.s.Close())
	w.must(w.index.Drop(5))
	w.openSchedule()
	if is := w.dump(); len(is) != 1 || !slices.Equal(is, was) {
		t.Errorf("the index is\n%v\nand was\n%v", is, was)
	}
}
