package raftgroup

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func (w *world) combineMarks() {
	w.combines = true
	for _, n := range w.up() {
		n.o.CombinesMarks = true
	}
}

func TestSmallMarksAreCombined(t *testing.T) {
	const appends = 4
	for _, c := range []struct {
		name     string
		commitMs clock.UnixMs // how long an earlier mark took to commit
		between  func(w *world, leader *node)
		inFlight Index
		marks    Index
	}{
		{"appends wait for a commit", nearQuorumMs, func(*world, *node) {}, 1, 2},
		{"but not with a distant quorum", nearQuorumMs + 1, func(*world, *node) {}, appends, appends},
		{"nor beyond a tick", 0, func(_ *world, n *node) { n.Tick() }, appends, appends},
		{"nor if they are large", 0, func(_ *world, n *node) { n.NotifyAppended(0, combinedBytesMax) }, appends, appends},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLeader(t, 3, func(w *world, leader *node) {
				w.combineMarks()
				w.produce(leader, 1)
				w.must(leader, leader.advance(-1))
				w.nowMs += c.commitMs
				w.settle()
				before := leader.Status().Last
				for range appends {
					w.produce(leader, 1)
					c.between(w, leader)
					w.must(leader, leader.advance(-1))
				}
				if got := leader.Status().Last - before; got != c.inFlight {
					w.fail("%d marks are in flight, want %d", got, c.inFlight)
				}
				w.settle() // No tick is needed.
				if got := leader.Status().Applied - before; got != c.marks {
					w.fail("%d marks are committed, want %d", got, c.marks)
				}
				if r := leader.parts[0]; r.committed != endsOf(r) {
					w.fail("the logs end at %v, but are committed up to %v", endsOf(r), r.committed)
				}
			})
		})
	}
}

func TestSimulationWithCombinedMarks(t *testing.T) {
	for seed := range uint64(10) {
		simulateWith(t, seed, nil, (*world).combineMarks)
		if testenv.Short() {
			return
		}
	}
}
