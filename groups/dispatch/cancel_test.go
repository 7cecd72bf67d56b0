package dispatch_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

// named returns one job for each letter, which is its schedule ID.
func named(ids string) (jobs []jobSpec) {
	for _, id := range ids {
		jobs = append(jobs, jobSpec{name: string(id)})
	}
	return jobs
}

// count counts the jobs of partition 0 that have been delivered so far, and sums the results.
func (w *harness) count(ids ...string) (sum dispatch.Cancelled) {
	w.t.Helper()
	for _, id := range ids {
		sum.Add(w.countOf(id, false))
	}
	return sum
}

func (w *harness) countOf(id string, isPrefix bool) (c dispatch.Cancelled) {
	w.t.Helper()
	p := w.parts[0]
	if err := w.run(func() (err error) {
		c, err = p.leader.d.Count(w.t.Context(), groupID, p.key, []byte(id), isPrefix)
		return err
	}); err != nil {
		w.t.Fatal(err)
	}
	return c
}

// cancel counts the jobs, cancels them and tidies, as a command does.
func (w *harness) cancel(ids ...string) dispatch.Cancelled {
	w.t.Helper()
	sum := w.count(ids...)
	for _, id := range ids {
		w.parts[0].void(id, true)
	}
	w.tidy(ids...)
	return sum
}

func (w *harness) wantCancelled(want dispatch.Cancelled, ids ...string) {
	w.t.Helper()
	if got := w.cancel(ids...); got != want {
		w.t.Errorf("cancelling %v has found %+v, want %+v", ids, got, want)
	}
}

func (m *member) restart() {
	m.n.crash()
	m.disconnect()
}

func (m *member) receive(want string) {
	m.w.t.Helper()
	m.want(m.do(request{limits: exactly(9), wait: time.Second}), want)
}

func TestACancellationReachesEveryState(t *testing.T) {
	for _, memory := range []int64{150 << 20, 1 << 20} { // The second leaves no room for an index.
		withHarness(t, ordered(), func(w *harness) {
			m, p := w.joined(1)[0], w.parts[0]
			m.n.d.LeaveMemory(memory)
			p.deliver(jobSpec{key: "k", name: "a"}, jobSpec{key: "k", name: "a"}, jobSpec{name: "a"})
			m.fetch(9, "0-0:1 2-2:1")
			m.ack(ledger.Release, 0, 0)
			p.transact(2, false)
			p.deliver(named("bab")...)
			w.setPaused(true)
			w.wantCancelled(dispatch.Cancelled{Dropped: 3, Running: 1, Ready: 1, Retrying: 1, Blocked: 1}, "a")
			w.wantCancelled(dispatch.Cancelled{Running: 1}, "a")
			if err := w.retryJob(7); !errors.Is(err, ledger.ErrUnknownJob) {
				t.Errorf("retrying a cancelled job returns %v", err)
			}
			if got := w.state(p).Stats(0); got != (share.Stats{Acquired: 1, Ready: 4}) {
				t.Errorf("the coordinator counts %+v", got)
			}
			p.deliver(named("a")...)
			m.restart()
			w.settings.ReadsCommitted = true
			w.setPaused(false)
			m.receive("6-6:1 8-9:1")
			if got := w.progress(p).Totals; got.Dropped != 4 || got.Skipped != 3 {
				t.Errorf("the totals are %+v", got)
			}
		})
	}
}

func (w *harness) setPaused(on bool) {
	w.settings.IsPaused = on
	w.fence.Add(1)
}

func TestACountCoversMoreOfABacklogThanCanBeDropped(t *testing.T) {
	s := defaults()
	s.BacklogMax = 3
	withHarness(t, s, func(w *harness) {
		w.parts[0].deliver(named("baaaab")...)
		w.wantCancelled(dispatch.Cancelled{Dropped: 4, Ready: 4}, "a")
		w.wantCancelled(dispatch.Cancelled{}, "a")
		w.member("m", w.nodes[0]).receive("0-0:1 5-5:1")
	})
}

func TestACancellationReadsOnlyTheBatchesWithItsID(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		p := w.parts[0]
		for i := range 100 {
			p.deliver(jobSpec{name: fmt.Sprint(i)}, jobSpec{name: fmt.Sprint(i, "x")})
		}
		w.wantCancelled(dispatch.Cancelled{Dropped: 1, Ready: 1}, "70")
		if reads, dropped := p.reads.Load(), w.progress(p).Totals.Dropped; reads != 2 || dropped != 1 {
			t.Errorf("%d reads have dropped %d jobs; want one to count, and one to drop the job", reads, dropped)
		}
	})
}

func TestARenewalTellsOfACancellation(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.member("m", w.nodes[0]), w.parts[0]
		m.lease = ledger.NewLease(1)
		p.deliver(named("ab")...)
		m.receive("0-1:1")
		w.wantCancelled(dispatch.Cancelled{Running: 1}, "b")
		got := m.do(ackRequest(ledger.Renew, 0, 1)).lease.Cancelled
		if !slices.Equal(got, []share.Lock{{Partition: p.key, Offset: 1}}) {
			t.Errorf("the cancelled locks are %v", got)
		}
	})
}

// The jobs are cancelled in random order, which gives the state the most spans.
func TestAMillionCancellationsTakeBoundedMemory(t *testing.T) {
	cancelled := 1_000_000
	if seeds.Stride() > 1 {
		cancelled = 8000
	}
	withHarness(t, ordered(), func(w *harness) {
		p, ids := w.parts[0], make([]string, cancelled+cancelled/4)
		for i := range ids {
			ids[i] = fmt.Sprint(i)
		}
		for some := range slices.Chunk(ids, 1000) {
			jobs := make([]jobSpec, len(some))
			for i, id := range some {
				jobs[i] = jobSpec{key: id, name: id}
			}
			p.deliver(jobs...)
		}
		order := rand.New(rand.NewPCG(1, 1)).Perm(len(ids))
		counted := w.countOf("", true).Dropped
		for _, i := range order[:cancelled] {
			p.void(ids[i], true)
		}
		w.tidy() // A million drops are more than one change stores.
		counted -= w.countOf("", true).Dropped
		peak := p.leader.d.Bytes()
		dropped := w.progress(p).Totals.Dropped
		t.Logf("%d jobs were counted and %d dropped, and take %d bytes", counted, dropped, peak)
		if counted != cancelled || dropped != int64(cancelled) || peak > int64(8*len(ids)) {
			t.Error("want all of them, and 8 bytes for each job")
		}
		m := w.member("m", p.leader)
		m.restart()
		var got []int
		for _, d := range m.do(request{limits: exactly(100), wait: time.Second}).deliveries {
			got = append(got, int(d.offset))
		}
		if left := slices.Sorted(slices.Values(order[cancelled:])); !slices.Equal(got, left[:100]) {
			t.Errorf("the next leader delivers %v, want %v", got, left[:100])
		}
	})
}

func unique() dispatch.Settings {
	s := ordered()
	s.OrdersByKey, s.IsUnique, s.DeliveryLimit = false, true, 2
	return s
}

// The group reads one job at a time, so only a search of the backlog can find the duplicate early.
func TestADuplicateInTheBacklogStaysDroppedAtTheNextLeader(t *testing.T) {
	for name, arrive := range map[string]func(m *member, p *partition){
		"before the start": func(m *member, p *partition) {
			p.deliver(named("aba")...)
			m.fetch(1, "0-0:1")
		},
		"after the start": func(m *member, p *partition) {
			p.deliver(named("a")...)
			m.fetch(1, "0-0:1")
			p.deliver(named("ba")...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, unique(), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				arrive(m, p)
				m.ack(ledger.Accept, 0, 0)
				m.restart()
				p.deliver(named("a")...)
				m.receive("1-1:1 3-3:1")
				if got := w.logs.Len(); w.progress(p).Totals.Dropped != 1 || got != 0 {
					t.Errorf("the totals are %+v, with %d warnings", w.progress(p).Totals, got)
				}
			})
		})
	}
}

// Users of other queues report IDs that a failed job keeps for ever, or loses during its backoff.
func TestAUniqueIDLastsUntilItsJobIsFinished(t *testing.T) {
	for name, finish := range map[string]func(m *member){
		"completed": func(m *member) { m.ack(ledger.Accept, 0, 0) },
		"rejected":  func(m *member) { m.ack(ledger.Reject, 0, 0) },
		"exhausted": func(m *member) { m.ack(ledger.Release, 0, 0) },
		"cancelled": func(m *member) { m.w.cancel("a") },
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, unique(), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				p.deliver(named("a")...)
				m.receive("0-0:1")
				m.ack(ledger.Release, 0, 0)
				m.restart()
				p.deliver(named("a")...)
				m.receive("")
				w.advance(24 * time.Hour)
				m.disconnect()
				m.receive("0-0:2")
				p.deliver(named("a")...)
				finish(m)
				w.advance(time.Second) // No response directly follows a final attempt that is still held.
				p.deliver(jobSpec{name: "a"}, jobSpec{}, jobSpec{})
				m.receive("3-5:1")
				// The cancellation may find offset 2 before the search for duplicates does.
				got := m.n.d.Metrics().Groups[groupID].Dropped
				if got[share.DropDuplicate]+got[share.DropCancelled] != 2 || got[share.DropDuplicate] == 0 {
					t.Errorf("the drops are %v", got)
				}
			})
		})
	}
}

// A group that remembered each finished job until it had read the backlog would need 128 bytes more.
func TestUniqueJobsForgetTheFinishedOnes(t *testing.T) {
	withHarness(t, unique(), func(w *harness) {
		m, jobs := w.joined(1)[0], make([]jobSpec, 2000)
		for i := range jobs {
			jobs[i].name = fmt.Sprint(i)
		}
		w.parts[0].deliver(jobs...)
		for first := batch.Offset(0); first < 1500; first += 100 {
			m.fetch(100, fmt.Sprintf("%d-%d:1", first, first+99))
			m.ack(ledger.Accept, first, first+99)
		}
		if bytes := m.n.d.Bytes(); bytes > 32*2000 {
			t.Errorf("the group takes %d bytes", bytes)
		}
	})
}

func TestTheIndexOfIDsHoldsUpNoQueue(t *testing.T) {
	s := ordered()
	s.WaitingMax, s.IsUnique = ledger.WaitingMax, true
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(jobSpec{key: "k", name: "a"}, jobSpec{key: "k", name: "b"})
		m.fetch(1, "0-0:1")
		for i := range 1000 {
			p.deliver(jobSpec{name: fmt.Sprint(i)})
		}
		w.cancel("other") // Any command lets the search for duplicates go on.
		d := m.n.d
		d.LeaveMemory(80<<20 + d.Bytes() - 1000) // Only the index is above the mark.
		if got := d.WaitingMax(groupID, p.key); got != ledger.WaitingMax {
			t.Errorf("the queue may park %d records", got)
		}
		d.LeaveMemory(160<<20 - 24_000)
		if got := d.WaitingMax(groupID, p.key); got != ledger.WaitingMaxSmall {
			t.Errorf("above the mark, the queue may park %d records", got)
		}
	})
}
