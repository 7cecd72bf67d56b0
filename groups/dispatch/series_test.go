package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

// seriesKinds has the ways in which the jobs of one schedule ID drop each other.
var seriesKinds = map[string]batch.Overlap{"unique": batch.OverlapAllow, "skip": batch.OverlapSkip}

func seriesSettings(kind string) dispatch.Settings {
	s := ordered()
	s.IsUnique, s.Lock = kind == "unique", time.Hour
	s.Backoff = ledger.Backoff{FirstMs: 3_600_000, Factor: 1}
	return s
}

// Offset 0 holds the key "k", and offset 1 is the job whose deadline passes.
func TestAnExpiredJobHoldsNoID(t *testing.T) {
	for kind, overlap := range seriesKinds {
		for _, state := range []string{"unread", "ready", "retrying", "blocked", "dropped"} {
			for _, restarts := range []bool{false, true} {
				t.Run(fmt.Sprint(kind, "/", state, "/", restarts), func(t *testing.T) {
					withHarness(t, seriesSettings(kind), func(w *harness) {
						m, p := w.joined(1)[0], w.parts[0]
						p.deliver(keyed("k")...)
						m.receive("0-0:1")
						m.ack(ledger.Release, 0, 0)
						old := jobSpec{name: "a", overlap: overlap, deadline: time.Now().Add(10 * time.Second)}
						if state == "blocked" || state == "dropped" {
							old.key = "k"
						}
						p.deliver(old)
						switch state {
						case "blocked", "dropped":
							m.receive("")
						case "ready", "retrying":
							m.receive("1-1:1")
							m.ack(ledger.Release, 1, 1)
						}
						if state == "ready" {
							must(0, w.retryJob(1))
						}
						w.advance(11 * time.Second)
						if restarts {
							m.restart()
						}
						p.deliver(jobSpec{name: "a", overlap: overlap}, jobSpec{name: "a", overlap: overlap})
						if state == "dropped" {
							must(0, w.dropJob(1))
						}
						m.receive("2-2:1")
						m.ack(ledger.Accept, 2, 2)
						m.receive("")
					})
				})
			}
		}
	}
}

func TestAUniqueJobWaitsForOneThatRunsPastItsDeadline(t *testing.T) {
	for _, outcome := range []ledger.AckType{ledger.Accept, ledger.Release, ledger.Reject} {
		for _, isSeen := range []bool{false, true} {
			withHarness(t, seriesSettings("unique"), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				p.deliver(jobSpec{name: "a", deadline: time.Now().Add(5 * time.Second)})
				m.receive("0-0:1")
				p.deliver(named("a")...) // This one is a duplicate.
				m.receive("")
				w.advance(6 * time.Second)
				p.deliver(named("a")...)
				if isSeen {
					m.receive("")
				}
				m.ack(outcome, 0, 0)
				m.receive("2-2:1")
			})
		}
	}
}

func TestADeletedJobHoldsNoID(t *testing.T) {
	withHarness(t, seriesSettings("unique"), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(named("a")...)
		m.receive("0-0:1")
		m.ack(ledger.Release, 0, 0)
		p.start = 1
		p.deliver(named("a")...)
		m.receive("1-1:1")
	})
}

// Each job has another key, so that only its series can make it wait.
func TestARedrivenJobIsNoDuplicate(t *testing.T) {
	for kind, overlap := range seriesKinds {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, "/", restarts), func(t *testing.T) {
				withHarness(t, seriesSettings(kind), func(w *harness) {
					m, p := w.joined(1)[0], w.parts[0]
					job := func(key string) jobSpec { return jobSpec{key: key, name: "a", overlap: overlap} }
					p.deliver(job("v"))
					p.appendJobs(true, []jobSpec{job("w"), job("x"), job("y"), {name: "b"}})
					w.wantCancelled(dispatch.Cancelled{Dropped: 1, Ready: 1}, "b")
					m.receive("0-0:1")
					m.ack(ledger.Accept, 0, 0)
					p.deliver(job("z"), job("z")) // Only a new job makes another one a duplicate.
					for _, offset := range []batch.Offset{1, 2, 3, 5} {
						if restarts {
							m.restart()
						}
						m.receive(fmt.Sprintf("%d-%[1]d:1", offset))
						m.receive("")
						m.ack([]ledger.AckType{ledger.Accept, ledger.Reject}[offset%2], offset, offset)
					}
					m.receive("")
					if got := w.progress(p).Totals.Dropped; got != 2 {
						t.Errorf("%d jobs were dropped, want the cancelled one and the last", got)
					}
				})
			})
		}
	}
}

func TestARedrivenRunKeepsThePolicyWait(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		run := jobSpec{overlap: batch.OverlapWait}
		p.deliver(run)
		p.appendJobs(true, []jobSpec{run, run})
		p.deliver(run)
		for offset := range batch.Offset(4) {
			m.receive(fmt.Sprintf("%d-%[1]d:1", offset))
			m.ack(ledger.Accept, offset, offset)
		}
	})
}

func TestARedrivenJobNeedsBothItsKeyAndItsTurn(t *testing.T) {
	for _, order := range [][2]batch.Offset{{0, 1}, {1, 0}} {
		withHarness(t, seriesSettings("unique"), func(w *harness) {
			m, p := w.joined(1)[0], w.parts[0]
			p.deliver(jobSpec{key: "k"}, jobSpec{name: "a"})
			p.appendJobs(true, []jobSpec{{key: "k", name: "a"}})
			p.deliver(keyed("k")...)
			m.receive("0-1:1")
			m.ack(ledger.Accept, order[0], order[0])
			m.receive("")
			m.ack(ledger.Accept, order[1], order[1])
			m.receive("2-2:1")
			m.ack(ledger.Accept, 2, 2)
			m.receive("3-3:1")
		})
	}
}

func TestRunsWaitForEachOtherAfterAnEditOfTheirKey(t *testing.T) {
	for _, id := range []string{"", "a"} {
		for _, restarts := range []bool{false, true} {
			s := seriesSettings("wait")
			s.IsUnique = id == "" // Uniqueness must not drop runs that have no ID.
			withHarness(t, s, func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				for _, key := range []string{"old", "new", "", "old"} {
					p.deliver(jobSpec{key: key, name: id, overlap: batch.OverlapWait})
				}
				p.deliver(jobSpec{key: "old"})
				for offset := range batch.Offset(5) {
					if restarts {
						m.restart()
					}
					m.receive(fmt.Sprintf("%d-%[1]d:1", offset))
					m.receive("")
					m.ack(ledger.Accept, offset, offset)
				}
			})
		}
	}
}

func TestRunsDoNotOverlapAfterAnEditOfTheirPolicy(t *testing.T) {
	const wait, skip = batch.OverlapWait, batch.OverlapSkip
	for _, policies := range [][2]batch.Overlap{{wait, skip}, {skip, wait}} {
		for _, restarts := range []bool{false, true} {
			withHarness(t, defaults(), func(w *harness) {
				m, p := w.joined(1)[0], w.parts[0]
				for _, policy := range policies {
					p.deliver(jobSpec{name: "a", overlap: policy})
				}
				for offset := range batch.Offset(2) {
					if restarts {
						m.restart()
					}
					m.receive(fmt.Sprintf("%d-%[1]d:1", offset))
					m.receive("")
					m.ack(ledger.Accept, offset, offset)
				}
			})
		}
	}
}
