package timer

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// TestARebuildKeepsWhatAnotherPartitionHasEnded: a command of another partition names the end of the
// staging log as it was when that looked. The next record got that position, and has a record state. A
// cleaning that was cut off has left that, the command, and the record that the command has ended.
func TestARebuildKeepsWhatAnotherPartitionHasEnded(t *testing.T) {
	w := newWorld(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	w.stageWith(testNow, clientRecord{Value: "old", Headers: []batch.Header{
		tsHeader(testNow + 10), header(batch.HeaderScheduleID, "name"),
	}})
	before := entry.Position{Epoch: w.epoch, Offset: w.staging.End()}
	w.stageWith(testNow, clientRecord{Value: "next", Headers: []batch.Header{tsHeader(testNow + 10)}})
	w.idle()
	_, _, err := w.staging.Append(staging.BuildCommands(testNow, []staging.Command{
		{Verb: staging.VerbReplacedElsewhere, Key: entry.Key{Position: before}, ID: []byte("name")},
	}), w.epoch)
	w.must(err)
	next := entry.Key{Due: testNow + 10, Position: before}
	if got := w.settled(staging.Command{Verb: staging.VerbMove, Key: next, Due: testNow + 20}); got != OutcomeDone {
		t.Fatalf("the next record was not moved: %v", got)
	}
	snapshot, err := w.index.Snapshot(5)
	w.must(err)
	news := staging.States{AsOf: w.s.Applied().Staging}
	w.must(snapshot.Scan(func(e entry.Entry) bool {
		one, err := stateOf(snapshot, e)
		w.must(err)
		news.Records = append(news.Records, one)
		return true
	}))
	w.must(snapshot.Close())
	_, _, err = w.staging.Append(staging.Settlement{States: news}.Build(testNow), w.epoch)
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
