package timer

import (
	"maps"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestNewIDsCauseNoReadsAfterARestart(t *testing.T) {
	const ids = 5000
	w := newFixture(t, Options{})
	w.stageNamed(ids)
	w.idle()
	w.restart()
	w.idle()
	before := w.index.Reads()
	w.stageNamed(ids)
	w.idle()
	if w.index.Reads()-before > ids/50 {
		t.Errorf("%d new IDs have caused %d reads", ids, w.index.Reads()-before)
	}
}

// assertionReads returns the reads with which the assertions check n records.
func assertionReads(n int64) int64 {
	if invariant.Enabled {
		return n
	}
	return 0
}

func TestACancellationReadsAtMostOnce(t *testing.T) {
	const count = 400
	for isRecent, want := range map[bool]int64{true: 0, false: count} {
		w := newFixture(t, Options{})
		w.stageNamed(count)
		w.idle()
		if !isRecent {
			w.restart()
			w.idle()
		}
		var ids []string
		var hashes []uint64
		var cancellations []clientRecord
		for i := range count {
			ids, hashes = append(ids, valueOf(i)), append(hashes, staging.HashIDString(valueOf(i)))
			cancellations = append(cancellations,
				clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, valueOf(i))}})
		}
		before, found := w.index.Reads(), 0
		w.must(w.s.EachPendingID(ids, hashes, func(int) { found++ }))
		w.stageWith(testNow, cancellations...)
		w.idle()
		if reads := w.index.Reads() - before - assertionReads(count); reads != want || found != count || w.s.Pending() != 0 {
			t.Errorf("recent: %v; %d reads, want %d; %d found, and %d are left", isRecent, reads, want, found, w.s.Pending())
		}
	}
}

// follow returns a follower of the fixture's logs, which has a part of the index to itself.
func (w *fixture) follow() *Schedule {
	o := w.s.o
	o.Partition, o.Replicated, o.FS, o.OnNowDone = 9, true, nil, nil
	s, err := Open(o)
	w.must(err)
	w.t.Cleanup(func() { _ = s.Close() })
	w.must(s.Follow(w.staging.End(), w.partitionLog.End()))
	return s
}

// stageRecurring stages n records with schedule IDs, which are due every second.
func (w *fixture) stageRecurring(n int) {
	records := make([]clientRecord, n)
	for i := range records {
		records[i] = clientRecord{Value: valueOf(i), Headers: []batch.Header{
			header(batch.HeaderScheduleEvery, "1s"), header(batch.HeaderScheduleID, valueOf(i)),
		}}
	}
	w.stageWith(testNow, records...)
	w.idle()
}

func TestAFollowerMakesNoPointReadsForDeliveries(t *testing.T) {
	const count = 500
	for _, c := range []struct {
		name               string
		recurs, isTogether bool
	}{{"single", false, true}, {"runs with their commands", true, true}, {"runs before their commands", true, false}} {
		w := newFixture(t, Options{})
		if c.recurs {
			w.stageRecurring(count)
		} else {
			w.stageNamed(count)
		}
		w.idle()
		follower, staged := w.follow(), w.staging.End()
		w.advance(1000)
		w.idle()
		before, bytes := w.index.Reads(), w.disk.BytesReadUnder("/p/staging")
		if !c.isTogether {
			follower.Advance(staged, w.partitionLog.End())
			w.must(follower.CatchUp())
			if w.disk.BytesReadUnder("/p/staging") > bytes {
				t.Errorf("%s: the follower has read the staged records", c.name)
			}
		}
		follower.Advance(w.staging.End(), w.partitionLog.End())
		w.must(follower.CatchUp())
		if reads := w.index.Reads() - before; reads > count/10+assertionReads(count) {
			t.Errorf("%s: %d deliveries have caused %d reads", c.name, count, reads)
		}
		if !maps.Equal(w.idsAndOverrides(9), w.idsAndOverrides(5)) || follower.Pending() != w.s.Pending() {
			t.Errorf("%s: the follower has %d records, and the leader %d; or their IDs differ", c.name, follower.Pending(), w.s.Pending())
		}
	}
}

func TestACommittedRunIsKnownWithoutItsFlag(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(5000)
	w.stageRecurring(1)
	delete(w.due, valueOf(0)) // Both records have this value.
	w.advance(1000)
	w.commandErr = errDiskFull
	w.idle()
	e, _, err := w.s.LookupID(valueOf(0))
	w.must(err)
	if e.Flags.Has(entry.Committed) || !w.s.Delivering([]entry.Entry{e})[0] {
		t.Errorf("the flag is stored, or the run counts as undelivered: %s", formatEntry(e))
	}
	if due, _, _ := w.s.FirstDue(); due != testNow+5000 {
		t.Errorf("the first due time is in %d ms, want 5000", due-testNow)
	}
	rule := w.s.step.deferred.entries.Get(e.Position).recur
	if next, ok := w.s.nextRun(e, e.Due, rule); !ok || next.Occurrence != 1 {
		t.Errorf("a declaration would take over the run %s", next.Position)
	}
	w.restart()
	w.idle()
	if len(w.delivered()) != 1 {
		t.Errorf("%d runs after a restart, want 1", len(w.delivered()))
	}
}

func TestAFollowerCrossesTombstonesOnlyWhenItHasTime(t *testing.T) {
	w := newFixture(t, Options{})
	w.stageNamed(lowEvery)
	follower := w.follow()
	w.advance(1000)
	w.idle()
	delivered := ends{w.staging.End(), w.partitionLog.End()}
	w.stage(slices.Repeat([]UnixMs{60_000}, 1000)...)
	w.commit()
	follower.Advance(w.staging.End(), w.partitionLog.End())
	follower.progress.takeover = takeover{state: takeoverPrepared, to: delivered} // This ends the catch-up early.
	w.must(follower.CatchUp())
	behind := follower.Low().Due
	follower.progress.takeover = takeover{}
	w.must(follower.CatchUp())
	if behind > testNow+1000 || follower.Low().Due != testNow+61_000 {
		t.Errorf("the bound is at %d ms while behind, and then at %d ms", behind-testNow, follower.Low().Due-testNow)
	}
}
