package timer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// messageIDs returns the ids that the staging log has, with the times of their appends.
func (w *world) messageIDs() (all []string) {
	w.t.Helper()
	w.must(w.staging.Batches(w.staging.Start(), w.staging.End(), func(b batch.Batch) error {
		if b.Kind() == batch.KindMessageIDs {
			all = append(all, fmt.Sprintf("%d older ones", b.Count()))
		}
		if b.Kind() == batch.KindStaged {
			return staging.EachMessageID(b, func(id []byte, at UnixMs) error {
				all = append(all, fmt.Sprintf("%s at %d", id, at-testNow))
				return nil
			})
		}
		return nil
	}))
	return all
}

func (w *world) wantIDs(want ...string) {
	w.t.Helper()
	if got := w.messageIDs(); !slices.Equal(got, want) {
		w.t.Errorf("the staging log has the message ids %q, want %q", got, want)
	}
}

// stageID stages a record with a message id that waits.
func (w *world) stageID(id string, wait UnixMs) {
	w.t.Helper()
	now := w.s.wall()
	p := plan()
	p.Now, p.IsDuplicate = now, func([]byte) bool { return false }
	w.due[id] = now + wait
	b, _, err := staging.Stage(nil, clientBatch(w.t, compression.None,
		clientRecord{Value: id, Headers: []batch.Header{header(batch.HeaderMessageID, id), tsHeader(now + wait)}},
	), p)
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
}

func TestMessageIDsOutliveTheirRecords(t *testing.T) {
	w := newWorld(t, Options{})
	w.idsFrom = 0
	older := batch.NewBuilder(batch.BuilderOptions{
		Attributes: batch.KindMessageIDs.Attributes(), BaseTimestamp: testNow - 500,
	}.NoProducer())
	for _, id := range []string{"x", "y"} {
		w.must(older.Append(batch.RecordFields{TimestampMs: testNow - 500, Key: []byte(id)}))
	}
	b, err := older.Build(nil)
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
	w.stageID("a", 1)
	w.advance(10)
	w.stageID("b", 1)
	w.stageID("c", 5000)
	w.advance(10)
	w.idle()
	w.clean()
	w.wantIDs("2 older ones", "a at 0", "b at 10", "c at 10")
	w.checkIndex()
	w.advance(480)
	w.clean()
	w.wantIDs("a at 0", "b at 10", "c at 10")
	w.advance(500)
	w.clean()
	w.wantIDs("b at 10", "c at 10") // a has come to its end
	w.advance(1000)
	w.clean()
	w.wantIDs("c at 10") // it waits
	w.checkIndex()
	w.advance(5000)
	w.idle()
	w.clean()
	w.wantIDs()
	w.check()
}

// TestADoubtfulClockForgetsNoID: it could be years ahead.
func TestADoubtfulClockForgetsNoID(t *testing.T) {
	doubted := false
	w := newWorld(t, Options{Trusts: func() bool { return !doubted }})
	w.idsFrom = 0
	w.stageID("a", 1)
	w.advance(1)
	w.idle()
	doubted = true
	w.advance(1_000_000)
	w.clean()
	w.wantIDs("a at 0")
}

// TestTheLastBatchOfAProducerStays: a producer window is made from the headers of the log.
func TestTheLastBatchOfAProducerStays(t *testing.T) {
	w := newWorld(t, Options{})
	w.stage(1, 1)
	w.stage(1, 1, 1)
	w.stage(5000)
	w.advance(1)
	w.idle()
	r := w.cleaning(func() {})
	r.Producers = func() map[batch.ProducerID]compaction.LastRecord {
		return map[batch.ProducerID]compaction.LastRecord{7: {LastOffset: 4, Epoch: 2}}
	}
	_, err := w.tryClean(r)
	w.must(err)
	var left []string
	w.must(w.staging.Headers(w.staging.Start(), w.staging.End(), func(b batch.Batch, _ int) error {
		if b.Kind() == batch.KindStaged {
			left = append(left, fmt.Sprintf("%d-%d: %d, sequence %d to %d of %d", b.BaseOffset(),
				b.LastOffset(), b.Count(), b.BaseSequence(), b.LastSequence(), b.ProducerID()))
		}
		return nil
	}))
	want := []string{"2-4: 0, sequence 40 to 42 of 7", "5-5: 1, sequence 40 to 40 of 7"}
	if !slices.Equal(left, want) {
		t.Errorf("left are %q, want %q", left, want)
	}
	w.checkIndex()
}

// TestAPauseOutlivesItsCommand: the command goes, and then the index is lost.
func TestAPauseOutlivesItsCommand(t *testing.T) {
	w := newWorld(t, Options{})
	w.stage(10)
	w.operate(staging.Command{Verb: staging.VerbPause})
	w.idle()
	w.clean()
	w.must(w.staging.Headers(w.staging.Start(), w.staging.End(), func(b batch.Batch, _ int) error {
		if b.Kind() == batch.KindCommand && b.Count() > 0 {
			t.Error("the command is still there")
		}
		return nil
	}))
	w.must(w.s.Close())
	w.must(w.index.Drop(5))
	w.openSchedule()
	w.advance(10)
	w.idle()
	if got := w.delivered(); len(got) > 0 || !w.s.IsPaused() {
		t.Errorf("%d were delivered during a pause", len(got))
	}
	w.operate(staging.Command{Verb: staging.VerbResume})
	w.idle()
	w.check()
}

// TestCleaningBesideACommit: a marker that comes while a pass waits for the disk is not durable
// itself, so what its transaction holds is needed again if the power fails.
func TestCleaningBesideACommit(t *testing.T) {
	w := newWorld(t, Options{})
	w.stage(10, 20)
	src := transactional(clientBatch(t, compression.None, clientRecord{Headers: []batch.Header{tsHeader(testNow)}}))
	inTxn := plan()
	inTxn.Transactional = true
	txnStaged, _, err := staging.Stage(nil, src, inTxn)
	w.must(err)
	at, _, err := w.staging.Append(txnStaged, w.epoch)
	w.must(err)
	w.idle()
	w.advance(100)
	w.idle()
	open := at
	r := w.cleaning(func() {})
	r.OpenFrom = func() Offset { return open }
	await := r.Await
	r.Await = func(end Offset) (bool, error) {
		ok, err := await(end)
		open = staging.NoneOpen
		return ok, err
	}
	res, err := w.tryClean(r)
	w.must(err)
	var left int
	w.must(w.staging.Batches(at, at+1, func(b batch.Batch) error {
		left = b.Count()
		return nil
	}))
	if !res.Done || left != 1 {
		t.Fatalf("%d records are left of the txn-staged batch; %+v", left, res)
	}
}
