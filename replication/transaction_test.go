package replication

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// txn builds a transactional batch of a producer's epoch.
func (n *node) txn(
	id batch.ProducerID, epoch batch.ProducerEpoch, seq batch.Sequence, recs ...rec,
) batch.Batch {
	n.t.Helper()
	b := n.batch(id, seq, recs...)
	return reissued(b, epoch, b.Attributes()|0x10)
}

// reissued changes epoch and attributes of a batch.
func reissued(b batch.Batch, epoch batch.ProducerEpoch, attributes int16) batch.Batch {
	b[51], b[52] = byte(epoch>>8), byte(epoch)
	b.SetAttributes(attributes)
	b.SealCRC()
	return b
}

// tryTxn appends like a producer with a transactional ID.
func (n *node) tryTxn(b batch.Batch) (*progress.Ack, error) {
	return n.part().Append(n.t.Context(), append(batch.Batch(nil), b...), partition.AppendOptions{
		Transactional: true,
	})
}

func (n *node) appendTxn(b batch.Batch) *progress.Ack {
	n.t.Helper()
	ack, err := n.tryTxn(b)
	if err != nil {
		n.t.Fatalf("append: %v", err)
	}
	return ack
}

func (n *node) end(id batch.ProducerID, epoch batch.ProducerEpoch, commit bool) *progress.Ack {
	n.t.Helper()
	ack, err := n.part().EndTransaction(producers.TxnMarker{ProducerID: id, ProducerEpoch: epoch, Commit: commit})
	if err != nil {
		n.t.Fatalf("marker: %v", err)
	}
	return ack
}

func (n *node) wantStable(want batch.Offset) {
	n.t.Helper()
	if got := n.part().LastStable(); got != want {
		n.t.Fatalf("the last stable offset is %d, want %d", got, want)
	}
}

// TestLastStableOffset checks that the last stable offset is the start of the oldest transaction
// without a committed marker, also after recovery.
func TestLastStableOffset(t *testing.T) {
	n := startNode(t)
	n.append(n.batch(-1, -1, rec{value: "plain"}))
	n.appendTxn(n.txn(5, 0, 0, rec{value: "a"}, rec{value: "b"})) // offsets 1 and 2
	n.appendTxn(n.txn(6, 0, 0, rec{value: "c"}))                  // offset 3
	n.wantStable(0)
	n.idle()
	n.wantStable(1)
	if p := n.part(); !p.InTransaction(5, 0) || p.InTransaction(5, 1) || p.InTransaction(7, 0) {
		t.Error("InTransaction reports the wrong producers")
	}
	ack := n.end(5, 0, true) // offset 4
	n.wantStable(1)
	n.idle()
	n.wantAck(ack, 4)
	n.wantStable(3)
	seq := batch.Sequence(2)
	for _, again := range []func(){n.powerCut, n.restart} {
		again()
		n.wantStable(3)
		n.appendTxn(n.txn(5, 0, seq, rec{value: "d"})) // the sequence goes on
		n.idle()
		again()
		n.end(5, 0, false)
		n.idle()
		n.wantStable(3)
		n.append(n.batch(-1, -1, rec{value: "plain"}))
		seq++
	}
	n.end(6, 0, true)
	n.wantStable(3)
	n.idle()
	n.wantStable(n.part().LogEnd())
}

// TestMarkerFences checks that a marker with a higher epoch prevents a hanging transaction in the
// old epoch, even after the producer state is rebuilt.
func TestMarkerFences(t *testing.T) {
	for _, began := range []bool{true, false} {
		n := startNode(t)
		if began {
			n.appendTxn(n.txn(5, 3, 0, rec{value: "a"}))
		}
		n.end(5, 4, false)
		n.idle()
		end := n.part().LogEnd()
		check := func() {
			t.Helper()
			late := n.txn(5, 3, 1, rec{value: "late"})
			if _, err := n.tryTxn(late); !errors.Is(err, producers.ErrInvalidProducerEpoch) {
				t.Fatalf("a late batch gave %v", err)
			}
			if _, err := n.tryTxn(n.txn(5, 4, 1, rec{value: "x"})); !errors.Is(err, producers.ErrOutOfOrderSequence) {
				t.Fatalf("a new epoch began at 1: %v", err)
			}
			old := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 3}
			if _, err := n.part().EndTransaction(old); !errors.Is(err, producers.ErrInvalidProducerEpoch) {
				t.Fatalf("a late marker gave %v", err)
			}
			n.wantStable(end)
		}
		check()
		n.powerCut()
		check()
		n.restart()
		check()
		n.appendTxn(n.txn(5, 4, 0, rec{value: "b"}))
		n.idle()
		same := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 4, RaisesEpoch: true}
		if _, err := n.part().EndTransaction(same); !errors.Is(err, producers.ErrInvalidProducerEpoch) {
			t.Fatalf("a marker that does not raise the epoch gave %v", err)
		}
		n.wantStable(end)
	}
}

func TestCoordinatorIsFenced(t *testing.T) {
	n := startNode(t)
	m := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 0, CoordinatorEpoch: 7, Commit: true}
	if _, err := n.part().EndTransaction(m); err != nil {
		t.Fatal(err)
	}
	m.CoordinatorEpoch = 6
	for _, again := range []func(){func() {}, n.idle, n.powerCut, n.restart} {
		again()
		if _, err := n.part().EndTransaction(m); !errors.Is(err, producers.ErrTransactionCoordinatorFenced) {
			t.Fatalf("an older coordinator got %v", err)
		}
	}
}

// TestTransactionalBatchesAreValidated covers the rejections that are specific to transactions.
func TestTransactionalBatchesAreValidated(t *testing.T) {
	n := startNode(t)
	if _, err := n.try(n.txn(5, 0, 0, rec{value: "a"}), nil); !errors.Is(err, partition.ErrNoTransactionalID) {
		t.Errorf("without a transactional id: %v", err)
	}
	n.appendTxn(n.batch(5, 0, rec{value: "plain"})) // before its first transaction, as in Kafka
	n.appendTxn(n.txn(5, 0, 1, rec{value: "a"}))
	if _, err := n.tryTxn(n.batch(5, 2, rec{value: "b"})); !errors.Is(err, producers.ErrInvalidTxnState) {
		t.Errorf("a plain batch within a transaction: %v", err)
	}
	again := n.appendTxn(n.txn(5, 0, 1, rec{value: "a"}))
	n.idle()
	n.wantAck(again, 1)

	// A producer that gets a new epoch for each transaction must start at sequence 0.
	late := n.txn(9, 0, 4, rec{value: "b"})
	_, err := n.part().Append(t.Context(), late, partition.AppendOptions{Transactional: true, EpochPerTxn: true})
	if !errors.Is(err, producers.ErrOutOfOrderSequence) {
		t.Errorf("an unknown producer began at 4: %v", err)
	}
}

// TestGuardOfATransaction checks that a batch is rejected if a marker arrives between the
// coordinator's verification and the append.
func TestGuardOfATransaction(t *testing.T) {
	n := startNode(t)
	n.appendTxn(n.txn(5, 0, 0, rec{value: "a"}))
	guard := n.part().GuardTransaction()
	n.end(5, 0, false)
	n.end(6, 0, false)
	late := func(guard producers.TxnGuard) error {
		o := partition.AppendOptions{Transactional: true, Guard: guard}
		_, err := n.part().Append(t.Context(), n.txn(5, 0, 1, rec{value: "b"}), o)
		return err
	}
	if err := late(guard); !errors.Is(err, producers.ErrInvalidTxnState) {
		t.Fatalf("a batch whose transaction has ended: %v", err)
	}
	n.idle()
	n.wantStable(n.part().LogEnd())
	if err := late(n.part().GuardTransaction()); err != nil {
		t.Fatal(err)
	}
}

// TestLocalTransaction: a coordinator writes on behalf of a producer, which has no sequence there.
func TestLocalTransaction(t *testing.T) {
	n := startNode(t)
	offsets := func(epoch batch.ProducerEpoch) batch.Batch {
		b := n.txn(5, epoch, 0, rec{value: "offset"})
		copy(b[53:57], []byte{0xff, 0xff, 0xff, 0xff})
		b.SealCRC()
		return b
	}
	for range 2 {
		if _, err := n.part().AppendLocalTxn(offsets(2), producers.TxnGuard{}); err != nil {
			t.Fatal(err)
		}
	}
	n.idle()
	n.wantStable(0)
	for _, again := range []func(){n.powerCut, n.restart} {
		again()
		n.wantStable(0)
	}
	guard := n.part().GuardTransaction()
	n.end(5, 2, true)
	var unguarded producers.TxnGuard
	if _, err := n.part().AppendLocalTxn(offsets(1), unguarded); !errors.Is(err, producers.ErrInvalidProducerEpoch) {
		t.Errorf("an old epoch: %v", err)
	}
	if _, err := n.part().AppendLocalTxn(offsets(2), guard); !errors.Is(err, producers.ErrInvalidTxnState) {
		t.Errorf("a late one: %v", err)
	}
	n.idle()
	n.wantStable(3)
}

func TestProducersAreDescribed(t *testing.T) {
	n := startNode(t)
	n.append(n.batch(9, 0, rec{value: "a"}, rec{value: "b"}))
	m := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 3, CoordinatorEpoch: 7}
	if _, err := n.part().EndTransaction(m); err != nil {
		t.Fatal(err)
	}
	n.appendTxn(n.txn(5, 3, 0, rec{value: "c"}))
	n.idle()
	ms := n.part().Producers()[0].LastMs
	want := []producers.Info{
		{ID: 5, Epoch: 3, LastSequence: 0, LastMs: ms, CoordinatorEpoch: 7, TxnFirst: 3},
		{ID: 9, Epoch: 0, LastSequence: 1, LastMs: ms, CoordinatorEpoch: -1, TxnFirst: batch.NoOffset},
	}
	for _, again := range []func(){func() {}, n.powerCut, n.restart} {
		again()
		got := n.part().Producers()
		if len(got) != 2 || got[0] != want[0] || got[1] != want[1] {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
