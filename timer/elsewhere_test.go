package timer

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TestARebuildKeepsWhatAnotherPartitionHasEnded: a command of another partition names the end of the
// staging log as it was when that looked. The next record got that position, and has a standing. A
// cleaning that was cut off has left that, the command, and the record that the command has ended.
func TestARebuildKeepsWhatAnotherPartitionHasEnded(t *testing.T) {
	w := newWorld(t, Options{})
	w.onDeliver = func(Delivered, string) {}
	w.stageWith(testNow, clientRecord{value: "old", headers: []batch.Header{
		tsHeader(testNow + 10), header(batch.HeaderScheduleID, "name"),
	}})
	before := Position{Epoch: w.epoch, Offset: w.staging.End()}
	w.stageWith(testNow, clientRecord{value: "next", headers: []batch.Header{tsHeader(testNow + 10)}})
	w.idle()
	_, _, err := w.staging.Append(BuildCommands(testNow, []Command{
		{Verb: VerbReplacedElsewhere, Key: Key{Position: before}, ID: []byte("name")},
	}), w.epoch)
	w.must(err)
	next := Key{Due: testNow + 10, Position: before}
	if got := w.settled(Command{Verb: VerbMove, Key: next, Due: testNow + 20}); got != OutcomeDone {
		t.Fatalf("the next record was not moved: %v", got)
	}
	snapshot, err := w.index.Snapshot(5)
	w.must(err)
	news := Standings{AsOf: w.s.Applied().Staging}
	w.must(snapshot.Scan(func(e Entry) bool {
		one, err := standingOf(snapshot, e)
		w.must(err)
		news.Records = append(news.Records, one)
		return true
	}))
	w.must(snapshot.Close())
	_, _, err = w.staging.Append(settlement{standings: news}.build(testNow), w.epoch)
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
