package timer

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file adds paused records and a maximum lateness to optionsHistory. The model's own checks
// then show that skips keep a record on its grid, and use up none of its count.

// writeSkipping stages a recurring record that lives long enough to be paused, and may be too late.
func (h *optionsHistory) writeSkipping() {
	a := &modelRecord{
		value: valueOf(h.nextValue), due: h.now() + UnixMs(h.rng.IntN(4000)-3000), id: h.anID(),
		every: UnixMs(100 + h.rng.IntN(900)), count: 3 + h.rng.IntN(4),
	}
	h.nextValue++
	headers := []batch.Header{
		tsHeader(a.due), header(batch.HeaderScheduleID, a.id), header(batch.HeaderScheduleEvery, fmt.Sprint(a.every)),
		header(batch.HeaderScheduleCount, fmt.Sprint(a.count)),
	}
	a.skips = h.rng.IntN(2) == 0
	if a.skips {
		a.maxLateness = UnixMs(1000 + h.rng.IntN(200))
		headers = append(headers, header(batch.HeaderScheduleMaxLateness, fmt.Sprint(a.maxLateness)))
	}
	h.stageRecords([]clientRecord{{Value: a.value, Headers: headers}}, []*modelRecord{a})
}

// pauseOrResumeRecord prefers the records that are due first, which may be in flight or deferred.
func (h *optionsHistory) pauseOrResumeRecord() {
	for _, e := range h.dump() {
		a := h.target(e.Key)
		if a == nil || a.every == 0 || h.rng.IntN(3) == 0 {
			continue
		}
		c := staging.Command{Op: staging.OpPauseRecord, Key: e.Key, ID: []byte(a.id)}
		if e.Flags.Has(entry.Paused) != (h.rng.IntN(8) == 0) {
			c.Op = staging.OpResumeRecord
		}
		a.skips = true
		h.send(c)
		return
	}
}

// pauseOf tells from the outcomes of the commands in the log whether a record is paused. A crash can
// leave that unknown. isFenced means that a command for the run at p is yet to be applied.
func (h *optionsHistory) pauseOf(p entry.Position) (isPaused, isKnown, isFenced bool) {
	h.collectOutcomes()
	isKnown = true
	for _, a := range h.log {
		if a == nil || a.sentCommand == nil || a.Key.First() != p.First() ||
			a.Op != staging.OpPauseRecord && a.Op != staging.OpResumeRecord {
			continue
		}
		switch pauses := a.Op == staging.OpPauseRecord; {
		case !a.applied:
			isFenced = isFenced || a.Key.Position == p
		case a.outcome == OutcomeDone:
			isPaused, isKnown = pauses, true
		case a.outcome == 0 && pauses != isPaused:
			isKnown = false
		}
	}
	return isPaused, isKnown, isFenced
}

func (h *optionsHistory) checkRun(d staging.Delivered, value string) {
	h.checkDelivery(d, value)
	if isPaused, isKnown, isFenced := h.pauseOf(d.Position); isPaused && isKnown || isFenced {
		h.t.Fatalf("record %q is delivered as %s after it was paused", value, d.Position)
	}
	if limit := h.byName[value].maxLateness; limit > 0 && h.now()-d.Due > limit {
		h.t.Fatalf("record %q is delivered %d ms late, and its limit is %d", value, h.now()-d.Due, limit)
	}
}

// checkPauses compares the index with the model, and returns the paused entries.
func (h *optionsHistory) checkPauses() (paused []entry.Entry) {
	for _, e := range h.dump() {
		isPaused, isKnown, _ := h.pauseOf(e.Position)
		if isKnown && isPaused != e.Flags.Has(entry.Paused) {
			h.t.Fatalf("the index has %s, and the model says that paused is %v", formatEntry(e), isPaused)
		}
		if e.Flags.Has(entry.Paused) {
			paused = append(paused, e)
		}
	}
	return paused
}

func runPauseHistory(t *testing.T, seed uint64) (pausedAtEnd int) {
	h := newOptionsHistory(t, seed)
	h.onDeliver = h.checkRun
	for range 250 {
		switch p := h.rng.IntN(100); {
		case p < 6:
			h.writeSkipping()
		case p < 20:
			h.pauseOrResumeRecord()
		case p < 22:
			h.advance(UnixMs(h.rng.IntN(2500)))
		default:
			h.step()
		}
		h.latestMs = max(h.latestMs, h.now())
		if h.rng.IntN(10) == 0 && !h.s.IsRecovering() {
			h.checkPauses()
		}
	}
	for round := range 12 { // Let every recurring record reach its last delivery.
		h.latestMs = max(h.latestMs, h.now()+10_000)
		h.quiesce()
		h.clock.Set(max(h.now(), h.latestMs).Time())
		h.idle()
		for _, e := range h.checkPauses() {
			if round > 0 {
				h.send(staging.Command{Op: staging.OpResumeRecord, Key: e.Key, ID: []byte(h.target(e.Key).id)})
				pausedAtEnd++
			}
		}
	}
	if n := h.s.Pending(); n != 0 {
		t.Fatalf("%d pending at the end", n)
	}
	h.verifyHistory()
	return pausedAtEnd
}

func TestRandomPauseHistories(t *testing.T) {
	pausedAtEnd := 0
	for seed := range seeds.Many(40) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { pausedAtEnd += runPauseHistory(t, seed) }) {
			return
		}
	}
	t.Logf("%d records were paused at the end", pausedAtEnd)
	if !testenv.Short() && pausedAtEnd < 10 {
		t.Error("the histories covered too few pauses")
	}
}

// A follower keeps a copy of a record that waits for its next due time, and leads with that copy.
func TestFollowerKeepsAPauseBetweenTwoRuns(t *testing.T) {
	w := newFixture(t, Options{})
	b, _, err := staging.Stage(nil, clientBatch(t, allCodecs[0],
		clientRecord{Value: "v", Headers: []batch.Header{header(batch.HeaderScheduleEvery, "1000")}}), plan())
	w.must(err)
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
	w.advance(1000)
	w.commandErr = errDiskFull
	w.idle()
	w.must(w.s.Follow(w.staging.End(), w.partitionLog.End()))
	pause := staging.Command{Op: staging.OpPauseRecord, Key: w.dump()[0].Key}
	_, _, err = w.staging.Append(staging.BuildCommands(testNow, []staging.Command{pause}), w.epoch)
	w.must(err)
	w.idle()
	w.s.Lead(w.s.LastDeliveryMs())
	for range 3 {
		w.advance(1000)
		w.idle()
	}
	if n := len(w.delivered()); n != 1 || w.dump()[0].Due != testNow+5000 {
		t.Errorf("%d runs, and then %s; want one run, and the fifth as the next", n, formatEntry(w.dump()[0]))
	}
	w.checkIndex()
}

// Each command takes longer than a period to become durable.
func TestSlowSkipCatchesUp(t *testing.T) {
	w := newFixture(t, Options{})
	w.submit(batch.HeaderScheduleEvery, "1000", batch.HeaderScheduleMaxLateness, "10m")
	w.idle()
	var runs []UnixMs
	w.onDeliver = func(d staging.Delivered, _ string) { runs = append(runs, d.Due-testNow) }
	w.advance(660_500)
	for range 2 {
		w.commit()
		for range 10 {
			w.runOnce()
		}
		w.advance(1500)
	}
	if len(runs) != 1 || runs[0] != 660_000 {
		t.Errorf("the runs are %v, want the newest one that was due", runs)
	}
}

func TestPauseKeepsAFirstDueTimeInThePast(t *testing.T) {
	w := newHistoryFixture(t)
	w.submit(batch.HeaderScheduleID, "job", batch.HeaderScheduleEvery, "1000", batch.HeaderScheduleTs,
		fmt.Sprint(int64(testNow-300)))
	first := entry.Key{Due: testNow, Epoch: w.epoch}
	for _, op := range []staging.Op{staging.OpPauseRecord, staging.OpResumeRecord} {
		w.operate(staging.Command{Op: op, Key: first, ID: []byte("job")})
	}
	var due UnixMs
	w.onDeliver = func(d staging.Delivered, _ string) { due = d.Due }
	w.idle()
	w.wantStory("job", "accepted@0 paused@0 resumed@0 delivered@0")
	if due != testNow-300 {
		t.Errorf("the run was scheduled for %d, want -300", due-testNow)
	}
}
