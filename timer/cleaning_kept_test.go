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

// messageIDs returns the message IDs in the staging log with their append times.
func (w *fixture) messageIDs() (all []string) {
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

func (w *fixture) wantIDs(want ...string) {
	w.t.Helper()
	if got := w.messageIDs(); !slices.Equal(got, want) {
		w.t.Errorf("the staging log has the message ids %q, want %q", got, want)
	}
}

// stageID stages a delayed record with a message ID.
func (w *fixture) stageID(id string, wait UnixMs) {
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
	w := newFixture(t, Options{})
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
	w.wantIDs("b at 10", "c at 10") // ID a has expired.
	w.advance(1000)
	w.clean()
	w.wantIDs("c at 10") // Record c is still pending.
	w.checkIndex()
	w.advance(5000)
	w.idle()
	w.clean()
	w.wantIDs()
	w.check()
}

// Message IDs must not expire by an untrusted clock, which could be years ahead.
func TestUntrustedClockExpiresNoMessageID(t *testing.T) {
	untrusted := false
	w := newFixture(t, Options{ClockTrusted: func() bool { return !untrusted }})
	w.idsFrom = 0
	w.stageID("a", 1)
	w.advance(1)
	w.idle()
	untrusted = true
	w.advance(1_000_000)
	w.clean()
	w.wantIDs("a at 0")
}

// Cleaning keeps each producer's last batch, because the producer state is rebuilt from batch
// headers.
func TestTheLastBatchOfAProducerStays(t *testing.T) {
	w := newFixture(t, Options{})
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

// A pause survives when cleaning deletes its command and the index is then lost.
func TestAPauseOutlivesItsCommand(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10)
	w.operate(staging.Command{Op: staging.OpPause})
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
	w.operate(staging.Command{Op: staging.OpResume})
	w.idle()
	w.check()
}

// A transaction marker that arrives while a pass waits for the disk is not durable yet. The
// transaction's batches must be kept, because a power failure would reopen it.
func TestCleaningDuringTransactionCommit(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10, 20)
	src := transactional(clientBatch(t, compression.None, clientRecord{Headers: []batch.Header{tsHeader(testNow)}}))
	inTxn := plan()
	inTxn.Transactional, inTxn.Split = true, true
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
		open = staging.MaxOffset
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
