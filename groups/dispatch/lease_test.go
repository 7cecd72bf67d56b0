package dispatch_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// lease takes records of the first partition without waiting, and checks their offsets and counts.
func (w *harness) lease(records int, want string) ledger.Owner {
	w.t.Helper()
	var got dispatch.Leased
	p := w.parts[0]
	err := w.run(func() (err error) {
		got, err = p.leader.d.Lease(w.t.Context(),
			&dispatch.LeaseRequest{Group: groupID, Partitions: []share.Partition{p.key}, Records: records, Bytes: 1 << 20})
		return err
	})
	w.member("lease", p.leader).want(w.read(got.Outcomes, got.Batches, err), want)
	return got.Lease
}

func (w *harness) settle(
	lease ledger.Owner, offset batch.Offset, t ledger.AckType, f *ledger.Failure, want dispatch.Settled,
) {
	w.t.Helper()
	var got []dispatch.Settled
	p := w.parts[0]
	err := w.run(func() (err error) {
		got, _, err = p.leader.d.Settle(w.t.Context(), groupID, p.key,
			[]dispatch.Settlement{{Lease: lease, Offset: offset, Type: t, Failure: f}})
		return err
	})
	if err != nil || got[0] != want {
		w.t.Fatalf("settling offset %d with type %d gives %q, %v; want %q", offset, t, got, err, want)
	}
}

func TestALeaseOutlastsItsLeader(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.parts[0].deliver(keyed("---")...)
		lease := w.lease(3, "0-2:1")
		began := time.Now()
		_ = w.run(func() error {
			w.nodes[0].d.Quiesce(w.t.Context(), func(share.Partition) bool { return true })()
			return nil
		})
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the handover has waited %v for a lease", waited)
		}
		w.lead(w.parts[0], w.nodes[1])
		w.lease(3, "")
		w.advance(20 * time.Second)
		w.settle(lease, 0, ledger.Renew, nil, dispatch.Applied)
		w.settle(lease, 1, ledger.Renew, nil, dispatch.Applied)
		w.advance(20 * time.Second)
		w.settle(lease, 0, ledger.Accept, nil, dispatch.Applied)
		// The first leader may never have sent offset 2, so only the expiry of offset 1 is an attempt.
		w.advance(20 * time.Second)
		jobs := w.listJobs(dispatch.JobQuery{Limit: 9}).Jobs
		if len(jobs) != 2 || jobs[0].Attempts != 1 || jobs[1].Attempts != 0 {
			t.Errorf("the jobs are %+v", jobs)
		}
	})
}

func TestASettlementReachesOnlyItsOwnAttempt(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.parts[0].deliver(keyed("-")...)
		first := w.lease(1, "0-0:1")
		putOff := &ledger.Failure{IsPutOff: true, RetryAfter: time.Minute}
		w.settle(first, 0, ledger.Release, putOff, dispatch.Applied)
		w.lease(1, "")
		w.advance(time.Minute + time.Second)
		second := w.lease(1, "0-0:1")
		w.settle(first, 0, ledger.Release, putOff, dispatch.Repeated)
		w.settle(first, 0, ledger.Accept, nil, dispatch.Lost)
		w.advance(31 * time.Second)
		third := w.lease(1, "0-0:2")
		w.settle(second, 0, ledger.Accept, nil, dispatch.Lost)
		w.settle(ledger.Departed, 0, ledger.Accept, nil, dispatch.Lost)
		w.settle(third, 7, ledger.Accept, nil, dispatch.Lost)
		w.settle(third, 0, ledger.Accept, nil, dispatch.Applied)
		w.settle(third, 0, ledger.Accept, nil, dispatch.Repeated)
		w.settle(third, 0, ledger.Reject, nil, dispatch.Lost)
		w.settle(second, 0, ledger.Accept, nil, dispatch.Lost)
		w.lead(w.parts[0], w.nodes[1])
		w.settle(third, 0, ledger.Accept, nil, dispatch.Finished)
	})
}

func TestTheAcceptanceOfATurnWaitsForAnotherWrite(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		p := w.parts[0]
		p.deliver(keyed("---")...)
		endTurn := func(lease ledger.Owner, offset batch.Offset) {
			accept := []dispatch.Settlement{{Lease: lease, Offset: offset, Type: ledger.Accept}}
			if err := w.run(func() error { return p.leader.d.NoteCommits(t.Context(), groupID, p.key, accept) }); err != nil {
				t.Fatal(err)
			}
		}
		wantStored := func(when string, want int64) {
			if got := w.progress(p).Totals.Accepted; got != want {
				t.Errorf("%s, %d acceptances are stored, want %d", when, got, want)
			}
		}
		endTurn(w.lease(1, "0-0:1"), 0)
		wantStored("at once", 0)
		began := time.Now()
		second := w.lease(1, "1-1:1")
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the acquisition has waited %v", waited)
		}
		wantStored("with the next acquisition", 1)
		endTurn(second, 1)
		w.advance(100 * time.Millisecond)
		wantStored("without one", 2)
		third := w.lease(1, "2-2:1")
		w.policy.Concurrency = 1
		endTurn(third, 2)
		wantStored("under a limit", 3)
	})
}

func TestALeaseThatIsGivenUpCostsNoAttempt(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.lease(1, "")
		ctx, hangUp := context.WithCancel(w.t.Context())
		done := make(chan error, 1)
		go func() {
			_, err := w.nodes[0].d.Lease(ctx, &dispatch.LeaseRequest{
				Group: groupID, Partitions: []share.Partition{w.parts[0].key}, Records: 1, Wait: time.Minute,
			})
			done <- err
		}()
		w.flush()
		w.parts[0].deliver(keyed("-")...)
		w.waitIdle()
		if len(w.network) == 0 {
			t.Fatal("the waiting request has not acquired the record")
		}
		hangUp()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		w.lease(1, "0-0:1")
	})
}

func TestASessionWithALeaseKeepsItsLocksAtTheNextLeader(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.parts[0].deliver(keyed("--")...)
		m := w.member("m", w.nodes[0])
		m.lease = ledger.NewLease(7)
		m.fetch(2, "") // The first fetch only claims the partition.
		m.fetch(2, "0-1:1")
		for _, p := range w.parts {
			w.lead(p, w.nodes[1])
		}
		next := w.member("m", w.nodes[1])
		next.lease = m.lease
		next.fetch(2, "")
		next.fetch(2, "")
		next.ack(ledger.Accept, 0, 0)
		next.disconnect() // A crash of the worker still frees its jobs at once.
		w.lease(2, "1-1:2")
	})
}

func TestALateCompletionOfTheLastAttemptIsLost(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 1
	withHarness(t, s, func(w *harness) {
		w.parts[0].deliver(keyed("-")...)
		lease := w.lease(1, "0-0:1")
		w.advance(31 * time.Second)
		w.settle(lease, 0, ledger.Accept, nil, dispatch.Lost)
	})
}
