package timer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func newHistoryFixture(t *testing.T) *fixture { return newFixture(t, Options{HistoryMs: keepAWeek}) }

// submit appends a record with headers given as name, value, name, value. It does not flush.
func (w *fixture) submit(headers ...string) {
	w.t.Helper()
	w.submitAs(nil, headers...)
}

func (w *fixture) submitAs(extra *staging.ExtraRun, headers ...string) {
	w.t.Helper()
	r := clientRecord{Value: "v"}
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, header(pair[0], pair[1]))
	}
	p := plan()
	p.Now, p.ExtraRun = w.s.wall(), extra
	b, info, err := staging.Stage(nil, clientBatch(w.t, compression.None, r), p)
	w.must(err)
	_, end, err := w.staging.Append(b, w.epoch)
	w.must(err)
	w.s.Fence(end, info.IDHashes)
}

func (w *fixture) submitID(id, delay string) {
	w.t.Helper()
	w.submit(batch.HeaderScheduleID, id, batch.HeaderScheduleDelay, delay)
	w.idle()
}

func (w *fixture) elapse(ms UnixMs) {
	w.t.Helper()
	w.advance(ms)
	w.idle()
}

// deleteSources deletes all deliveries, and cleans the staging log.
func (w *fixture) deleteSources() {
	w.t.Helper()
	w.deleteDeliveries()
	w.clean()
	w.idle()
}

func (w *fixture) deleteDeliveries() {
	w.t.Helper()
	w.must(w.partitionLog.Roll())
	b, to, err := w.s.Settle(w.partitionLog.End(), nil)
	w.must(err)
	if b != nil {
		_, _, err = w.staging.Append(b, w.epoch)
		w.must(err)
	}
	w.idle()
	w.must(w.partitionLog.AdvanceStart(to))
}

// story returns the kinds of an ID's events, each with its time after testNow.
func (w *fixture) story(s *Schedule, id string) string {
	w.t.Helper()
	h, err := s.History(id, history.Unbounded)
	w.must(err)
	var words []string
	for _, e := range h.Events {
		words = append(words, fmt.Sprintf("%s@%d", e.Kind, e.Time-testNow))
	}
	return strings.Join(words, " ")
}

// wantStory checks the schedule and a rebuilt index.
func (w *fixture) wantStory(id, want string) {
	w.t.Helper()
	if got, rebuilt := w.story(w.s, id), w.story(w.rebuiltCopy(), id); got != want || rebuilt != want {
		w.t.Errorf("the history of %s is %q, and after a rebuild %q; want %q", id, got, rebuilt, want)
	}
}

func (w *fixture) wantSince(s *Schedule, want UnixMs) {
	w.t.Helper()
	if got := s.HistorySince(); got != testNow+want {
		w.t.Errorf("history begins at %d, want %d", got-testNow, want)
	}
}

func TestHistoryOutlivesItsSources(t *testing.T) {
	w := newHistoryFixture(t)
	w.submitID("sent", "100")
	w.submitID("gone", "5000")
	w.submit(batch.HeaderScheduleID, "late", batch.HeaderScheduleDelay, "50", batch.HeaderScheduleExpireTs,
		fmt.Sprint(int64(testNow+60)))
	w.submit(batch.HeaderScheduleID, "job", batch.HeaderScheduleEvery, "100", batch.HeaderScheduleCount, "2")
	w.elapse(10)
	w.submitID("gone", "5000")
	w.elapse(340)
	w.submit(batch.HeaderScheduleCancel, "gone")
	w.submit(batch.HeaderScheduleCancel, "sent")
	w.elapse(50)
	for _, change := range []func(){w.idle, w.deleteSources, w.restart, w.deleteSources} {
		change()
		w.wantStory("sent", "accepted@0 delivered@350 cancel_missed@350")
		w.wantStory("gone", "accepted@0 replaced@10 accepted@10 cancelled@350")
		w.wantStory("late", "accepted@0 expired@350")
		w.wantStory("job", "accepted@0 delivered@350 runs_missed@350 delivered@400 ended@400")
		w.wantStory("unknown", "")
	}
	if left := w.stagedOffsets(); len(left) > 0 || len(w.delivered()) > 0 {
		t.Errorf("the logs still have records, such as %v", left)
	}
	h, err := w.s.History("sent", history.Unbounded)
	w.must(err)
	if h.Events[1].Lateness() != 250 {
		t.Errorf("the delivery is %+v", h.Events[1])
	}
}

func TestHistoryOfAControlledJob(t *testing.T) {
	w := newHistoryFixture(t)
	w.submit(batch.HeaderScheduleID, "job", batch.HeaderScheduleEvery, "1000", batch.HeaderScheduleMaxLateness, "1s",
		batch.HeaderScheduleUntil, fmt.Sprint(int64(testNow+5000)))
	w.idle()
	for _, op := range []staging.Op{staging.OpPauseRecord, staging.OpPauseRecord, staging.OpResumeRecord} {
		w.operate(staging.Command{Op: op, Key: w.dump()[0].Key, ID: []byte("job")})
		w.idle()
		if op == staging.OpPauseRecord {
			w.elapse(1000)
		}
	}
	w.submitAs(&staging.ExtraRun{ID: []byte("job")}, batch.HeaderScheduleDelay, "0")
	w.idle()
	w.elapse(1000)
	w.elapse(9000)
	for _, change := range []func(){w.idle, w.deleteSources} {
		change()
		w.wantStory("job", "accepted@0 paused@0 run_skipped@2000 resumed@2000 extra_run@2000 delivered@2000 "+
			"delivered@3000 run_skipped@12000 ended@12000")
	}
	h, err := w.s.History("job", history.Unbounded)
	w.must(err)
	if e := h.Events; len(e) != 9 || e[2].NewDue-e[2].Due != 2000 || !e[2].Flags.Has(history.WhilePaused) ||
		e[5].Flags != history.Extra || e[6].Flags != history.Recurs || e[7].Flags != history.Recurs {
		t.Errorf("the events are\n%s", formatEvents(e))
	}
}

// A record may stay pending for longer than history is kept.
func TestCancellationOfARecordOlderThanHistory(t *testing.T) {
	w := newHistoryFixture(t)
	w.submitID("a", "1000h")
	w.deleteSources()
	w.elapse(2 * weekMs)
	w.must(w.s.ExpireHistory())
	w.deleteSources()
	w.submit(batch.HeaderScheduleCancel, "a")
	w.idle()
	w.wantStory("a", fmt.Sprint("cancelled@", 2*weekMs))
}

func TestCancellationDuringADeliveryHasMissed(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		w := newHistoryFixture(t)
		w.submitID("a", "100")
		w.advance(100)
		w.runOnce()
		w.submit(batch.HeaderScheduleCancel, "a")
		end, err := w.staging.Flush()
		w.must(err)
		w.s.Advance(end, 0)
		w.runOnce()
		if got := w.story(w.s, "a"); got != "accepted@0 cancel_missed@100" {
			t.Errorf("during the delivery the history is %q", got)
		}
		want := "accepted@0 delivered@100 cancel_missed@100"
		if isLost {
			want = "accepted@0 cancelled@100"
			w.crash(0, rand.New(rand.NewPCG(1, 1)))
		}
		w.idle()
		w.wantStory("a", want)
	}
}

// After a crash, the index has neither the delivery nor the cancellation that came too late.
func TestCatchUpFindsTheDeliveryOfACancelledRecord(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		w := newHistoryFixture(t)
		w.submitID("a", "100")
		w.must(w.s.Checkpoint(true))
		w.elapse(100)
		w.submit(batch.HeaderScheduleCancel, "a")
		w.idle()
		if isDeleted {
			w.deleteDeliveries()
		}
		w.crash(0, rand.New(rand.NewPCG(1, 1)))
		w.wantStory("a", "accepted@0 delivered@100 cancel_missed@100")
	}
}

// withoutHistory is the index of a version that has no history.
type withoutHistory struct{ index.Index }

func (ix withoutHistory) Apply(p index.PartitionNumber, c *index.Change) error {
	old := *c
	old.Reset()
	old.Add, old.Update, old.Remove, old.IDs, old.Overrides = c.Add, c.Update, c.Remove, c.IDs, c.Overrides
	old.RemoveFrom, old.RemoveTo, old.Applied = c.RemoveFrom, c.RemoveTo, c.Applied
	return ix.Index.Apply(p, &old)
}

// asOlderVersion runs a schedule that neither stores history nor keeps its archives.
func (w *fixture) asOlderVersion(run func()) {
	w.t.Helper()
	w.must(w.s.Close())
	o := w.s.o
	o.HistoryMs, o.Index, o.Resources = nil, withoutHistory{w.index}, nil
	var err error
	w.s, err = Open(o)
	w.must(err)
	run()
	w.restart()
}

func TestAnOlderVersionShortensHistory(t *testing.T) {
	for name, c := range map[string]struct {
		remove       func(w *fixture)
		rebuiltSince UnixMs
	}{
		"deliveries": {(*fixture).deleteDeliveries, 201},
		"staging":    {func(w *fixture) { w.clean() }, 201},
		"nothing":    {(*fixture).idle, 300 - weekMs},
	} {
		t.Run(name, func(t *testing.T) {
			w := newHistoryFixture(t)
			w.submitID("a", "100")
			w.deleteSources()
			w.asOlderVersion(func() {
				w.elapse(200)
				c.remove(w)
				w.elapse(100)
			})
			w.submit(batch.HeaderScheduleCancel, "a")
			w.idle()
			w.wantSince(w.s, 300)
			w.wantSince(w.rebuiltCopy(), c.rebuiltSince)
			if got := w.story(w.s, "a"); got != "cancel_missed@300" {
				t.Errorf("the history is %q", got)
			}
			// The start of the new history survives a crash, and is part of the next seal.
			w.must(w.s.ExpireHistory())
			w.advance(100)
			w.crash(0, rand.New(rand.NewPCG(1, 1)))
			w.deleteSources()
			w.wantSince(w.s, 300)
			w.wantSince(w.rebuiltCopy(), 300)
			w.wantStory("a", "cancel_missed@300")
		})
	}
}

// A follower of an older version deletes the archives that a newer leader has sealed.
func TestRebuildNoticesDeletedArchives(t *testing.T) {
	w := newHistoryFixture(t)
	w.submitID("a", "100")
	w.elapse(100)
	w.deleteSources()
	w.elapse(100)
	w.submitID("b", "1h")
	r := w.cleaning(func() {})
	r.StatesOnly = true
	res, err := w.tryClean(r)
	w.must(err)
	w.idle()
	w.asOlderVersion(func() {
		r.StatesOnly, r.Append, r.Await, r.KeepFrom = false, nil, nil, res.CleanableTo
		_, err := w.tryClean(r)
		w.must(err)
	})
	rebuilt := w.rebuiltCopy()
	w.wantSince(rebuilt, 101)
	if a, b := w.story(rebuilt, "a"), w.story(rebuilt, "b"); a != "" || b != "accepted@200" {
		t.Errorf("the histories are %q and %q", a, b)
	}
}

// A follower cleans after its leader, and so removes records whose end no archive has.
func TestRebuildOfAReplicaThatCleanedLater(t *testing.T) {
	w := newHistoryFixture(t)
	w.submitID("a", "1h")
	r := w.cleaning(func() {})
	r.StatesOnly = true
	res, err := w.tryClean(r)
	w.must(err)
	w.submit(batch.HeaderScheduleCancel, "a")
	w.submit(batch.HeaderScheduleCancel, "b")
	w.idle()
	r.StatesOnly, r.Append, r.Await, r.KeepFrom = false, nil, nil, res.CleanableTo
	_, err = w.tryClean(r)
	w.must(err)
	w.s.o.Replicated = true
	rebuilt := w.rebuiltCopy()
	w.must(rebuilt.Follow(w.staging.End(), w.partitionLog.End()))
	if got := w.story(rebuilt, "a"); got != "accepted@0 cancelled@0" || len(w.stagedOffsets()) != 2 {
		t.Errorf("the history is %q, and the log has %v", got, w.stagedOffsets())
	}
	h, err := rebuilt.History("b", history.Unbounded)
	w.must(err)
	if len(h.Events) != 1 || h.Events[0].Flags != history.Unsure {
		t.Errorf("a cancellation that may have found an older record is %+v", h.Events)
	}
}

func TestAFullDiskDeletesWithoutAnArchive(t *testing.T) {
	hasRoom := true
	w := newFixture(t, Options{HistoryMs: keepAWeek, HasRoom: func() bool { return hasRoom }})
	w.submitID("a", "100")
	w.elapse(100)
	hasRoom = false
	w.deleteDeliveries()
	w.wantSince(w.rebuiltCopy(), 101)
	if w.archives() != 0 || len(w.delivered()) != 0 {
		t.Errorf("there are %d archives and %d deliveries", w.archives(), len(w.delivered()))
	}
	hasRoom = true
	w.deleteSources()
	w.wantStory("a", "accepted@0 delivered@100")
}

func (w *fixture) archives() (n int) {
	w.t.Helper()
	w.must(w.staging.Batches(w.staging.Start(), w.staging.End(), func(b batch.Batch) error {
		if staging.IsArchive(b) {
			n++
		}
		return nil
	}))
	return n
}

// historyKeys counts the journal's keys, one of which is its state.
func (w *fixture) historyKeys() (n int) {
	w.t.Helper()
	w.must(w.index.History(5).Scan(nil, []byte{0xff}, func(_, _ []byte) bool { n++; return true }))
	return n
}

func TestRecordsWithoutAnIDHaveNoHistory(t *testing.T) {
	w := newHistoryFixture(t)
	w.stage(10, 20, 5000)
	w.submit(batch.HeaderScheduleEvery, "100", batch.HeaderScheduleCount, "2")
	w.idle()
	w.elapse(100)
	w.elapse(100)
	w.deleteSources()
	if w.historyKeys() != 1 || w.archives() != 0 {
		t.Errorf("history has %d keys and %d archives", w.historyKeys(), w.archives())
	}
	w.wantSince(w.rebuiltCopy(), 200-weekMs)
}

func TestHistoryExpires(t *testing.T) {
	keepMs := int64(1000)
	w := newFixture(t, Options{HistoryMs: func() int64 { return keepMs }})
	w.submitID("a", "500")
	w.elapse(500)
	w.deleteSources()
	w.elapse(501)
	w.wantStory("a", "delivered@500")
	w.elapse(1000)
	w.must(w.s.ExpireHistory())
	w.deleteSources()
	if w.historyKeys() != 1 || w.archives() != 0 {
		t.Errorf("expired history has %d keys and %d archives", w.historyKeys(), w.archives())
	}
	// Neither a longer age nor turning history on again claims what is gone.
	keepMs = weekMs
	w.wantSince(w.s, 501)
	w.wantSince(w.rebuiltCopy(), 501)
	keepMs = 0
	w.submitID("b", "100")
	keepMs = weekMs
	w.wantSince(w.s, 2002)
	w.elapse(100)
	w.elapse(100)
	w.submitID("c", "1h")
	w.must(w.s.expireHistory(24))
	w.wantSince(w.s, 2102)
	if w.story(w.s, "c") != "accepted@2201" {
		t.Errorf("the bound of the size has left %q", w.story(w.s, "c"))
	}
}

func TestManyRunsAreCutOff(t *testing.T) {
	w := newHistoryFixture(t)
	w.submit(batch.HeaderScheduleID, "job", batch.HeaderScheduleEvery, "100")
	w.idle()
	for range 300 {
		w.elapse(100)
	}
	h, err := w.s.History("job", history.Unbounded)
	w.must(err)
	if last := h.Events[len(h.Events)-1]; !h.IsTruncated || len(h.Events) >= 300 || last.Position.Occurrence != 299 {
		t.Errorf("%d events end with %+v; truncated: %v", len(h.Events), last, h.IsTruncated)
	}
}

func TestCatchUpFindsTheRunsOfAJobThatASkipHasEnded(t *testing.T) {
	w := newHistoryFixture(t)
	w.submit(batch.HeaderScheduleID, "job", batch.HeaderScheduleEvery, "1000", batch.HeaderScheduleMaxLateness, "1s",
		batch.HeaderScheduleUntil, fmt.Sprint(int64(testNow+2500)))
	w.idle()
	w.must(w.s.Checkpoint(true))
	w.elapse(1000)
	w.elapse(9000)
	w.crash(0, rand.New(rand.NewPCG(1, 1)))
	w.wantStory("job", "accepted@0 delivered@1000 run_skipped@10000 ended@10000")
}

func TestArchivesStopForAShutdownOrAFullDisk(t *testing.T) {
	hasRoom, fillsUp := true, false
	w := newFixture(t, Options{HistoryMs: keepAWeek, HasRoom: func() bool {
		had := hasRoom
		hasRoom = hasRoom && !fillsUp
		return had
	}})
	w.submitID("a", "100")
	w.elapse(100)
	quit := make(chan struct{})
	close(quit)
	if b, to, err := w.s.Settle(w.partitionLog.End(), quit); b != nil || to != 0 || err != nil || w.archives() != 0 {
		t.Errorf("a shutdown settles up to %d, with %d archives: %v", to, w.archives(), err)
	}
	fillsUp = true
	w.deleteDeliveries()
	if w.archives() != 0 || len(w.delivered()) != 0 {
		t.Errorf("there are %d archives and %d deliveries", w.archives(), len(w.delivered()))
	}
	w.wantSince(w.rebuiltCopy(), 101)
}

func TestHistoryRecoversFromAClockThatWasAhead(t *testing.T) {
	w := newHistoryFixture(t)
	w.clock.Set((testNow + 52*weekMs).Time())
	w.asOlderVersion(func() { w.submitID("old", "1h") })
	w.deleteSources()
	w.wantSince(w.rebuiltCopy(), 52*weekMs)
	w.clock.Set(testNow.Time())
	w.wantSince(w.s, 0)
	w.elapse(100)
	w.submitID("a", "1h")
	w.deleteSources()
	w.elapse(100)
	w.wantSince(w.rebuiltCopy(), 0)
	w.wantStory("a", "accepted@100")
}
