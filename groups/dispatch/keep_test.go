package dispatch_test

import (
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

func jobQueue(limit time.Duration) dispatch.Settings {
	s := defaults()
	s.IsQueue, s.TimeLimit, s.WritesDeadLetters = true, limit, true
	return s
}

// wantJob checks the only unfinished job.
func (w *harness) wantJob(state ledger.JobState, failure string) {
	w.t.Helper()
	jobs := w.listJobs(dispatch.JobQuery{Limit: 9}).Jobs
	if len(jobs) != 1 || jobs[0].State != state || jobs[0].Failure != failure {
		w.t.Fatalf("the jobs are %+v; want one that is %s, with the failure %q", jobs, state, failure)
	}
}

// holdingMember returns the group's member, which has fetched the only job.
func (w *harness) holdingMember() *member {
	m := w.member("m", w.nodes[0])
	m.fetch(1, "")
	w.parts[0].deliver(keyed("-")...)
	m.fetch(1, "0-0:1")
	return m
}

func TestAMemberKeepsItsLockUntilTheTimeLimit(t *testing.T) {
	withHarness(t, jobQueue(10*time.Minute), func(w *harness) {
		m := w.holdingMember()
		w.advance(10*time.Minute - time.Second)
		w.wantJob(ledger.JobAcquired, "")
		w.advance(2 * time.Second)
		w.wantJob(ledger.JobReady, "time limit")
		m.fetch(1, "0-0:2")
		w.advance(9 * time.Minute)
		m.ack(ledger.Accept, 0, 0)
	})
}

func TestKeptLocksOutlastACoordinatorThatIsAway(t *testing.T) {
	withHarness(t, jobQueue(0), func(w *harness) {
		m := w.holdingMember()
		w.advance(time.Hour)
		for range 15 {
			w.wait(time.Second)
			for i := range w.network {
				w.timeOut(i)
			}
		}
		w.advance(time.Hour)
		m.ack(ledger.Accept, 0, 0)
	})
}

func TestLocksThatAreNotKept(t *testing.T) {
	for name, change := range map[string]func(w *harness, m *member){
		"the group is no queue":    func(w *harness, _ *member) { w.settings.IsQueue = false },
		"the group has no renewal": func(w *harness, _ *member) { w.settings.CanRenew = false },
		"the member has left":      func(w *harness, _ *member) { w.heartbeat(share.LeaveEpoch) },
		"the session was reopened": func(_ *harness, m *member) { m.epoch = 0; m.fetch(1, "") },
		"the result was refused": func(w *harness, m *member) {
			if r := m.do(ackRequest(ledger.Accept, 0, 1)); r.ackErrs[0] == nil {
				w.t.Error("an offset that was not delivered is accepted")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, jobQueue(time.Hour), func(w *harness) {
				m := w.holdingMember()
				w.advance(time.Minute + time.Second)
				w.wantJob(ledger.JobAcquired, "")
				w.runAlone(func() {})
				change(w, m)
				w.advance(31 * time.Second)
				w.wantJob(ledger.JobReady, "")
			})
		})
	}
}

func TestAWorkerWithALeaseRenewsItsOwnLocks(t *testing.T) {
	withHarness(t, jobQueue(time.Hour), func(w *harness) {
		m := w.member("m", w.nodes[0])
		m.lease = ledger.NewLease(1)
		m.fetch(1, "")
		w.parts[0].deliver(keyed("-")...)
		r := m.do(request{limits: exactly(1)})
		m.want(r, "0-0:1")
		if !r.lease.IsQueue || r.lease.TimeLimit != time.Hour {
			t.Errorf("the status is %+v", r.lease)
		}
		w.advance(31 * time.Second)
		w.wantJob(ledger.JobReady, "")
	})
}

func TestRenewalsEndAMinuteAfterTheTimeLimit(t *testing.T) {
	s := jobQueue(10 * time.Second)
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		w.parts[0].deliver(keyed("-")...)
		overrun := func(want string) {
			lease := w.lease(1, want)
			for range 3 {
				w.advance(23 * time.Second)
				w.settle(lease, 0, ledger.Renew, nil, dispatch.Applied)
			}
			w.advance(2 * time.Second)
			w.settle(lease, 0, ledger.Renew, nil, dispatch.Lost)
			w.advance(27 * time.Second)
			w.lease(1, "") // The worker counts on the rest of its lock.
			w.advance(2 * time.Second)
		}
		overrun("0-0:1")
		w.wantJob(ledger.JobReady, "time limit")
		overrun("0-0:2")
		if len(w.letters) != 1 || w.letters[0].Reason != "time limit" {
			t.Errorf("the dead letters are %+v", w.letters)
		}
	})
}

func TestAKafkaClientCannotRenewPastTheTimeLimit(t *testing.T) {
	withHarness(t, jobQueue(10*time.Second), func(w *harness) {
		m := w.holdingMember()
		for range 3 {
			w.advance(23 * time.Second)
			m.ack(ledger.Renew, 0, 0)
		}
		w.advance(2 * time.Second)
		if r := m.do(ackRequest(ledger.Renew, 0, 0)); !errors.Is(r.ackErrs[0], ledger.ErrNotHeld) {
			t.Errorf("the renewal gives %v", r.ackErrs[0])
		}
		w.advance(30 * time.Second)
		w.wantJob(ledger.JobReady, "time limit")
	})
}

func TestALeaseLosesItsJobOnlyAsASuspect(t *testing.T) {
	s := jobQueue(time.Hour)
	s.DeliveryLimit = 1
	withHarness(t, s, func(w *harness) {
		w.parts[0].deliver(keyed("--")...)
		w.lease(2, "0-1:1")
		w.advance(31 * time.Second)
		first := w.lease(2, "0-0:1")
		w.settle(first, 0, ledger.Release, &ledger.Failure{IsPutOff: true, RetryAfter: time.Second}, dispatch.Applied)
		w.settle(w.lease(2, "1-1:1"), 1, ledger.Accept, nil, dispatch.Applied)
		w.advance(2 * time.Second)
		w.lease(2, "0-0:1")
		w.advance(31 * time.Second)
		w.lease(2, "")
		if len(w.letters) != 1 || w.letters[0].Offset != 0 {
			t.Errorf("the dead letters are %+v", w.letters)
		}
	})
}

func TestALongDelayOutlastsItsLeader(t *testing.T) {
	const day = 24 * time.Hour
	for _, isPutOff := range []bool{false, true} {
		withHarness(t, jobQueue(time.Hour), func(w *harness) {
			w.parts[0].deliver(keyed("-")...)
			due := time.Now().Add(ledger.RetryAfterMax)
			f := &ledger.Failure{IsPutOff: isPutOff, RetryAfter: ledger.RetryAfterMax}
			w.settle(w.lease(1, "0-0:1"), 0, ledger.Release, f, dispatch.Applied)
			w.advance(2 * day)
			w.lead(w.parts[0], w.nodes[1])
			w.lease(1, "")
			for span := range w.state(w.parts[0]).All() {
				if late := int64(span.Due) - due.UnixMilli(); late < 0 || late > 1000 {
					t.Errorf("the job is due %d ms after the requested time", late)
				}
			}
			w.wantJob(ledger.JobWaiting, "")
		})
	}
}

// overdueNeighbour returns a member whose job 0 is past its grace, but still locked, and whose jobs 1 and 2 are new.
func (w *harness) overdueNeighbour() *member {
	m := w.holdingMember()
	for range 3 {
		w.advance(23 * time.Second)
		m.ack(ledger.Renew, 0, 0)
	}
	w.advance(2 * time.Second)
	w.parts[0].deliver(keyed("--")...)
	m.fetch(2, "1-2:1")
	return m
}

func TestAnOverdueJobDoesNotFailTheOthersOfItsRequest(t *testing.T) {
	for name, c := range map[string]struct {
		overdue ledger.AckType
		wait    time.Duration
		want    error
	}{
		"a renewal past the grace": {ledger.Renew, 0, nil},
		"a renewal of a lost lock": {ledger.Renew, 29 * time.Second, nil},
		"an accept of a lost lock": {ledger.Accept, 29 * time.Second, ledger.ErrNotHeld},
		"a release of a lost lock": {ledger.Release, 29 * time.Second, ledger.ErrNotHeld},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, jobQueue(10*time.Second), func(w *harness) {
				m := w.overdueNeighbour()
				w.advance(c.wait)
				types := []ledger.AckType{c.overdue, ledger.Accept, ledger.Renew}
				if r := m.do(request{acks: [2][]ledger.Ack{{{Last: 2, Types: types}}}}); !errors.Is(r.ackErrs[0], c.want) {
					t.Errorf("the request gives %v, want %v", r.ackErrs[0], c.want)
				}
				w.advance(29 * time.Second)
				m.ack(ledger.Accept, 2, 2)
				w.wantJob(ledger.JobReady, "time limit")
				if accepted := w.progress(w.parts[0]).Totals.Accepted; accepted != 2 {
					t.Errorf("%d jobs are accepted, want 2", accepted)
				}
			})
		})
	}
}

func TestAClosedConnectionAndItsLocks(t *testing.T) {
	for name, c := range map[string]struct {
		silence time.Duration
		then    func(w *harness, m *member)
	}{
		"a member finishes its job": {time.Minute, func(w *harness, m *member) {
			w.advance(50 * time.Minute)
			m.ack(ledger.Accept, 0, 0)
			m.hangUp()
		}},
		"a member hangs": {time.Minute, func(w *harness, _ *member) {
			w.advance(time.Hour)
			w.wantJob(ledger.JobReady, "time limit")
		}},
		"the heartbeats stop": {time.Minute, func(w *harness, _ *member) {
			w.sessionTimeout.Store(int64(45 * time.Second))
			w.heartbeat(share.JoinEpoch)
			w.advance(44 * time.Second)
			w.wantJob(ledger.JobAcquired, "")
			w.advance(8 * time.Second)
			w.wantJob(ledger.JobReady, "")
		}},
		"the worker has left": {time.Minute, func(w *harness, _ *member) {
			w.heartbeat(share.LeaveEpoch)
			w.advance(6 * time.Second)
			w.wantJob(ledger.JobReady, "")
		}},
		"it was not idle": {time.Second, func(w *harness, _ *member) { w.wantJob(ledger.JobReady, "") }},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, jobQueue(time.Hour), func(w *harness) {
				m := w.holdingMember()
				w.advance(c.silence)
				epoch := m.epoch
				m.disconnect()
				m.epoch = epoch
				c.then(w, m)
				w.advance(time.Second)
				if n := w.nodes[0].d.Metrics().Sessions; n != 0 {
					t.Errorf("%d sessions are left", n)
				}
			})
		})
	}
}
