package dispatch_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

func (p *partition) deliverNamed(records int) {
	jobs := make([]jobSpec, records)
	for i := range jobs {
		jobs[i].name = fmt.Sprint("id ", i)
	}
	p.deliver(jobs...)
}

// wantHistories checks the jobs of partition 0, each in the form "state/why [attempt cause: reason]".
func (w *harness) wantHistories(want ...string) {
	w.t.Helper()
	var got []string
	for _, j := range w.jobHistories(w.parts[0]) {
		text := strings.TrimSuffix(string(j.State)+"/"+j.Why, "/")
		if j.IsBeforeReset {
			text += " before a reset"
		}
		for _, f := range j.Failures {
			text += fmt.Sprintf(" [%s]", strings.TrimSuffix(fmt.Sprintf("%d %s: %s", f.Attempt, f.Cause, f.Reason), ": "))
		}
		got = append(got, text)
	}
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		w.t.Fatalf("got  %q\nwant %q", got, want)
	}
}

func (w *harness) reset(offset batch.Offset) {
	p := w.parts[0]
	w.heartbeat(share.LeaveEpoch)
	w.coordinator.ResetSharesAs("", groupID,
		[]groups.ShareStart{{Partition: p.key, Offset: offset, LeaderEpoch: p.epoch}},
		func(err error) { must(0, err) })
	w.advance(time.Second)
	w.heartbeat(share.JoinEpoch)
	w.nodes[0].restart()
}

// rejoin returns a member with a session at the leader of partition 0, and the jobs that it has got.
func (w *harness) rejoin(want string) *member {
	w.t.Helper()
	m := w.member("next", w.parts[0].leader)
	m.want(m.do(request{limits: exactly(100), wait: time.Second}), want)
	return m
}

func TestHistoryShowsEachAttemptAndOutcome(t *testing.T) {
	s := ordered()
	s.DeliveryLimit = 3
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(5)
		p.deliver(jobSpec{name: "a", key: "k"}, jobSpec{name: "b", key: "k"}, jobSpec{name: "c", deadline: time.Now()})
		w.advance(time.Second)
		m.fetch(9, "0-5:1")
		m.ack(ledger.Accept, 0, 0)
		m.explain(ledger.Reject, 1, "bad address")
		m.explain(ledger.Release, 2, "mailbox full")
		m.ack(ledger.Release, 3, 3)
		must(0, w.dropJob(3))
		m.ack(ledger.Accept, 4, 4)
		p.deliverNamed(1)
		finished := []string{
			"completed", "dead/rejected [1 rejected: bad address]", "retrying [1 released: mailbox full]",
			"dropped/operator [1 released]", "completed",
		}
		w.wantHistories(append(finished, "running", "blocked", "dropped/expired", "ready")...)
		w.advance(61 * time.Second)
		m.fetch(1, "2-2:2")
		m.disconnect()
		w.advance(time.Second)
		w.nodes[0].crash()
		finished[2] += " [2 worker_lost]"
		w.wantHistories(append(finished, "retrying [1 lock_expired]", "blocked", "dropped/expired", "ready")...)
		if j := w.jobHistories(p)[1]; j.DeadLetterTopic != "dlq" || j.Attempts != 1 || j.At != j.Failures[0].At {
			t.Errorf("the dead job is %+v", j)
		}
	})
}

func TestReasonsOutliveTheirLeader(t *testing.T) {
	for name, replace := range map[string]func(w *harness){
		"restart": func(w *harness) { w.nodes[0].restart() },
		"crash":   func(w *harness) { w.advance(writtenAfter); w.nodes[0].crash() },
		"lookup": func(w *harness) {
			w.jobHistories(w.parts[0])
			w.advance(101 * time.Millisecond)
			w.nodes[0].crash()
		},
		"transfer": func(w *harness) {
			must(0, w.run(func() error {
				w.nodes[0].d.Quiesce(w.t.Context(), func(share.Partition) bool { return true })
				w.events <- func() { w.lead(w.parts[0], w.nodes[1]) }
				return nil
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, ordered(), func(w *harness) {
				m := w.joined(1)[0]
				w.parts[0].produce(3) // These jobs have no IDs.
				w.rejectLetters = func(batch.Batch) error { return errLost }
				m.fetch(3, "0-2:1")
				m.explain(ledger.Release, 0, "first")
				m.explain(ledger.Release, 1, "second")
				m.explain(ledger.Reject, 2, "third")
				replace(w)
				w.rejectLetters = nil
				jobs := w.listJobs(dispatch.JobQuery{Limit: 2}).Jobs
				if jobs[0].Failure != "first" || jobs[1].Failure != "second" || len(w.letters) != 1 || w.letters[0].Reason != "third" {
					t.Errorf("the jobs are %+v, and the dead letters %+v", jobs, w.letters)
				}
			})
		})
	}
}

func TestReasonsStayInMemoryUntilTheyCanBeStored(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(2)
		m.fetch(2, "0-1:1")
		p.notes.change(func(s *noteStore) { s.isOff = true })
		m.explain(ledger.Release, 0, "no history")
		if got := w.listJobs(dispatch.JobQuery{Limit: 1}).Jobs[0].Failure; got != "no history" || p.notes.appends > 0 {
			t.Errorf("the reason is %q after %d appends", got, p.notes.appends)
		}
		p.notes.change(func(s *noteStore) { s.isOff, s.isFailing = false, true })
		m.explain(ledger.Release, 1, "full disk")
		w.advance(30 * time.Second)
		p.notes.change(func(s *noteStore) { s.keepsFailed = true })
		w.advance(10 * time.Second)
		p.notes.change(func(s *noteStore) { s.isFailing = false })
		w.advance(10 * time.Second)
		w.nodes[0].crash()
		w.wantHistories("retrying [1 released: no history]", "retrying [1 released: full disk]")
		if n := w.logs.FilterMessageSnippet("cannot store the failures").Len(); n != 1 {
			t.Errorf("there are %d warnings", n)
		}
	})
}

func TestHistoryClaimsNoFalseOutcome(t *testing.T) {
	for name, test := range map[string]func(w *harness, p *partition){
		"late start": func(w *harness, p *partition) {
			p.deliverNamed(1)
			p.startsAtEnd = true
			m := w.joined(1)[0]
			p.deliverNamed(1)
			m.fetch(2, "1-1:1")
			m.ack(ledger.Accept, 1, 1)
			w.wantHistories("not_read", "completed")
		},
		"resets": func(w *harness, p *partition) {
			m := w.joined(1)[0]
			p.deliverNamed(3)
			m.fetch(2, "0-1:1")
			m.ack(ledger.Accept, 0, 1)
			w.reset(3)
			w.wantHistories("completed before a reset", "completed before a reset", "unknown")
			w.reset(1)
			w.wantHistories("completed before a reset", "ready", "ready")
			w.rejoin("1-2:1").ack(ledger.Reject, 1, 1)
			w.wantHistories("completed before a reset", "dropped/rejected [1 rejected]", "running")
		},
		"lost event": func(w *harness, p *partition) {
			m := w.joined(1)[0]
			p.deliverNamed(2)
			m.fetch(2, "0-1:1")
			m.ack(ledger.Accept, 0, 0)
			m.ack(ledger.Reject, 1, 1)
			w.nodes[0].crash()
			w.wantHistories("completed", "unknown")
		},
		"lost acceptance": func(w *harness, p *partition) {
			m := w.joined(1)[0]
			p.deliverNamed(2)
			m.fetch(2, "0-1:1")
			m.begin(ackRequest(ledger.Accept, 0, 0), func(result) {})
			m.begin(ackRequest(ledger.Accept, 1, 1), func(result) {})
			w.deliver(0)
			w.wait(time.Second)
			w.network = nil
			w.nodes[0].crash()
			w.reset(2)
			w.wantHistories("completed before a reset", "unknown")
		},
		"reused offset": func(w *harness, p *partition) {
			m := w.joined(1)[0]
			p.deliverNamed(1)
			p.deliverNamed(1)
			m.fetch(2, "0-1:1")
			m.ack(ledger.Accept, 0, 1)
			p.truncate(1)
			w.nodes[0].crash()
			p.deliverNamed(1)
			w.wantHistories("completed", "unknown")
		},
	} {
		t.Run(name, func(t *testing.T) { withHarness(t, defaults(), func(w *harness) { test(w, w.parts[0]) }) })
	}
}

func TestHistoryWaitsForAnOutcomeInFlight(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(1)
		m.fetch(1, "0-0:1")
		m.begin(ackRequest(ledger.Accept, 0, 0), func(result) {})
		message, stored := w.network[0], response{}
		w.network = nil
		message.arrive(func(a share.ExchangeResponse, err error) { stored = response{a, err} })
		w.waitIdle()
		got, jobs := make(chan []dispatch.JobHistory, 1), w.storedJobs(p)
		go func() { got <- must(p.leader.d.JobHistories(w.t.Context(), p.key, jobs)) }()
		w.waitIdle()
		message.response <- stored
		if j := (<-got)[0]; j.State != dispatch.FateCompleted {
			t.Errorf("the job is %+v", j)
		}
		w.flush()
	})
}

func TestHistoryFollowsRetentionAndRedrives(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(1)
		m.fetch(1, "0-0:1")
		m.ack(ledger.Reject, 0, 0)
		p.leader.d.RecordRedrives(groupID, p.key, []ledger.Event{{Kind: ledger.EventRedriven, At: 7, Copy: 9}})
		p.leader.d.RecordRedrives("other", p.key, []ledger.Event{{Kind: ledger.EventRedriven, At: 8, Copy: 10}})
		p.start, p.end = 5<<20, 5<<20
		m.fetch(1, "")
		w.nodes[0].restart()
		stored := w.progress(p)
		got := must(p.leader.d.JobHistories(w.t.Context(), p.key, []dispatch.StoredJob{
			dispatch.StoredJobOf(groupID, &stored, 0, 0), dispatch.StoredJobOf(groupID, &stored, 3<<20+77, 0),
		}))
		if got[0].RedrivenAt != 7 || got[0].RedrivenTo != 9 || got[1].Why != "retention" || p.notes.bytes > 500 {
			t.Errorf("%d bytes of notes say %+v", p.notes.bytes, got)
		}
	})
}

func TestARedriveShowsADeathThatACrashHasLost(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(1)
		m.fetch(1, "0-0:1")
		m.ack(ledger.Reject, 0, 0)
		w.nodes[0].crash()
		rejectedAt := w.jobHistories(p)[0].Failures[0].At
		// A redrive before the last attempt was for an earlier death.
		p.leader.d.RecordRedrives(groupID, p.key, []ledger.Event{{Kind: ledger.EventRedriven, At: rejectedAt - 1, Copy: 8}})
		w.wantHistories("unknown [1 rejected]")
		p.leader.d.RecordRedrives(groupID, p.key, []ledger.Event{{Kind: ledger.EventRedriven, At: rejectedAt + 1, Copy: 9}})
		w.wantHistories("dead [1 rejected]")
		if j := w.jobHistories(p)[0]; j.RedrivenTo != 9 || j.DeadLetterTopic != "dlq" {
			t.Errorf("the job does not lead to its dead letter and its copy: %+v", j)
		}
		w.reset(1)
		w.wantHistories("dead before a reset [1 rejected]")
		w.reset(0)
		w.wantHistories("ready [1 rejected]")
	})
}

func TestARedriveSaysNothingOfARunAfterAReset(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	for _, losesDeath := range []bool{false, true} {
		withHarness(t, s, func(w *harness) {
			m, p := w.joined(1)[0], w.parts[0]
			p.deliverNamed(1)
			m.fetch(1, "0-0:1")
			m.ack(ledger.Reject, 0, 0)
			if losesDeath {
				w.nodes[0].crash()
				w.wantHistories("unknown [1 rejected]")
			}
			w.reset(0)
			m = w.rejoin("0-0:1")
			m.ack(ledger.Release, 0, 0)
			m.fetch(1, "0-0:2")
			m.ack(ledger.Accept, 0, 0)
			w.nodes[0].crash()
			at := w.jobHistories(p)[0].Failures[1].At + 1
			p.leader.d.RecordRedrives(groupID, p.key, []ledger.Event{{Kind: ledger.EventRedriven, At: at, Copy: 9}})
			w.wantHistories("unknown [1 rejected] [1 released]")
		})
	}
}

func TestCostOfAcceptances(t *testing.T) {
	s := defaults()
	s.LocksMax = 2000
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(500)
		p.deliver(make([]jobSpec, 524)...)
		m.fetch(2000, "0-1023:1")
		m.ack(ledger.Accept, 0, 1023)
		w.advance(time.Second)
		if p.notes.appends > 0 {
			t.Errorf("jobs without IDs have caused %d appends", p.notes.appends)
		}
		p.deliverNamed(1024)
		m.fetch(2000, "1024-2047:1")
		for first := batch.Offset(1024); first < 2048; first += 64 {
			m.ack(ledger.Accept, first, first+63)
		}
		w.advance(writtenAfter)
		if p.notes.appends != 2 || p.notes.bytes > 1024 {
			t.Errorf("1,024 jobs with IDs have caused %d appends of %d bytes", p.notes.appends, p.notes.bytes)
		}
	})
}

func TestPartitionWithoutScheduleStoresOnlyReasons(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.notes.change(func(s *noteStore) { s.lacksSchedule = true })
		p.produce(3)
		m.fetch(3, "0-2:1")
		m.ack(ledger.Reject, 0, 0)
		m.ack(ledger.Release, 1, 1)
		must(0, w.dropJob(1))
		w.advance(time.Second)
		m.explain(ledger.Release, 2, "why")
		if p.notes.appends != 1 {
			t.Errorf("there are %d appends", p.notes.appends)
		}
	})
}

func TestStormOfFailuresIsBounded(t *testing.T) {
	seeds.Long(t)
	const jobs, rounds = 1000, 12
	s := ordered()
	s.LocksMax = jobs + 1
	storm := func(w *harness, m *member) {
		for round := range batch.Offset(rounds) {
			w.parts[0].produce(jobs)
			m.fetch(jobs, fmt.Sprintf("%d-%d:1", round*jobs, (round+1)*jobs-1))
			var a request
			for at := round * jobs; at < (round+1)*jobs; at++ {
				a.acks[0] = append(a.acks[0], ledger.Ack{
					First: at, Last: at, Types: []ledger.AckType{ledger.Release},
					Failure: &ledger.Failure{Reason: fmt.Sprintf("%05d", at) + strings.Repeat("é", 2000)},
				})
			}
			m.want(m.do(a), "")
			w.advance(writtenAfter)
		}
	}
	reason := func(w *harness, at batch.Offset) string {
		return w.listJobs(dispatch.JobQuery{From: at, Limit: 1}).Jobs[0].Failure
	}
	t.Run("disk", func(t *testing.T) {
		withHarness(t, s, func(w *harness) {
			storm(w, w.joined(1)[0])
			first, last := reason(w, 0), reason(w, jobs*rounds-1)
			short := "11999" + strings.Repeat("é", 27) + "…" + strings.Repeat("é", 30)
			if w.parts[0].notes.bytes > 18<<20 || len(first) != 2046 || last != short {
				t.Errorf("%d bytes are stored; the first reason has %d, and the last is %q", w.parts[0].notes.bytes, len(first), last)
			}
		})
	})
	t.Run("memory", func(t *testing.T) {
		withHarness(t, s, func(w *harness) {
			w.parts[0].notes.isOff = true
			storm(w, w.joined(1)[0])
			if first, last := reason(w, 0), reason(w, jobs*rounds-1); first != "" || len(last) != 2046 {
				t.Errorf("the first reason has %d bytes, and the last %d", len(first), len(last))
			}
		})
	})
}

func TestEventsAreWrittenOnceASecond(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliverNamed(60)
		for offset := range batch.Offset(60) {
			m.fetch(1, fmt.Sprintf("%d-%[1]d:1", offset))
			m.ack(ledger.Accept, offset, offset)
			w.advance(49 * time.Millisecond)
		}
		if p.notes.appends != 3 {
			t.Errorf("three seconds of jobs have caused %d appends", p.notes.appends)
		}
	})
}

func TestATransferDoesNotWaitForACommitToShare(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.notes.change(func(s *noteStore) { s.isIdle = true })
		p.deliverNamed(2)
		m.fetch(2, "0-1:1")
		m.ack(ledger.Accept, 0, 0)
		m.ack(ledger.Accept, 1, 1)
		go w.nodes[0].d.QuiesceForShutdown(t.Context())
		w.advance(200 * time.Millisecond)
		if p.notes.appends != 2 {
			t.Errorf("there are %d appends", p.notes.appends)
		}
	})
}

func TestLostEventsAreReported(t *testing.T) {
	// The first size exceeds the limit of the journal after several changes, and the second that of the ledger.
	for name, perChange := range map[string]batch.Offset{"journal": 1000, "ledger": 9000} {
		t.Run(name, func(t *testing.T) {
			s := ordered()
			s.LocksMax = 10_000
			withHarness(t, s, func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				p.notes.change(func(s *noteStore) { s.isFailing = true })
				p.produce(9001)
				m.fetch(9000, "0-8999:1")
				padding, a := strings.Repeat("x", 2040), request{}
				for at := range batch.Offset(9000) {
					a.acks[0] = append(a.acks[0], ledger.Ack{
						First: at, Last: at, Types: []ledger.AckType{ledger.Release},
						Failure: &ledger.Failure{Reason: fmt.Sprint(at, padding)},
					})
					if (at+1)%perChange == 0 {
						m.want(m.do(a), "")
						a = request{}
					}
				}
				all := w.jobHistories(p)
				for _, j := range all[:9000] {
					if len(j.Failures) == 0 && !j.MayLackEvents {
						t.Fatalf("the loss is not reported for %+v", j)
					}
				}
				logged := w.logs.FilterMessageSnippet("history of some jobs is incomplete").All()
				if all[9000].MayLackEvents || len(logged) != 1 ||
					logged[0].ContextMap()["group"] != groupID || logged[0].ContextMap()["topic"] != topicName {
					t.Errorf("the last job is %+v, and the log has %v", all[9000], logged)
				}
				p.notes.change(func(s *noteStore) { s.isCut = true })
				if got := must(p.leader.d.JobHistories(t.Context(), p.key, w.storedJobs(p)[9000:])); !got[0].MayLackEvents {
					t.Errorf("notes that are left out are not reported for %+v", got[0])
				}
			})
		})
	}
}

func TestHistoryShowsWhatACancellationFound(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(jobSpec{name: "a", key: "k"}, jobSpec{name: "b", key: "k"}, jobSpec{name: "c"})
		m.fetch(9, "0-0:1 2-2:1")
		m.ack(ledger.Release, 2, 2)
		p.deliver(jobSpec{name: "d"})
		w.advance(time.Millisecond)
		w.cancel("a", "b", "c", "d")
		m.ack(ledger.Release, 0, 0)
		w.nodes[0].restart()
		var got []dispatch.Fate
		for _, j := range w.jobHistories(p) {
			got = append(got, j.CancelledAs)
		}
		if fmt.Sprint(got) != "[running blocked retrying ready]" {
			t.Errorf("the cancellation found %v", got)
		}
	})
}
