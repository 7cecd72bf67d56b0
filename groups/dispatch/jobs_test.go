package dispatch_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

func ordered() dispatch.Settings {
	s := defaults()
	s.OrdersByKey, s.WritesDeadLetters = true, true
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	return s
}

// keyed returns one job for each letter. "-" stands for a job without a key.
func keyed(keys string) (jobs []jobSpec) {
	for _, key := range keys {
		jobs = append(jobs, jobSpec{key: strings.Trim(string(key), "-")})
	}
	return jobs
}

func (w *harness) listJobs(query dispatch.JobQuery) (page dispatch.JobPage) {
	w.t.Helper()
	p := w.parts[0]
	if err := w.run(func() (err error) {
		page, err = p.leader.d.Jobs(w.t.Context(), groupID, p.key, query)
		return err
	}); err != nil {
		w.t.Fatal(err)
	}
	return page
}

func (w *harness) dropJob(offset batch.Offset) error {
	p := w.parts[0]
	return w.run(func() error { return p.leader.d.DropJob(w.t.Context(), groupID, p.key, offset) })
}

func (w *harness) retryJob(offset batch.Offset) error {
	p := w.parts[0]
	return w.run(func() error { return p.leader.d.RetryJob(w.t.Context(), groupID, p.key, offset) })
}

func (m *member) explain(t ledger.AckType, offset batch.Offset, reason string) {
	a := ackRequest(t, offset, offset)
	a.acks[0][0].Failure = &ledger.Failure{Reason: reason}
	m.want(m.do(a), "")
}

func TestListRetryAndDropJobs(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed("abaac")...)
		m.fetch(9, "0-1:1 4-4:1")
		m.explain(ledger.Release, 0, "exit 3")
		m.ack(ledger.Accept, 4, 4)
		w.parts[0].deliver(keyed("dea-")...)
		now := clock.ToMs(time.Now())
		want := dispatch.JobPage{Next: 5, Undelivered: 5, End: 9, Unread: 5, Jobs: []dispatch.Job{
			{Offset: 0, State: ledger.JobWaiting, Attempts: 1, NextAttempt: now + 60_001, Failure: "exit 3", FailedAt: now},
			{Offset: 1, State: ledger.JobAcquired, Attempts: 1, Member: m.id, LockEnd: now + 30_000},
			{Offset: 2, State: ledger.JobBlocked},
			{Offset: 3, State: ledger.JobBlocked},
		}}
		for offset, wantErr := range map[batch.Offset]error{
			1: ledger.ErrJobState, 4: ledger.ErrUnknownJob, 9: ledger.ErrUnknownJob, -1: ledger.ErrUnknownJob,
		} {
			if drop, retry := w.dropJob(offset), w.retryJob(offset); !errors.Is(drop, wantErr) || !errors.Is(retry, wantErr) {
				t.Errorf("offset %d: drop returns %v and retry %v, want %v", offset, drop, retry, wantErr)
			}
		}
		if err := w.retryJob(2); !errors.Is(err, ledger.ErrJobState) {
			t.Errorf("the retry of a blocked job returns %v", err)
		}
		if got := w.listJobs(dispatch.JobQuery{Limit: 9}); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		page := w.listJobs(dispatch.JobQuery{Limit: 1, States: []ledger.JobState{ledger.JobBlocked}})
		if len(page.Jobs) != 1 || page.Jobs[0].Offset != 2 || page.Next != 3 {
			t.Errorf("the first page of blocked jobs is %+v", page)
		}
		if err := errors.Join(w.dropJob(2), w.dropJob(6), w.retryJob(0), w.retryJob(8)); err != nil {
			t.Fatal(err)
		}
		m.fetch(9, "0-0:2 5-5:1 8-8:1")
		m.explain(ledger.Reject, 0, "exit 65")
		m.fetch(9, "3-3:1")
		if len(w.letters) != 1 || w.letters[0].Reason != "exit 65" {
			t.Errorf("the dead letters are %+v", w.letters)
		}
		if got := w.progress(w.parts[0]).Totals; got.Dropped != 2 || got.LastDrop.At != 0 || w.logs.Len() > 0 {
			t.Errorf("the totals are %+v, and the warnings %v", got, w.logs.All())
		}
	})
}

func TestDropRefusesAJobThatIsTooFarAhead(t *testing.T) {
	s := defaults()
	s.WaitingMax = 50
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(60)
		if err := w.dropJob(50); !errors.Is(err, ledger.ErrJobState) || w.state(w.parts[0]).Next != 0 {
			t.Errorf("got %v and the state %v", err, w.state(w.parts[0]))
		}
		must(0, w.dropJob(49))
		m.fetch(99, "0-48:1 50-59:1")
	})
}

func TestOrderingCanBeTurnedOnAndOff(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed("aa")...)
		m.fetch(9, "0-1:1")
		w.settings.OrdersByKey = true
		w.parts[0].deliver(keyed("aaab--")...)
		m.want(m.do(request{limits: exactly(9), parks: true}), "5-7:1")
		m.ack(ledger.Accept, 1, 1)
		m.fetch(9, "")
		m.ack(ledger.Accept, 0, 0)
		m.fetch(9, "2-2:1")
		w.settings.OrdersByKey = false
		m.want(m.do(request{limits: exactly(9), parks: true}), "3-4:1")
	})
}

func TestRetentionAndCompactionPassAKeyOn(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(keyed("aaaaa")...)
		m.fetch(9, "0-0:1")
		m.ack(ledger.Release, 0, 0)
		p.start = 2
		m.fetch(9, "2-2:1")
		p.compact(3)
		m.ack(ledger.Accept, 2, 2)
		m.want(m.do(request{limits: exactly(9), parks: true}), "4-4:1")
		if got := w.progress(p).Totals; got.Dropped != 3 {
			t.Errorf("the totals are %+v", got)
		}
	})
}

// One key has a million jobs (fewer with -short), between which other keys keep arriving.
func TestAHotKeyDoesNotStallOtherKeys(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		hot, batches := slices.Repeat(keyed("h"), 10_000), seeds.Count(100)
		for i := range batches {
			p.deliver(append(hot, jobSpec{key: fmt.Sprint(i)})...)
		}
		drain := func(want int) {
			t.Helper()
			for got := 0; got < want; {
				for _, d := range m.do(request{limits: exactly(100), parks: true}).deliveries {
					if d.offset%10_001 == 10_000 || d.offset == p.end-1 {
						got++
						m.ack(ledger.Accept, d.offset, d.offset)
					} else if d.offset != 0 {
						t.Fatalf("offset %d was delivered beside offset 0", d.offset)
					}
				}
			}
		}
		drain(batches)
		if s := w.state(p); s.Stats(0).Blocked != int64(batches*len(hot)-1) || s.Bytes() > 10<<10 {
			t.Errorf("the state has %+v in %d bytes", s.Stats(0), s.Bytes())
		}
		w.nodes[0].crash()
		m.disconnect()
		p.deliver(keyed("hx")...)
		drain(1)
	})
}

func TestOverlapPolicies(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		wait, skip := jobSpec{name: "w", overlap: batch.OverlapWait}, jobSpec{name: "s", overlap: batch.OverlapSkip}
		p.deliver(wait, skip, wait, skip, jobSpec{name: "other", overlap: batch.OverlapSkip}, jobSpec{name: "s"})
		m.fetch(9, "0-1:1 4-5:1")
		p.deliver(skip) // No fetch sees this run before the earlier one has finished.
		m.ack(ledger.Accept, 0, 1)
		p.deliver(skip)
		m.fetch(9, "2-2:1 7-7:1")
	})
}

// A worker that has lost its connection or its leader may still run its job.
func TestAKeyWaitsForTheLockOfADepartedWorker(t *testing.T) {
	for name, depart := range map[string]func(*member){
		"connection": func(m *member) { m.disconnect() },
		"leader":     func(m *member) { m.n.crash() },
	} {
		s := ordered()
		s.Backoff = ledger.Backoff{}
		withHarness(t, s, func(w *harness) {
			m := w.joined(1)[0]
			w.parts[0].deliver(keyed("aa-")...)
			m.fetch(9, "0-0:1 2-2:1")
			depart(m)
			other := w.member("other", m.n)
			other.want(other.do(request{limits: exactly(9), parks: true}), "2-2:2")
			other.ack(ledger.Accept, 2, 2)
			began := time.Now()
			r, at := other.park(exactly(9))
			w.advance(s.Lock + time.Second)
			other.want(*r, "0-0:2")
			if at.Sub(began) != s.Lock {
				t.Errorf("without its %s, the job runs again after %v", name, at.Sub(began))
			}
		})
	}
}

func TestACancelledRunningJobIsNotRetriedByTheNextLeader(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(jobSpec{name: "a"}, jobSpec{name: "b"})
		m.fetch(9, "0-1:1")
		if got := w.count("a", "b"); got != (dispatch.Cancelled{Running: 2}) { // A count has no effect.
			t.Fatalf("got %+v", got)
		}
		w.cancel("a")
		m.n.crash()
		m.disconnect()
		m.want(m.do(request{limits: exactly(9), parks: true}), "1-1:2")
	})
}

func TestBlockedJobsLeaveMemoryForOthers(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		m.n.d.LeaveMemory(512 << 10)
		for range 100 {
			p.deliver(slices.Repeat(keyed("h"), 1000)...)
		}
		m.fetch(9, "0-0:1")
		for range 5 {
			m.fetch(9, "")
		}
		w.parts[1].deliver(keyed("-")...)
		if got := m.do(request{limits: exactly(9)}).deliveries; len(got) != 1 {
			t.Fatalf("the other partition delivers %v beside %d blocked jobs", got, w.state(p).Stats(0).Blocked)
		}
		m.ack(ledger.Accept, 0, 0)
		m.fetch(9, "1-1:1")
	})
}

// The ledger remembers a finished run until it has read the backlog, and reading needs free memory.
func TestFinishedRunsDoNotExhaustTheMemory(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, runs := w.joined(1)[0], make([]jobSpec, 1000)
		m.n.d.LeaveMemory(64 << 10)
		for i := range runs {
			runs[i] = jobSpec{name: fmt.Sprint(i), overlap: batch.OverlapSkip}
		}
		w.parts[0].deliver(runs...)
		for first := batch.Offset(0); first < 1000; first += 100 {
			m.want(m.do(request{limits: exactly(100), wait: time.Second}), fmt.Sprintf("%d-%d:1", first, first+99))
			m.ack(ledger.Accept, first, first+99)
		}
	})
}

// Other keys wait while the group reads blocked jobs, so each batch must be read only once.
func TestExpiredBlockedJobsAreDroppedTogether(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		for range 4 {
			p.deliver(slices.Repeat([]jobSpec{{key: "a", deadline: time.Now().Add(time.Second)}}, 500)...)
		}
		p.deliver(keyed("aa")...)
		m.fetch(9, "0-0:1")
		w.advance(2 * time.Second)
		m.ack(ledger.Accept, 0, 0)
		p.deliver(keyed("b")...)
		before := p.reads.Load()
		m.want(m.do(request{limits: exactly(9), parks: true}), "2000-2000:1 2002-2002:1")
		if reads, dropped := p.reads.Load()-before, w.progress(p).Totals.Dropped; reads > 6 || dropped != 1999 {
			t.Errorf("%d reads have dropped %d jobs", reads, dropped)
		}
	})
}

func TestARunningJobKeepsItsKeyAfterItsRecordIsDeleted(t *testing.T) {
	for name, remove := range map[string]func(*partition){
		"retention":  func(p *partition) { p.start = 1 },
		"compaction": func(p *partition) { p.compact(0) },
	} {
		withHarness(t, ordered(), func(w *harness) {
			m := w.joined(1)[0]
			w.parts[0].deliver(keyed("aa")...)
			m.fetch(9, "0-0:1")
			remove(w.parts[0])
			m.n.crash()
			m.disconnect()
			began := time.Now()
			r, at := m.park(exactly(9))
			w.advance(w.settings.Lock + time.Second)
			m.want(*r, "1-1:1")
			if at.Sub(began) < w.settings.Lock {
				t.Errorf("after %s, the next job of the key starts after %v", name, at.Sub(began))
			}
		})
	}
}

func TestAnExpiredJobDoesNotKeepItsKeyForItsBackoff(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(jobSpec{key: "a", deadline: time.Now().Add(5 * time.Second)}, jobSpec{key: "a"})
		m.fetch(9, "0-0:1")
		m.ack(ledger.Release, 0, 0)
		r, _ := m.park(exactly(9))
		w.advance(6 * time.Second)
		m.want(*r, "1-1:1")
	})
}

// A fetch decodes only a part of a large batch, and must not deliver beyond the keys that it has read.
func TestOrderHoldsWithinALargeBatch(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed(strings.Repeat("a", 3000) + "bab")...)
		m.fetch(1, "0-0:1")
		m.want(m.do(request{limits: exactly(9), parks: true}), "3000-3000:1")
		m.ack(ledger.Accept, 3000, 3000)
		m.fetch(9, "3002-3002:1")
	})
}
