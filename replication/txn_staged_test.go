package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// inTxn retries a transactional batch until both of its parts are appended, as a client does.
func (n *node) inTxn(b batch.Batch) *progress.Ack {
	n.t.Helper()
	for range 4 {
		ack, err := n.tryInTxn(b)
		if err == nil {
			return ack
		}
		if !errors.Is(err, errGate) {
			n.t.Fatalf("append: %v", err)
		}
		n.idle()
	}
	n.t.Fatal("the gate does not open")
	return nil
}

// tryInTxn does not wait at the gate.
func (n *node) tryInTxn(b batch.Batch) (*progress.Ack, error) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return n.part().Append(ctx, append(batch.Batch(nil), b...), partition.AppendOptions{Transactional: true})
}

// withRestarts runs a test three times: without a restart, with power cuts, and with clean
// restarts.
func withRestarts(t *testing.T, run func(t *testing.T, again func(n *node))) {
	t.Helper()
	for name, again := range map[string]func(n *node){
		"running": (*node).idle, "power cut": (*node).powerCut, "restart": (*node).restart,
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(n *node) {
				again(n)
				n.idle()
			})
		})
	}
}

// TestScheduledInATransaction checks that a record scheduled in a transaction waits for the commit,
// and then for its due time.
func TestScheduledInATransaction(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		ack := n.inTxn(n.txn(5, 0, 0, rec{"past", new(-5)}, rec{"soon", new(1000)}, rec{"late", new(9000)}))
		n.inTxn(n.txn(6, 0, 0, rec{"never", new(500)}))
		n.idle()
		n.wantAck(ack, -1)
		again(n)
		n.clock.Advance(2 * time.Second)
		n.idle()
		n.wantValues()
		if got := n.Metrics().Pending; got != 0 || n.part().LastStable() != n.part().LogEnd() {
			t.Fatalf("%d records are pending, and the last stable offset is %d", got, n.part().LastStable())
		}
		n.inTxn(n.txn(5, 0, 3, rec{"second", new(0)})) // a second txn-staged batch
		n.end(6, 0, false)
		ended := n.end(5, 0, true)
		if ended.IsDone() {
			t.Fatal("the marker was acknowledged before it was durable")
		}
		n.idle()
		if !ended.IsDone() {
			t.Fatal("the marker is not acknowledged")
		}
		n.wantValues("past", "soon", "second")
		again(n)
		n.end(5, 0, true) // The coordinator retries.
		n.idle()
		n.wantValues("past", "soon", "second")
		n.clock.Advance(7 * time.Second)
		n.idle()
		n.wantValues("past", "soon", "second", "late")
		again(n)
		n.wantValues("past", "soon", "second", "late")
	})
}

// TestSplitBatchInTransaction checks that the plain records of a mixed batch join their transaction
// in the partition log exactly once, despite power cuts.
func TestSplitBatchInTransaction(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		n.append(n.batch(-1, -1, rec{value: "before"}))
		n.idle()
		split := n.txn(5, 0, 0, rec{value: "a"}, rec{"later", new(1000)}, rec{value: "b"})
		if _, err := n.tryInTxn(split); !errors.Is(err, errGate) {
			t.Fatalf("the plain part did not wait for the other: %v", err)
		}
		if _, err := n.tryInTxn(n.txn(5, 0, 3, rec{value: "c"})); !errors.Is(err, producers.ErrOutOfOrderSequence) {
			t.Fatalf("a batch overtook an incomplete split batch: %v", err)
		}
		again(n)
		if got := n.part().LogEnd(); got != 1 {
			t.Fatalf("the partition log ends at %d", got)
		}
		ack := n.inTxn(split)
		n.idle()
		n.wantAck(ack, -1)
		again(n)
		n.wantAck(n.inTxn(split), -1)
		n.wantStable(1)
		n.inTxn(n.txn(5, 0, 3, rec{value: "c"}))
		n.wantValues("before", "a", "b")
		n.idle()
		n.end(5, 0, true)
		n.idle()
		n.wantStable(n.part().LogEnd())
		n.clock.Advance(time.Second)
		again(n)
		n.wantValues("before", "a", "b", "c", "later")
	})
}

// txnWithHeaders builds a transactional batch with one record for each list of headers. Each value
// is "producer.sequence".
func (n *node) txnWithHeaders(
	id batch.ProducerID, seq batch.Sequence, records ...[]batch.Header,
) batch.Batch {
	n.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{
		Attributes: batch.AttrTransactional, BaseTimestamp: clock.ToMs(n.clock.Now()),
		ProducerID: id, BaseSequence: seq,
	})
	for i, headers := range records {
		if err := b.Append(batch.RecordFields{
			TimestampMs: clock.ToMs(n.clock.Now()), Value: fmt.Append(nil, id, ".", int(seq)+i), Headers: headers,
		}); err != nil {
			n.t.Fatal(err)
		}
	}
	built, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return built
}

func headers(pairs ...string) (all []batch.Header) {
	for i := 0; i < len(pairs); i += 2 {
		all = append(all, batch.Header{Key: pairs[i], Value: []byte(pairs[i+1])})
	}
	return all
}

// TestCancelsTakeEffectWithTheCommit checks that a cancelled or replaced record stays pending until
// the commit, and is delivered if it is due earlier.
func TestCancelsTakeEffectWithTheCommit(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		const id, cancel, delay = "chronos-schedule-id", "chronos-schedule-cancel", "chronos-schedule-delay"
		n.inTxn(n.txnWithHeaders(1, 0, headers(id, "a", delay, "1s"), headers(id, "b", delay, "1s"),
			headers(id, "c", delay, "5s"), headers(id, "d", delay, "5s")))
		n.end(1, 0, true)
		n.idle()
		n.inTxn(n.txnWithHeaders(2, 0, headers(cancel, "a"), headers(id, "b", delay, "9s"), headers(cancel, "c")))
		n.inTxn(n.txnWithHeaders(3, 0, headers(cancel, "d")))
		n.idle()
		again(n)
		n.clock.Advance(time.Second)
		n.idle()
		n.wantValues("1.0", "1.1")
		n.end(2, 0, true)
		n.end(3, 0, false)
		n.idle()
		again(n)
		n.clock.Advance(time.Minute)
		n.idle()
		n.wantValues("1.0", "1.1", "1.3", "2.1")
	})
}

// TestMessageIDsOfTransactions checks that an ID takes effect at the commit. Until then, other
// producers' records with that ID are rejected.
func TestMessageIDsOfTransactions(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		const id, delay = "chronos-message-id", "chronos-schedule-delay"
		ack := n.inTxn(n.txnWithHeaders(1, 0, headers(id, "a"), nil, headers(id, "b")))
		n.idle()
		n.wantAck(ack, 0) // all of them are in the partition log
		n.inTxn(n.txnWithHeaders(1, 3, headers(id, "a"), headers(id, "c", delay, "1s")))
		n.inTxn(n.txnWithHeaders(2, 0, headers(id, "d")))
		n.idle()
		again(n)
		claimed := func(b batch.Batch) {
			t.Helper()
			if _, err := n.tryInTxn(b); !errors.Is(err, partition.ErrMessageIDClaimed) {
				t.Fatalf("a record whose id is in an open transaction: %v", err)
			}
		}
		claimed(n.withIDs("x", "b"))
		claimed(n.txnWithHeaders(3, 0, headers(id, "c")))
		claimed(n.withIDs("d"))
		n.end(1, 0, true)
		n.end(2, 0, false)
		n.idle()
		again(n)
		n.append(n.withIDs("a", "b", "c", "d"))
		n.idle()
		n.clock.Advance(time.Second)
		n.idle()
		want := []string{"1.0", "1.1", "1.2", "d", "1.4"}
		if got := n.committed(); !slices.Equal(got, want) {
			t.Fatalf("%q is committed, want %q", got, want)
		}
	})
}

// TestLostMarkerWithoutRetry covers periodic mode, where a power cut can lose an acknowledged
// marker. The aborted records must not be released by the next transaction.
func TestLostMarkerWithoutRetry(t *testing.T) {
	n := startNode(t)
	n.inTxn(n.txn(5, 0, 0, rec{"aborted", new(1000)}))
	n.idle()
	n.end(5, 1, false)
	n.flushOne(progress.PartitionLog)
	n.powerCut()
	n.inTxn(n.txn(5, 1, 0, rec{"committed", new(1000)}))
	n.idle()
	n.powerCut()
	n.end(5, 2, true)
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("committed")
}

// TestProducerWithStagedRecordsDoesNotExpire covers an idle producer with txn-staged records. If it
// expired, its retry would count as a new batch.
func TestProducerWithStagedRecordsDoesNotExpire(t *testing.T) {
	n := startNode(t)
	split := n.txn(5, 0, 0, rec{value: "plain"}, rec{"later", new(1000)})
	if _, err := n.tryInTxn(split); !errors.Is(err, errGate) {
		t.Fatal(err)
	}
	n.idle()
	n.clock.Advance(25 * time.Hour)
	partition.NewProbe(n.part()).ProducerState().Expire(clock.ToMs(n.clock.Now()), 24*time.Hour)
	n.inTxn(split)
	n.end(5, 0, true)
	n.idle()
	n.wantValues("plain", "later")
}

// flushOne makes one of the two logs durable.
func (n *node) flushOne(kind progress.LogKind) {
	n.t.Helper()
	if err := partition.NewProbe(n.part()).Flush(kind); err != nil {
		n.t.Fatal(err)
	}
}

// TestInterruptedCommit checks that a retried marker does not release a batch twice.
func TestInterruptedCommit(t *testing.T) {
	n := startNode(t)
	n.inTxn(n.txn(5, 0, 0, rec{"a", new(0)}, rec{"b", new(1000)}))
	n.inTxn(n.txn(5, 0, 2, rec{"c", new(0)}))
	n.inTxn(n.txn(5, 0, 3, rec{"d", new(0)}))
	n.idle()
	for range 2 {
		if err := partition.NewProbe(n.part()).ReleaseNext(5); err != nil {
			t.Fatal(err)
		}
		n.idle()
		n.powerCut()
	}
	n.end(5, 0, true)
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("a", "c", "d", "b")
}

// TestACommitOnAFullDisk checks that a commit resumes where it stopped once space is available.
func TestACommitOnAFullDisk(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.append(n.batch(-1, -1, rec{value: filling}))
	var want []string
	for seq := range batch.Sequence(8) {
		want = append(want, fmt.Sprint(seq, filler, filler, filler))
		n.inTxn(n.txn(5, 0, seq, rec{want[seq], new(1000)}))
	}
	n.idle()
	var ack *progress.Ack
	full := 0
	for ; ack == nil; full++ {
		disk.SetFree(int64(full) << 14)
		var err error
		ack, err = n.part().EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true})
		if err != nil && !errors.Is(err, partition.ErrStorage) {
			t.Fatal(err)
		}
	}
	disk.SetFree(1 << 30)
	n.clock.Advance(time.Minute)
	n.idle()
	if full < 2 || !ack.IsDone() || len(*failures) > 0 {
		t.Fatalf("committed at attempt %d, %v", full, *failures)
	}
	n.wantValues(append([]string{filling}, want...)...)
}

// TestHalfAMarker cuts the power when only one log has the marker. Until the coordinator retries,
// the producer's next transaction must not begin, because its batches would share the old
// transaction's outcome.
func TestHalfAMarker(t *testing.T) {
	for _, kind := range []progress.LogKind{progress.PartitionLog, progress.Staging} {
		n := startNode(t)
		n.inTxn(n.txn(5, 0, 0, rec{"soon", new(1000)}))
		n.inTxn(n.txn(5, 0, 1, rec{value: "plain"}))
		n.idle()
		ended := producers.TxnMarker{ProducerID: 5, ProducerEpoch: 1, Commit: true}
		if _, err := n.part().EndTransaction(ended); err != nil {
			t.Fatal(err)
		}
		n.flushOne(kind)
		n.powerCut()
		if n.part().InTransaction(5, 1) {
			t.Errorf("with the marker in log %d only, the next transaction is taken for open", kind)
		}
		if _, err := n.part().EndTransaction(ended); err != nil {
			t.Fatal(err)
		}
		n.clock.Advance(time.Second)
		n.idle()
		n.wantValues("plain", "soon")
		n.wantStable(n.part().LogEnd())
	}
}

// TestHalfAMarkerThatRaisesTheEpoch checks that the marker in one log does not fence its own retry,
// and that the next transaction has its own outcome.
func TestHalfAMarkerThatRaisesTheEpoch(t *testing.T) {
	for _, kind := range []progress.LogKind{progress.PartitionLog, progress.Staging} {
		for commit, want := range map[bool][]string{true: {"plain", "soon", "second"}, false: {"second"}} {
			t.Run(fmt.Sprintf("log %d, commit %v", kind, commit), func(t *testing.T) {
				n := startNode(t)
				end := func(epoch batch.ProducerEpoch, commit bool) {
					t.Helper()
					marker := producers.TxnMarker{ProducerID: 5, ProducerEpoch: epoch, Commit: commit, RaisesEpoch: true}
					if _, err := n.part().EndTransaction(marker); err != nil {
						t.Fatal(err)
					}
				}
				n.inTxn(n.txn(5, 0, 0, rec{"soon", new(1000)}))
				n.inTxn(n.txn(5, 0, 1, rec{value: "plain"}))
				n.idle()
				end(1, commit)
				n.flushOne(kind)
				n.powerCut()
				end(1, commit)
				n.advance(time.Second)
				n.inTxn(n.txn(5, 1, 0, rec{value: "second"}))
				n.idle()
				end(2, true)
				n.advance(time.Second)
				n.wantCommitted(want...)
			})
		}
	}
}

// TestARepeatedMarkerWaitsForBothLogs checks that a retried marker is acknowledged only when the
// first is durable in both logs, because the coordinator then forgets the transaction.
func TestARepeatedMarkerWaitsForBothLogs(t *testing.T) {
	n := startNode(t)
	n.inTxn(n.txn(5, 0, 0, rec{"soon", new(1000)}))
	n.idle()
	n.end(5, 0, true)
	again := n.end(5, 0, true)
	n.flushOne(progress.PartitionLog)
	if again.IsDone() {
		t.Fatal("the marker is acknowledged, but a power cut would undo the commit")
	}
	n.flushOne(progress.Staging)
	if !again.IsDone() {
		t.Fatal("the marker is not acknowledged")
	}
}

// TestTxnStagedRecordsCountAsPending checks that the scheduled records of open transactions count
// towards the topic's limit.
func TestTxnStagedRecordsCountAsPending(t *testing.T) {
	n := startWithConfigs(t, metadata.ConfigScheduleMaxPending, "5")
	n.inTxn(n.txn(5, 0, 0, rec{"1", new(1000)}, rec{value: "plain"}, rec{"2", new(1000)}))
	n.inTxn(n.txn(6, 0, 0, rec{"3", new(1000)}, rec{"4", new(1000)}))
	for _, again := range []func(){n.idle, n.powerCut, n.restart} {
		again()
		tooMany := n.txn(5, 0, 3, rec{"5", new(0)}, rec{"6", new(0)})
		if _, err := n.tryInTxn(tooMany); !errors.Is(err, partition.ErrTooManyPending) {
			t.Fatalf("six records: %v", err)
		}
		if err := n.stage("5", "6"); !errors.Is(err, partition.ErrTooManyPending) {
			t.Fatalf("six records, two of them in no transaction: %v", err)
		}
	}
	n.end(5, 0, true)
	n.end(6, 0, false)
	if err := n.stage("3", "4", "5", "6"); !errors.Is(err, partition.ErrTooManyPending) {
		t.Fatalf("after one commit and one abort: %v", err)
	}
	if err := n.stage("3", "4", "5"); err != nil {
		t.Fatal(err)
	}
}

// fastClock advances by a second on each call of Elapsed.
type fastClock struct {
	*clock.Manual
	reads atomic.Int64
}

func (c *fastClock) Elapsed() time.Duration { return time.Duration(c.reads.Add(1)) * time.Second }

// TestLargeCommitResumes checks that a slow commit returns ErrReleasing instead of blocking, and
// that retries complete it.
func TestLargeCommitResumes(t *testing.T) {
	n := startNode(t)
	for seq := range batch.Sequence(20) {
		n.inTxn(n.txn(5, 0, seq, rec{fmt.Sprint(seq), new(0)}))
	}
	n.restart()
	fast := &fastClock{Manual: n.clock}
	n.node.Clock = clock.NewGuard(fast, clock.GuardOptions{})
	marker := producers.TxnMarker{ProducerID: 5, Commit: true}
	repeats := 0
	for {
		_, err := n.part().EndTransaction(marker)
		if err == nil {
			break
		}
		if !errors.Is(err, partition.ErrReleasing) {
			t.Fatal(err)
		}
		repeats++
	}
	if repeats < 5 || repeats > 15 {
		t.Errorf("the marker was repeated %d times", repeats)
	}
	n.idle()
	if got := n.values(); len(got) != 20 {
		t.Errorf("consumers see %v", got)
	}
}
