package txn

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// heldMarkers keeps marker writes in flight until the test completes them.
type heldMarkers struct {
	mu      sync.Mutex
	writes  map[TopicPartition]*coordinatortest.Write
	offline map[TopicPartition]bool
}

func (h *heldMarkers) Write(to TopicPartition, _ Marker) (coordinator.Pending, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.offline[to] {
		return nil, errors.New("the partition is offline")
	}
	h.writes[to] = coordinatortest.NewWrite(0)
	return h.writes[to], nil
}

func (h *heldMarkers) setOffline(to TopicPartition, offline bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.offline[to] = offline
}

// stagedHarness has the transaction "x" open in the partitions 0 to 2 and in the offsets topic.
type stagedHarness struct {
	*harness
	held      *heldMarkers
	producer  Producer
	bump      bool
	leaderLog *replaceableLog
}

// replaceableLog is the log of a coordinator that does not notice when it is replaced.
type replaceableLog struct {
	coordinator.Log
	isReplaced atomic.Bool
}

func (l *replaceableLog) IsLeader() bool { return true }

func (l *replaceableLog) Confirm(context.Context) error {
	if l.isReplaced.Load() {
		return errors.New("another broker leads")
	}
	return nil
}

// withStagedHarness runs a test with both versions of the transaction protocol.
func withStagedHarness(t *testing.T, scenario func(w *stagedHarness)) {
	for _, bump := range []bool{false, true} {
		t.Run(fmt.Sprintf("epoch bump %v", bump), func(t *testing.T) {
			w := &stagedHarness{bump: bump, held: &heldMarkers{
				writes: map[TopicPartition]*coordinatortest.Write{}, offline: map[TopicPartition]bool{},
			}}
			withHarness(t, func(o *Options) { o.Markers, o.Clustered = w.held, true }, func(inner *harness) {
				w.harness = inner
				w.failOver()
				w.producer = w.mustInit("x")
				w.begin()
				scenario(w)
			})
		})
	}
}

// failOver loads the shard from its log, as a new coordinator does.
func (w *stagedHarness) failOver() {
	w.leaderLog = &replaceableLog{Log: w.log}
	w.C.Lead(0, w.leaderLog)
	w.WaitIdle()
}

func (w *stagedHarness) begin() {
	w.T.Helper()
	wantErr(w.T, w.add("x", w.producer, tp(0), tp(1), tp(2), w.C.GroupPartition("g")).Get(), nil)
}

func (w *stagedHarness) stage(to TopicPartition) error {
	return w.C.VerifyOrAddLocal(w.T.Context(), PartitionsRequest{
		TransactionalID: "x", Producer: w.producer, Partitions: []TopicPartition{to}, Stages: true,
	}, false)
}

// complete completes the marker writes of the given partitions with err.
func (w *stagedHarness) complete(err error, partitions ...TopicPartition) {
	w.WaitIdle()
	w.held.mu.Lock()
	for _, to := range partitions {
		w.held.writes[to].Complete(err, 0)
	}
	w.held.mu.Unlock()
	w.WaitIdle()
}

// endResponse has the response to an EndTxn, once there is one.
type endResponse chan Response

func (w *stagedHarness) finish(commit bool) endResponse {
	e := make(endResponse, 1)
	w.C.End(EndRequest{TransactionalID: "x", Producer: w.producer, Commit: commit, BumpEpoch: w.bump},
		func(r Response) { e <- r })
	return e
}

func (w *stagedHarness) wantWaiting(e endResponse) {
	w.T.Helper()
	w.WaitIdle()
	if len(e) > 0 {
		w.T.Fatalf("EndTxn returned %+v before the markers of its staged batches were durable", <-e)
	}
}

func (w *stagedHarness) want(e endResponse, err error) Producer {
	w.T.Helper()
	w.WaitIdle()
	if len(e) == 0 {
		w.T.Fatal("EndTxn is still waiting")
	}
	r := <-e
	wantErr(w.T, r.Err, err)
	return r.Producer
}

func TestCommitWaitsOnlyForStagedPartitions(t *testing.T) {
	withStagedHarness(t, func(w *stagedHarness) {
		before, _ := w.log.Records()
		wantErr(w.T, w.stage(tp(1)), nil)
		wantErr(w.T, w.stage(tp(2)), nil)
		wantErr(w.T, w.stage(tp(3)), ErrNotInTransaction)
		if after, _ := w.log.Records(); len(after) != len(before) {
			w.T.Fatal("a report was written to the log")
		}
		w.checkMemory()
		first := w.finish(true)
		w.wantWaiting(first)
		retry := w.finish(true)
		w.complete(nil, tp(2))
		w.wantWaiting(first)
		w.wantWaiting(retry)
		w.complete(nil, tp(1))
		next := w.want(first, nil)
		if again := w.want(retry, nil); again != next {
			w.T.Fatalf("the retry names producer %v, the first request %v", again, next)
		}
		w.wantState("x", PrepareCommit)

		// The next transaction stages nothing, and waits for no marker.
		w.complete(nil, tp(0), w.C.GroupPartition("g"))
		w.producer = next
		w.begin()
		w.want(w.finish(true), nil)
		w.checkMemory()
	})
}

func TestAbortWaitsForNoMarker(t *testing.T) {
	withStagedHarness(t, func(w *stagedHarness) {
		wantErr(w.T, w.stage(tp(1)), nil)
		w.want(w.finish(false), nil)
	})
}

func TestCommitIsRetriedWhileAStagedPartitionIsOffline(t *testing.T) {
	withStagedHarness(t, func(w *stagedHarness) {
		wantErr(w.T, w.stage(tp(1)), nil)
		w.held.setOffline(tp(0), true)
		w.held.setOffline(tp(1), true)
		first := w.finish(true)
		w.complete(nil, tp(2), w.C.GroupPartition("g"))
		w.Advance(WaitTimeoutDefault)
		w.want(first, ErrConcurrentTransactions)

		w.held.setOffline(tp(1), false)
		w.Advance(markerBackoff.Max)
		retry := w.finish(true)
		w.wantWaiting(retry)
		w.complete(nil, tp(1))
		w.want(retry, nil) // Partition 0 is still offline.
	})
}

func TestCommitWaitsAfterAFailover(t *testing.T) {
	for _, afterDecision := range []bool{false, true} {
		withStagedHarness(t, func(w *stagedHarness) {
			wantErr(w.T, w.stage(tp(1)), nil)
			if afterDecision {
				lost := w.finish(true)
				w.wantWaiting(lost)
				w.failOver()
				w.want(lost, coordinator.ErrNotCoordinator)
			} else {
				w.failOver()
			}
			commit := w.finish(true)
			w.complete(nil, tp(0), tp(2))
			w.wantWaiting(commit)
			w.complete(nil, tp(1))
			w.want(commit, nil) // The offsets topic still has no marker.
		})
	}
}

func TestOnlyTheCurrentCoordinatorTrustsARefusedMarker(t *testing.T) {
	withStagedHarness(t, func(w *stagedHarness) {
		wantErr(w.T, w.stage(tp(1)), nil)
		commit := w.finish(true)
		w.wantWaiting(commit)
		w.leaderLog.isReplaced.Store(true)
		w.complete(nil, tp(0), tp(2), w.C.GroupPartition("g"))
		w.complete(ErrMarkerRejected, tp(1))
		w.wantWaiting(commit)

		w.leaderLog.isReplaced.Store(false) // Now the refusal means that the topic was deleted.
		w.Advance(100 * time.Millisecond)
		w.complete(ErrMarkerRejected, tp(1))
		w.want(commit, nil)
	})
}
