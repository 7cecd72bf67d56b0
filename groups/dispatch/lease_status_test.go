package dispatch_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// leaseHolder returns a member with a lease, which holds two records at the first node.
func (w *harness) leaseHolder() *member {
	w.t.Helper()
	w.parts[0].deliver(keyed("--")...)
	m := w.member("m", w.nodes[0])
	m.lease = ledger.NewLease(7)
	m.fetch(2, "") // The first fetch only claims the partition.
	m.fetch(2, "0-1:1")
	return m
}

func TestAMemberGivesUpTheInheritedLocksThatItDoesNotKnow(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, next := w.leaseHolder(), w.member("m", w.nodes[1])
		w.lead(w.parts[0], w.nodes[1])
		next.lease = m.lease
		if r := next.do(ackRequest(ledger.Renew, 0, 0)); r.err != nil || !errors.Is(r.ackErrs[0], dispatch.ErrFenced) {
			t.Fatalf("while the leader loads the state, a renewal gets %+v", r)
		}
		r := next.do(ackRequest(ledger.Renew, 0, 0))
		next.want(r, "")
		if !slices.Equal(r.lease.Inherited, []share.Lock{{Partition: w.parts[0].key, Offset: 1}}) {
			t.Fatalf("the status is %+v", r.lease)
		}
		giveUp := ackRequest(ledger.Release, 1, 1)
		giveUp.acks[0][0].Failure = &ledger.Failure{IsInterrupted: true}
		if r = next.do(giveUp); len(r.lease.Inherited) > 0 {
			t.Errorf("the status is %+v", r.lease)
		}
		if jobs := w.listJobs(dispatch.JobQuery{Limit: 9}).Jobs; len(jobs) != 2 || jobs[1].Attempts != 0 {
			t.Errorf("the jobs are %+v", jobs)
		}
		w.lease(2, "1-1:2")
	})
}

func TestAnAcknowledgementAtADeposedLeaderIsInDoubt(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.leaseHolder()
		w.lead(w.parts[0], w.nodes[1])
		w.lease(1, "")
		accept := ackRequest(ledger.Accept, 0, 0)
		accept.forbidsRenewal = true
		if r := m.do(accept); !errors.Is(r.ackErrs[0], dispatch.ErrNotStored) {
			t.Errorf("the result is %+v", r)
		}
	})
}

func TestAMemberThatKnowsOfAShutdownKeepsItsLocks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.leaseHolder()
		if r := m.do(ackRequest(ledger.Renew, 0, 1)); r.lease.IsStopping {
			t.Error("the broker says that it is stopping")
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
		defer cancel()
		go w.nodes[0].d.QuiesceForShutdown(ctx)
		w.advance(time.Second)
		if r := m.do(ackRequest(ledger.Renew, 0, 1)); !r.lease.IsStopping {
			t.Error("the broker does not say that it is stopping")
		}
		m.disconnect()
		w.advance(3 * time.Second)
		w.nodes[0].crash()
		w.lease(2, "")
		m.do(ackRequest(ledger.Accept, 0, 1))
		if next := w.state(w.parts[0]); next.Len() != 0 {
			t.Errorf("the state is %+v", next)
		}
	})
}

func TestATransferWaitsForASessionWithALease(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, done := w.leaseHolder(), make(chan func(), 1)
		go func() { done <- w.nodes[0].d.Quiesce(w.t.Context(), func(share.Partition) bool { return true }) }()
		w.advance(time.Second)
		if len(done) > 0 {
			t.Error("the transfer has not waited")
		}
		m.ack(ledger.Accept, 0, 1)
		w.advance(time.Second)
		if len(done) == 0 {
			t.Error("the transfer is still waiting")
		}
	})
}

// The response with the records was lost, but the connection has survived.
func TestAReopenedSessionWithALeaseFreesItsLocks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.leaseHolder()
		m.epoch = 0
		m.fetch(2, "0-1:2")
	})
}

// The previous leader may never have sent the first record, whatever the worker does with others.
func TestAnInheritedLockThatWasNeverRenewedCostsNoAttempt(t *testing.T) {
	for name, end := range map[string]func(m *member){
		"another job finishes": func(m *member) { m.ack(ledger.Accept, 2, 2) },
		"the session breaks":   (*member).disconnect,
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, defaults(), func(w *harness) {
				m, next := w.leaseHolder(), w.member("m", w.nodes[1])
				w.lead(w.parts[0], w.nodes[1])
				w.parts[0].deliver(keyed("-")...)
				next.lease = m.lease
				next.fetch(1, "")
				next.fetch(1, "2-2:1")
				w.advance(20 * time.Second)
				end(next)
				w.advance(40 * time.Second)
				if jobs := w.listJobs(dispatch.JobQuery{Limit: 9}).Jobs; jobs[0].Attempts+jobs[1].Attempts != 0 {
					t.Errorf("the jobs are %+v", jobs)
				}
			})
		})
	}
}
