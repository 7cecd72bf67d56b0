package dispatch_test

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// scheduleIDs is the part of a partition that implements dispatch.ScheduleIDs.
type scheduleIDs struct {
	sync.Mutex
	cutoffs      map[string]entry.Cutoffs
	isBehind     bool
	pinErr       error
	pinned       []string
	onPin        func()
	tidiedAgain  []string
	claims       []batch.Offset
	confirmation *confirmation
	completed    map[batch.Offset]bool
	sparesBelow  batch.Offset
}

type confirmation struct {
	done        chan struct{}
	isConfirmed bool
}

func (c *confirmation) Done() <-chan struct{} { return c.done }
func (c *confirmation) IsConfirmed() bool     { return c.isConfirmed }

func (p *partition) withIDs(f func(ids *scheduleIDs)) {
	p.ids.Lock()
	defer p.ids.Unlock()
	f(&p.ids)
}

func (l *leaderLog) HasCutoffs() (has bool) {
	l.p.withIDs(func(ids *scheduleIDs) { has = ids.cutoffs != nil })
	return has
}

func (*leaderLog) HasForgotten(batch.Offset) bool { return false }
func (*leaderLog) Recall(batch.Offset) error      { return nil }

func (l *leaderLog) Cutoffs(id []byte) (c entry.Cutoffs, err error) {
	l.p.withIDs(func(ids *scheduleIDs) {
		if c = ids.cutoffs[string(id)]; ids.isBehind {
			err = &dispatch.RemoteError{
				IsIndex: true, LocalStart: math.MaxInt64,
				Notify: func(wake func()) func() bool { return time.AfterFunc(50*time.Millisecond, wake).Stop },
			}
		}
	})
	return c, err
}

// Find also yields the record after each job, as an index may.
func (l *leaderLog) Find(_ context.Context, ids [][]byte, from batch.Offset) (found []batch.Offset, _ error) {
	for _, b := range l.p.batches {
		must(0, dispatch.EachRecord(b, func(at batch.Offset, r batch.Record) {
			name := string(batch.ReadJobOptions(r).Name)
			if at >= from && at < l.End(false) && slices.ContainsFunc(ids, func(id []byte) bool { return string(id) == name }) {
				found = append(found, at, min(at+1, b.LastOffset()))
			}
		}))
	}
	return slices.Compact(found), l.Check()
}

func (l *leaderLog) Complete(first, last batch.Offset) (mustStore bool) {
	l.p.complete(first, last)
	return true
}

// complete notes that some group has accepted records.
func (p *partition) complete(first, last batch.Offset) {
	p.withIDs(func(ids *scheduleIDs) {
		if ids.completed == nil {
			ids.completed = map[batch.Offset]bool{}
		}
		for ; first <= last; first++ {
			ids.completed[first] = true
		}
	})
}

func (l *leaderLog) IsCompleted(offset batch.Offset) (is bool, _ error) {
	l.p.withIDs(func(ids *scheduleIDs) { is = ids.completed[offset] })
	return is, nil
}

func (l *leaderLog) Confirm() (c dispatch.Confirmation) {
	l.p.withIDs(func(ids *scheduleIDs) {
		if ids.confirmation != nil {
			c = ids.confirmation
		}
	})
	return c
}

func (l *leaderLog) Claimed(from batch.Offset) {
	l.p.withIDs(func(ids *scheduleIDs) { ids.claims = append(ids.claims, from) })
}

func (l *leaderLog) Pin(_ context.Context, more []string) (err error) {
	var onPin func()
	l.p.withIDs(func(ids *scheduleIDs) {
		if err = ids.pinErr; err == nil {
			ids.pinned = append(ids.pinned, more...)
		}
		onPin = ids.onPin
	})
	if onPin != nil {
		onPin()
	}
	return err
}

func (l *leaderLog) TidyAgain(more []string) {
	l.p.withIDs(func(ids *scheduleIDs) { ids.tidiedAgain = append(ids.tidiedAgain, more...) })
}

// void stores a cancellation or a replacement of the jobs that have been delivered so far.
func (p *partition) void(id string, cancels bool) {
	p.withIDs(func(ids *scheduleIDs) {
		if ids.cutoffs == nil {
			ids.cutoffs = map[string]entry.Cutoffs{}
		}
		c, now := ids.cutoffs[id], entry.Position{Offset: p.end + 1}
		if cancels {
			c.Cancelled = now
		} else {
			c.Replaced = now
		}
		ids.cutoffs[id] = c
	})
}

func (w *harness) tidy(ids ...string) {
	w.t.Helper()
	var all [][]byte
	for _, id := range ids {
		all = append(all, []byte(id))
	}
	p := w.parts[0]
	if err := w.run(func() error { return p.leader.d.Tidy(w.t.Context(), groupID, p.key, all) }); err != nil {
		w.t.Fatal(err)
	}
}

func uniqueJobs() dispatch.Settings {
	s := defaults()
	s.IsUnique = true
	return s
}

func TestNoVoidJobIsHandedOutEvenWithoutTidying(t *testing.T) {
	fair := defaults()
	fair.Keys.IsFair = true
	for name, s := range map[string]dispatch.Settings{"plain": defaults(), "ordered": ordered(), "fair": fair} {
		for _, cancels := range []bool{true, false} {
			t.Run(name, func(t *testing.T) {
				withHarness(t, s, func(w *harness) {
					m, p := w.joined(1)[0], w.parts[0]
					p.deliver(jobSpec{key: "k", name: "a"})
					m.fetch(9, "0-0:1")
					m.ack(ledger.Release, 0, 0)
					p.deliver(jobSpec{key: "k", name: "a"}, jobSpec{key: "j", name: "b"})
					p.appendJobs(true, []jobSpec{{name: "a", staged: 1}})
					p.void("a", cancels)
					p.deliver(jobSpec{key: "k", name: "a"})
					w.advance(time.Hour)
					m.restart()
					m.receive("2-2:1 4-4:1")
					if got := w.progress(p).Totals; got.Dropped != 3 {
						t.Errorf("the totals are %+v", got)
					}
				})
			})
		}
	}
}

// startLater starts the group with a baseline that covers the cutoffs of the ID "a".
func (w *harness) startLater() {
	start := share.Start{Partition: share.Partition{Topic: topicID}, LeaderEpoch: batch.NoLeaderEpoch}
	w.parts[0].withIDs(func(ids *scheduleIDs) {
		start.Baseline = entry.Later(ids.cutoffs["a"].Cancelled, ids.cutoffs["a"].Replaced)
	})
	w.heartbeat(share.LeaveEpoch)
	w.heartbeat(share.JoinEpoch, start)
}

// replayUnique has a cancelled job at offset 0 and its successor at 2. Each has a duplicate behind it.
func replayUnique(w *harness) *member {
	p := w.parts[0]
	p.deliver(named("aa")...)
	p.complete(0, 1)
	p.void("a", true)
	p.deliver(named("aa")...)
	w.startLater()
	return w.member("later", w.nodes[0])
}

func TestARevivedJobMakesNoDuplicateOfItsSuccessor(t *testing.T) {
	for _, records := range []int{1, 9} { // With one, only the search of the backlog sees the others.
		for _, restarts := range []bool{false, true} {
			withHarness(t, unique(), func(w *harness) {
				m := replayUnique(w)
				m.want(m.do(request{limits: exactly(records), wait: time.Second}), "0-0:1")
				w.advance(time.Second)
				if restarts {
					m.ack(ledger.Release, 0, 0)
					m.restart()
					w.advance(24 * time.Hour)
					m.receive("0-0:2")
				}
				m.ack(ledger.Accept, 0, 0)
				m.receive("2-2:1")
				m.ack(ledger.Accept, 2, 2)
				m.receive("")
			})
		}
	}
}

func TestALaterCancellationReachesARevivedJob(t *testing.T) {
	withHarness(t, unique(), func(w *harness) {
		m := replayUnique(w)
		m.receive("0-0:1")
		m.ack(ledger.Release, 0, 0)
		w.tidy("b") // It fills the index, through which the cancellation must find the jobs.
		w.cancel("a")
		if got := w.state(w.parts[0]).Stats(0); got != (share.Stats{}) {
			t.Errorf("the coordinator counts %+v", got)
		}
		w.advance(time.Second)
		w.parts[0].deliver(named("a")...)
		m.receive("4-4:1")
	})
}

func TestAGroupObeysOnlyTheCutoffsAfterItsBaseline(t *testing.T) {
	for _, cancels := range []bool{true, false} {
		withHarness(t, defaults(), func(w *harness) {
			p := w.parts[0]
			p.deliver(named("abc")...)
			p.complete(0, 2)
			p.void("a", cancels)
			w.startLater()
			p.deliver(named("d")...)
			p.void("b", cancels) // No leader has claimed the partition yet.
			m := w.member("later", w.nodes[0])
			m.receive("0-0:1 2-3:1")
		})
	}
}

func TestALaterGroupLeavesOutAVoidJobThatNoGroupHasCompleted(t *testing.T) {
	for _, cancels := range []bool{true, false} {
		withHarness(t, defaults(), func(w *harness) {
			p := w.parts[0]
			p.deliver(named("ab")...)
			p.void("a", cancels)
			w.startLater()
			w.member("later", w.nodes[0]).receive("1-1:1")
		})
	}
}

func TestARetryIsVoidInTheQueueThatFailedIt(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(named("ab")...)
		m.fetch(9, "0-1:1")
		p.void("a", true)
		m.ack(ledger.Release, 0, 1)
		m.receive("1-1:2")
	})
}

func TestTidyingDropsVoidJobsInEveryState(t *testing.T) {
	for _, memory := range []int64{150 << 20, 1 << 20} { // The second leaves no room for an index.
		for _, ids := range [][]string{{"a", "c"}, nil} {
			withHarness(t, ordered(), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				m.n.d.LeaveMemory(memory)
				p.deliver(jobSpec{key: "k", name: "a"}, jobSpec{key: "k", name: "a"}, jobSpec{name: "a"}, jobSpec{name: "c"})
				m.fetch(9, "0-0:1 2-3:1")
				m.ack(ledger.Release, 0, 0)
				p.deliver(named("bab")...)
				w.tidy("b") // It fills the index, through which the next call must find the jobs.
				p.void("a", true)
				p.void("c", false)
				p.deliver(named("a")...)
				w.tidy(ids...)
				if got := w.state(p).Stats(0); got != (share.Stats{Acquired: 2, Ready: 1}) {
					t.Errorf("the coordinator counts %+v", got)
				}
				var aborted []batch.Offset
				for span := range w.state(p).All() {
					if span.Phase == share.Acquired && span.Due&share.FlagCancelled != 0 {
						aborted = append(aborted, span.First, span.Last)
					}
				}
				if !slices.Equal(aborted, []batch.Offset{2, 2}) {
					t.Errorf("the attempts %v are aborted; a replacement must abort none", aborted)
				}
				m.ack(ledger.Release, 2, 3)
				m.receive("4-4:1 6-7:1")
			})
		}
	}
}

func TestAPrefixIsCountedWithoutAChange(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(jobSpec{name: "user-1/a"}, jobSpec{name: "user-1/b"}, jobSpec{name: "user-10/a"}, jobSpec{})
		m.want(m.do(request{limits: exactly(1)}), "0-0:1")
		got := w.countOf("user-1/", true)
		if want := (dispatch.Cancelled{Dropped: 1, Ready: 1, Running: 1}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		m.receive("1-3:1")
	})
}

func TestACancelledUniqueJobMakesNoDuplicate(t *testing.T) {
	for _, state := range []string{"unread", "running", "retrying", "finished"} {
		t.Run(state, func(t *testing.T) {
			withHarness(t, uniqueJobs(), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				p.deliver(named("a")...)
				if state != "unread" {
					m.fetch(9, "0-0:1")
				}
				p.void("a", true)
				p.deliver(named("aa")...)
				switch state {
				case "retrying":
					m.ack(ledger.Release, 0, 0)
				case "finished":
					m.ack(ledger.Accept, 0, 0)
				}
				m.receive("1-1:1")
			})
		})
	}
}

func TestAVoidRunOverlapsOnlyWhileItIsRunning(t *testing.T) {
	for state, want := range map[string]string{"retrying": "1-1:1", "tidied": "1-1:1", "running": ""} {
		for _, cancels := range []bool{true, false} {
			s := defaults()
			s.Backoff = ledger.Backoff{FirstMs: 3_600_000, MaxMs: 3_600_000, Factor: 1}
			withHarness(t, s, func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				p.deliver(jobSpec{name: "a", overlap: batch.OverlapSkip, staged: 1})
				m.fetch(9, "0-0:1")
				if state != "running" {
					m.ack(ledger.Release, 0, 0)
				}
				p.void("a", cancels)
				p.deliver(jobSpec{name: "a", overlap: batch.OverlapSkip, staged: 2})
				if state == "tidied" {
					w.tidy("a")
				}
				m.receive(want)
				w.tidy("a") // The end of the void run must not make room beside the one that is running.
				p.deliver(jobSpec{name: "a", overlap: batch.OverlapSkip, staged: 2})
				m.receive("")
			})
		}
	}
}

func TestAUniqueQueueIgnoresReplacements(t *testing.T) {
	withHarness(t, uniqueJobs(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(named("a")...)
		p.void("a", false)
		p.deliver(named("a")...)
		m.receive("0-0:1")
	})
}

func TestAFetchWaitsForTheIndexWithoutAnError(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(named("ab")...)
		p.void("a", true)
		p.withIDs(func(ids *scheduleIDs) { ids.isBehind = true })
		m.receive("")
		p.withIDs(func(ids *scheduleIDs) { ids.isBehind = false })
		m.receive("1-1:1")
	})
}

func TestOnlyAConfirmedLeaderHandsOutAJobWithAnID(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		c := &confirmation{done: make(chan struct{})}
		p.withIDs(func(ids *scheduleIDs) { ids.confirmation = c })
		p.produce(1)
		m.fetch(9, "0-0:1")
		p.deliver(named("a")...)
		m.fetch(9, "") // The quorum does not respond.
		close(c.done)
		m.fetch(9, "") // It has another leader.
		c.isConfirmed = true
		m.fetch(9, "1-1:1")
	})
}

func TestACancellationDuringTheWriteOfADeadLetterIsTidiedAgain(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.DeadLetterTopic = true, "dead"
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.withIDs(func(ids *scheduleIDs) { ids.onPin = func() { p.void("b", true) } })
		p.deliver(named("ab")...)
		m.fetch(9, "0-1:1")
		m.ack(ledger.Reject, 0, 1)
		w.flush()
		p.withIDs(func(ids *scheduleIDs) {
			if !slices.Equal(ids.tidiedAgain, []string{"b"}) {
				t.Errorf("the IDs %v are tidied again", ids.tidiedAgain)
			}
		})
	})
}

func TestADeadJobIsPinnedBeforeItsDeadLetter(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.DeadLetterTopic = true, "dead"
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.withIDs(func(ids *scheduleIDs) { ids.pinErr = errNotLeader })
		p.deliver(named("abc")...)
		m.fetch(9, "0-2:1")
		p.void("a", false)
		m.ack(ledger.Reject, 0, 1)
		w.flush()
		if w.progress(p).Totals.DeadLettered != 0 {
			t.Fatal("a dead letter was written without a pin")
		}
		p.withIDs(func(ids *scheduleIDs) { ids.pinErr = nil })
		w.wait(5 * time.Second)
		w.flush()
		if got := w.progress(p).Totals; got.DeadLettered != 1 || got.Dropped != 1 {
			t.Errorf("the totals are %+v; the void job needs no dead letter", got)
		}
		p.withIDs(func(ids *scheduleIDs) {
			if !slices.Equal(ids.pinned, []string{"a", "b"}) || !slices.Equal(ids.claims, []batch.Offset{0}) {
				t.Errorf("pinned %v, and claimed from %v", ids.pinned, ids.claims)
			}
		})
	})
}
