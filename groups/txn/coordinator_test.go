package txn

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
)

// EndTxn responds once the decision is durable. The next transaction waits for the markers.
func TestCommit(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0), tp(1)).Get(), nil)
		for _, at := range []TopicPartition{tp(0), tp(1)} {
			wantErr(t, w.parts.append(at, p, 1, noGuard), nil)
		}
		w.log.Hold()
		w.parts.set(true, nil)
		end := w.end("x", p, true, true)
		end.WantParked()
		if w.parts.markers() != 0 {
			t.Fatal("markers without a durable decision")
		}
		w.log.Heal()
		next := end.Get()
		if next.Err != nil || next.Producer != (Producer{p.ID, p.Epoch + 1}) {
			t.Fatalf("got %+v", next)
		}
		w.wantState("x", PrepareCommit)
		repeated := w.end("x", p, true, true).Get()
		if repeated != next {
			t.Errorf("the repeated end gets %+v, first %+v", repeated, next)
		}
		second := w.add("x", next.Producer, tp(2))
		second.WantParked()
		w.parts.set(false, nil)
		wantErr(t, second.Get(), nil)
		w.wantState("x", Ongoing)
		for _, at := range []TopicPartition{tp(0), tp(1)} {
			if got := w.parts.ends(at); got[1] != "commit" {
				t.Errorf("%v has %v", at, got)
			}
		}
		if m := w.C.Metrics(); m.Commits != 1 || m.Aborts != 0 || m.Transactions["Ongoing"] != 1 {
			t.Errorf("metrics %+v", m)
		}
	})
}

// Waiting requests time out if a partition does not accept its marker.
func TestWaitTimeout(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
		w.parts.set(false, errors.New("offline"))
		p = w.end("x", p, true, true).Get().Producer
		waiting := w.add("x", p, tp(0))
		claim := w.init("x", NoProducer)
		w.Advance(WaitTimeoutDefault - time.Millisecond)
		waiting.WantParked()
		w.Advance(time.Millisecond)
		wantErr(t, waiting.Get(), ErrConcurrentTransactions)
		wantErr(t, claim.Get().Err, ErrConcurrentTransactions)
		var last *response[error]
		for range waitingMax + 1 {
			last = w.add("x", p, tp(0))
		}
		wantErr(t, last.Get(), ErrConcurrentTransactions) // at once
		for range 12 {
			w.Advance(markerBackoff.Max)
		}
		if n := w.C.Metrics().MarkerRetries; n < 12 {
			t.Errorf("the marker is repeated %d times in a minute", n)
		}
		w.parts.set(false, nil)
		w.Advance(markerBackoff.Max)
		w.wantState("x", CompleteCommit)
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
	})
}

// A second producer aborts the open transaction and fences the first producer.
func TestTakeOver(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		first := w.mustInit("x")
		wantErr(t, w.add("x", first, tp(0)).Get(), nil)
		wantErr(t, w.parts.append(tp(0), first, 1, noGuard), nil)
		second := w.init("x", NoProducer).Get()
		wantErr(t, second.Err, nil)
		if second.Producer.ID != first.ID || second.Producer.Epoch <= first.Epoch {
			t.Errorf("%+v after %+v", second.Producer, first)
		}
		if got := w.parts.ends(tp(0)); got[1] != "abort" {
			t.Errorf("the transaction ended with %v", got)
		}
		wantErr(t, w.add("x", first, tp(0)).Get(), ErrProducerFenced)
		wantErr(t, w.end("x", first, true, true).Get().Err, ErrProducerFenced)
		wantErr(t, w.end("x", first, false, false).Get().Err, ErrProducerFenced)
		wantErr(t, w.init("x", first).Get().Err, ErrProducerFenced)
		wantErr(t, w.parts.append(tp(0), first, 2, noGuard), errFenced)
		wantErr(t, w.add("x", second.Producer, tp(0)).Get(), nil)

		// A producer that passes its current epoch can reinitialize, even with an open transaction.
		third := w.init("x", second.Producer).Get()
		wantErr(t, third.Err, nil)
		if again := w.init("x", second.Producer).Get(); again != third {
			t.Errorf("the retried Init got %+v, the first got %+v", again, third)
		}
	})
}

// A request whose write is rejected changes nothing.
func TestFailedWrites(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		full := errors.New("no space")
		w.log.Reject(full)
		wantErr(t, w.init("x", NoProducer).Get().Err, coordinator.ErrNotAvailable)
		if _, err := w.C.Describe("x"); !errors.Is(err, ErrNotFound) {
			t.Errorf("a transactional id without a producer: %v", err)
		}
		w.log.Heal()
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
		w.log.Reject(full)
		wantErr(t, w.add("x", p, tp(1)).Get(), full)
		wantErr(t, w.end("x", p, true, true).Get().Err, full)
		wantErr(t, w.init("x", NoProducer).Get().Err, full)
		w.wantState("x", Ongoing)
		w.log.Heal()
		w.parts.set(true, nil)
		wantErr(t, w.end("x", p, true, true).Get().Err, nil)
		w.log.Reject(full)
		w.parts.set(false, nil)
		w.wantState("x", PrepareCommit)
		w.log.Heal()
		w.Advance(time.Second)
		w.wantState("x", CompleteCommit)
	})
}

// A transaction at the size limit can still end, although its prepare record is larger.
func TestLargestTransactionEnds(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		named := func(n int) TopicPartition { return TopicPartition{strings.Repeat("t", n), 0} }
		const step = 25_000 // A record cannot have a name of more than 32,767 bytes.
		for i := range recordBytesMax/step - 1 {
			wantErr(t, w.add("x", p, named(step+i)).Get(), nil)
		}
		m, _, err := w.last("x").add(p, []TopicPartition{named(step - 1)}, 0)
		wantErr(t, err, nil)
		r := recordOf("x", &m)
		largest := step - 1 + recordBytesMax - len(r.Key) - len(r.Value)
		wantErr(t, w.add("x", p, named(largest+1)).Get(), coordinator.ErrLimit)
		wantErr(t, w.add("x", p, named(largest)).Get(), nil)
		wantErr(t, w.end("x", p, true, true).Get().Err, nil)
		w.wantState("x", CompleteCommit)
	})
}

// A transaction is aborted after its timeout, and a transactional ID expires after a week without
// use.
func TestTimeout(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
		w.Advance(timeout)
		w.wantState("x", Ongoing)
		w.Advance(CheckDefault)
		w.wantState("x", CompleteAbort)
		wantErr(t, w.add("x", p, tp(0)).Get(), ErrProducerFenced)
		wantErr(t, w.end("x", p, true, true).Get().Err, ErrInvalidState)
		wantErr(t, w.end("x", p, false, false).Get().Err, ErrProducerFenced) // an old client
		if r := w.end("x", p, false, true).Get(); r.Err != nil || r.Producer != (Producer{p.ID, p.Epoch + 1}) {
			t.Errorf("the abort after the timeout returned %+v", r)
		}
		for range 6 * 24 {
			w.Advance(time.Hour)
		}
		w.wantState("x", CompleteAbort)
		w.log.Hold()
		w.Advance(24 * time.Hour)
		if _, err := w.C.Describe("x"); !errors.Is(err, ErrNotFound) {
			t.Errorf("described as %v", err)
		}
		waiting := w.init("x", NoProducer)
		waiting.WantParked()
		w.log.Heal()
		if r := waiting.Get(); r.Err != nil || r.Producer.ID == p.ID {
			t.Errorf("got %+v after %+v", r, p)
		}
		w.Restart()
		w.Advance(8 * 24 * time.Hour)
		wantErr(t, w.add("x", p, tp(0)).Get(), ErrInvalidProducerIDMapping)
		if m := w.C.Metrics(); m.Timeouts != 0 || m.ExpiredIDs != 1 || m.Transactions["Empty"] != 0 {
			t.Errorf("metrics %+v", m)
		}
	})
}

// The tombstones of one check must fit into one append.
func TestLongIDsExpireInTurns(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		const ids = recordBytesMax/idBytesMax + 1
		for i := range ids {
			w.mustInit(strings.Repeat("x", idBytesMax-i))
		}
		w.Advance(IDRetentionDefault)
		if n := w.C.Metrics().ExpiredIDs; n != ids-1 {
			t.Errorf("%d of %d long ids expire at once", n, ids)
		}
		w.Advance(CheckDefault)
		if n := w.C.Metrics().ExpiredIDs; n != ids {
			t.Errorf("%d of %d long ids have expired", n, ids)
		}
	})
}

func (w *harness) verify(
	ctx context.Context, id string, p Producer, mayAdd bool, all ...TopicPartition,
) *response[error] {
	a := coordinatortest.NewResponse[error](w.T)
	// The goroutine exits when the call returns, at the latest when ctx is cancelled.
	go func() { a.Reply(w.C.VerifyOrAdd(ctx, PartitionsRequest{id, p, all, false}, mayAdd)) }()
	w.WaitIdle()
	return a
}

func TestVerifyOrAdd(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.verify(w.T.Context(), "x", p, false, tp(0)).Get(), ErrNotInTransaction)
		w.log.Hold()
		added := w.verify(w.T.Context(), "x", p, true, tp(0))
		verified := w.verify(w.T.Context(), "x", p, false, tp(0))
		added.WantParked()
		verified.WantParked()
		w.log.Heal()
		wantErr(t, added.Get(), nil)
		wantErr(t, verified.Get(), nil)
		w.parts.set(true, nil)
		next := w.end("x", p, true, true).Get().Producer
		early := w.verify(w.T.Context(), "x", next, true, tp(0))
		wantErr(t, w.verify(w.T.Context(), "x", p, true, tp(0)).Get(), ErrProducerFenced)
		early.WantParked()
		w.parts.set(false, nil)
		wantErr(t, early.Get(), nil)
	})
}

// Cancelling the context ends the wait.
func TestVerifyOrAddIsCancelled(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		ctx, cancel := context.WithCancel(w.T.Context())
		w.log.Hold()
		a := w.verify(ctx, "x", p, true, tp(0))
		a.WantParked()
		cancel()
		wantErr(t, a.Get(), context.Canceled)
	})
}

func TestVerifyEach(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
		errs := w.C.Verify(PartitionsRequest{"x", p, []TopicPartition{tp(0), tp(1)}, false})
		wantErr(t, errs[0], nil)
		wantErr(t, errs[1], ErrNotInTransaction)
		errs = w.C.Verify(PartitionsRequest{"x", Producer{p.ID, p.Epoch + 1}, []TopicPartition{tp(0)}, false})
		wantErr(t, errs[0], ErrProducerFenced)
		errs = w.C.Verify(PartitionsRequest{"y", p, []TopicPartition{tp(0)}, false})
		wantErr(t, errs[0], ErrInvalidProducerIDMapping)
	})
}

func TestListAndDescribe(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		a, b := w.mustInit("a"), w.mustInit("b")
		wantErr(t, w.add("b", b, tp(1), tp(0)).Get(), nil)
		w.Advance(5 * time.Second)
		for name, tt := range map[string]struct {
			f    ListFilter
			want []string
		}{
			"all":     {ListFilter{}, []string{"a", "b"}},
			"state":   {ListFilter{States: []string{"Ongoing", "what"}}, []string{"b"}},
			"nothing": {ListFilter{States: []string{"what"}}, nil},
			"id":      {ListFilter{ProducerIDs: []int64{int64(a.ID)}}, []string{"a"}},
			"running": {ListFilter{States: []string{"Ongoing"}, RunningFor: 4 * time.Second}, []string{"b"}},
			"longer":  {ListFilter{States: []string{"Ongoing"}, RunningFor: 5 * time.Second}, nil},
			"pattern": {ListFilter{ID: regexp.MustCompile("^b$")}, []string{"b"}},
		} {
			all, unknown, err := w.C.List(tt.f)
			wantErr(t, err, nil)
			var ids []string
			for _, l := range all {
				ids = append(ids, l.TransactionalID)
			}
			if !slices.Equal(ids, tt.want) || slices.Contains(tt.f.States, "what") != (len(unknown) == 1) {
				t.Errorf("%s lists %v and %v, want %v", name, ids, unknown, tt.want)
			}
		}
		d, err := w.C.Describe("b")
		wantErr(t, err, nil)
		if d.Producer != b || d.State != Ongoing || d.Timeout != timeout ||
			d.StartedAt != clock.ToMs(coordinatortest.Start) || !slices.Equal(d.Partitions, []TopicPartition{tp(0), tp(1)}) {
			t.Errorf("described %+v", d)
		}
	})
}

// everyRequest checks that each type of request fails with want.
func everyRequest(w *harness, id string, want error) {
	w.T.Helper()
	w.WaitIdle()
	t, p := w.T, Producer{5, 3}
	wantErr(t, w.init(id, NoProducer).Get().Err, want)
	wantErr(t, w.add(id, p, tp(0)).Get(), want)
	wantErr(t, w.end(id, p, true, true).Get().Err, want)
	wantErr(t, w.verify(w.T.Context(), id, p, true, tp(0)).Get(), want)
	_, err := w.C.Describe(id)
	wantErr(t, err, want)
}

func TestRequestErrors(t *testing.T) {
	withHarness(t, func(o *Options) { o.Memory = memory.NewAccount(600, nil) }, func(w *harness) {
		everyRequest(w, "", ErrInvalidID)
		everyRequest(w, string(make([]byte, idBytesMax+1)), ErrInvalidID)
		for _, d := range []time.Duration{0, -1, TimeoutMaxDefault + 1} {
			a := coordinatortest.NewResponse[Response](t)
			w.C.Init(InitRequest{TransactionalID: "x", Timeout: d, Expected: NoProducer}, a.Reply)
			wantErr(t, a.Get().Err, ErrInvalidTimeout)
		}
		w.mustInit("x")
		wantErr(t, w.init("y", NoProducer).Get().Err, coordinator.ErrLimit)
	})
}

// Requests fail with retriable errors until the log is replayed.
func TestLoading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHarness(t)
		gate := make(chan error)
		w.o.OpenLog = func(int32) (coordinator.Log, error) { return w.log, <-gate }
		w.Load()
		defer w.Close()
		everyRequest(w, "x", coordinator.ErrLoading)
		_, _, err := w.C.List(ListFilter{})
		wantErr(t, err, coordinator.ErrLoading)
		gate <- errors.New("no such disk")
		everyRequest(w, "x", coordinator.ErrNotAvailable)
		w.log.Fill(coordinator.Record{Key: keyOf("x"), Value: []byte{0, 9}})
		w.Clock.Advance(time.Second)
		gate <- nil
		everyRequest(w, "x", errRecord)
		w.log.Fill()
		w.Clock.Advance(2 * time.Second)
		gate <- nil
		<-w.C.Ready()
		w.mustInit("x")
		w.Close()
		everyRequest(w, "x", coordinator.ErrNotAvailable)
		if n := w.Clock.Armed(); n != 0 {
			t.Errorf("%d timers are armed", n)
		}
	})
}

// After a restart, the coordinator completes a prepared transaction and recognizes a retried
// EndTxn.
func TestRestart(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		p := w.mustInit("x")
		wantErr(t, w.add("x", p, tp(0)).Get(), nil)
		wantErr(t, w.parts.append(tp(0), p, 1, noGuard), nil)
		w.parts.set(false, errors.New("offline"))
		first := w.end("x", p, true, true).Get()
		w.wantState("x", PrepareCommit)
		w.Close()
		w.parts.set(false, nil)
		w.Open()
		w.wantState("x", CompleteCommit)
		if got := w.parts.ends(tp(0)); got[1] != "commit" {
			t.Errorf("ended with %v", got)
		}
		if again := w.end("x", p, true, true).Get(); again != first {
			t.Errorf("the repeated end gets %+v, first %+v", again, first)
		}
	})
}

func TestARecordOfALaterVersionStopsTheLoadUnlessItIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, later := newHarness(t), coordinator.Record{Key: []byte{0, 99}, Value: []byte{0}}
		w.log.Fill(later)
		w.Load()
		defer w.Close()
		w.WaitIdle()
		everyRequest(w, "x", coordinator.ErrNotAvailable)
		w.log.Fill(later, coordinator.Record{Key: later.Key})
		w.Advance(time.Second)
		w.mustInit("x")
	})
}
