package timer

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

var optionsSeed = flag.Uint64("timer.terms.seed", 0,
	"seed of the one history with schedule options to run; 0 runs many")

var optionsHistories = flag.Int("timer.terms.histories", 120, "number of histories with schedule options to run")

// modelRecord is the model's view of one staged record or operator command.
type modelRecord struct {
	value   string
	due     UnixMs // at least the append time; commands change it
	id      string
	cancel  string
	expire  UnixMs // 0 if the record does not expire
	every   UnixMs // 0 if the record does not recur
	first   UnixMs // requested due time of the first occurrence
	count   int
	jitter  UnixMs // length of the jitter window; due and first include the offset once it is drawn
	overlap batch.Overlap
	removed bool // a later record or command removed this record
	// skips is set if the record has a maximum lateness or was ever paused.
	skips       bool
	maxLateness UnixMs
	commandEffects
	*sentCommand // set if this is an operator command
}

// optionsHistory is a random history of records that have IDs, cancel other records, expire, recur
// and have jitter. Its model is based on the records it staged, in log order, and on the records a
// consumer reads.
type optionsHistory struct {
	*fixture
	rng      *rand.Rand
	log      []*modelRecord // by staging offset; nil for the schedule's own batches
	byName   map[string]*modelRecord
	aged     map[entry.Position]string
	made     map[entry.Position]UnixMs // when each delivery was made
	operator operatorState
	witness  witness
	count    struct{ crashes, rebuilds, expired, repeated, aged, cleanings, runs int }

	untrusted bool // the clock is not trusted
}

func newOptionsHistory(t *testing.T, seed uint64) *optionsHistory {
	rng := rand.New(rand.NewPCG(seed, 7))
	h := &optionsHistory{
		rng: rng, byName: map[string]*modelRecord{}, aged: map[entry.Position]string{}, made: map[entry.Position]UnixMs{},
	}
	h.fixture = newFixture(t, Options{
		WindowMax: []int{0, 20, 200}[rng.IntN(3)], ClockTrusted: func() bool { return !h.untrusted },
		Resources: resourcesFor(seed), HistoryMs: keepAWeek,
	})
	h.startWitness()
	h.fixture.onDeliver = h.checkDelivery
	h.fixture.onBatch = h.checkJobOptions
	h.idsFrom = 0
	return h
}

func (h *optionsHistory) now() UnixMs { return clock.ToMs(h.clock.Now()) }

// checkDelivery checks each delivered record when it is appended.
func (h *optionsHistory) checkDelivery(d staging.Delivered, value string) {
	now := h.now()
	a := h.byName[value]
	h.made[d.Position] = now
	switch {
	case a == nil:
		h.t.Fatalf("record %q was never staged", value)
	case h.untrusted:
		h.t.Fatalf("record %q is delivered while the clock is not trusted", value)
	case h.operator.paused:
		h.t.Fatalf("record %q is delivered during a pause", value)
	case a.removed || a.ended:
		h.t.Fatalf("record %q is delivered after it was cancelled or replaced", value)
	case d.Due > now:
		h.t.Fatalf("record %q due %d is delivered at %d", value, d.Due, now)
	case a.expire > 0 && now > a.expire:
		h.t.Fatalf("record %q expired at %d and is delivered at %d", value, a.expire, now)
	case a.every == 0 && d.Position.Occurrence > 0:
		h.t.Fatalf("record %q does not recur, this is occurrence %d", value, d.Position.Occurrence)
	case a.every == 0 && a.isMoved && d.HasDue && d.Due != a.due:
		h.t.Fatalf("record %q was moved to %d and is delivered as due at %d", value, a.due, d.Due)
	case a.every == 0 && now < a.due:
		h.t.Fatalf("record %q due %d is delivered at %d", value, a.due, now)
	case a.every > 0 && slices.Contains(a.moves[d.Position.Occurrence], d.Due):
	case a.every > 0 && (d.Due < a.first || (d.Due-a.first)%a.every != 0):
		h.t.Fatalf("pos %v: record %q is due at %d, which is not on its grid %d + n*%d", d.Position, value, d.Due,
			a.first, a.every)
	}
	h.witnessDelivery(d, a.id)
}

// checkJobOptions checks what share groups read from a delivery batch.
func (h *optionsHistory) checkJobOptions(b batch.Batch) {
	r, err := batch.NewReader(b, 1<<20)
	h.must(err)
	defer r.Close()
	wantsMark := false
	for rec, ok, err := r.Next(); ok || err != nil; rec, ok, err = r.Next() {
		h.must(err)
		got, a := batch.ReadJobOptions(rec), h.byName[string(rec.Value)]
		if a == nil || string(got.Name) != a.id || got.Deadline != a.expire || got.Overlap != a.overlap {
			h.t.Fatalf("record %+v is delivered with the job options %+v", a, got)
		}
		wantsMark = wantsMark || a.expire > 0 || a.overlap != batch.OverlapAllow
	}
	if b.HasJobOptions() != wantsMark {
		h.t.Fatalf("a batch reports job options: %v, want %v", b.HasJobOptions(), wantsMark)
	}
}

// write stages a batch.
func (h *optionsHistory) write() {
	now := h.now()
	var records []clientRecord
	var all []*modelRecord
	for range 1 + h.rng.IntN(6) {
		a := &modelRecord{value: valueOf(h.nextValue), due: now}
		h.nextValue++
		var headers []batch.Header
		add := func(key, format string, args ...any) {
			headers = append(headers, header(key, fmt.Sprintf(format, args...)))
		}
		if h.rng.IntN(4) == 0 {
			add(batch.HeaderMessageID, "%s", a.value)
		}
		if h.rng.IntN(4) == 0 { // A consumer has forwarded the record with all its headers.
			add(batch.HeaderJobName, "stale")
			add(batch.HeaderJobDeadline, "1")
			add(batch.HeaderJobOverlap, "skip")
		}
		if h.rng.IntN(6) == 0 {
			a.cancel = h.anID()
			add(batch.HeaderScheduleCancel, "%s", a.cancel)
			all = append(all, a)
			records = append(records, clientRecord{Value: a.value, Headers: headers})
			continue
		}
		wait := UnixMs(h.rng.IntN(1500))
		timed := h.rng.IntN(5) > 0
		if timed {
			if h.rng.IntN(8) == 0 {
				wait = -wait
			}
			a.due = now + wait
			add(batch.HeaderScheduleTs, "%d", a.due)
		}
		if h.rng.IntN(3) > 0 {
			a.id = h.anID()
			add(batch.HeaderScheduleID, "%s", a.id)
		}
		if h.rng.IntN(3) == 0 {
			a.jitter = UnixMs(1 + h.rng.IntN(2000))
			add(batch.HeaderScheduleJitter, "%d", a.jitter)
		}
		switch h.rng.IntN(5) {
		case 0:
			a.overlap = batch.Overlap(h.rng.IntN(3))
			add(batch.HeaderScheduleOverlap, "%s", a.overlap)
			a.every = UnixMs(100 + h.rng.IntN(900))
			add(batch.HeaderScheduleEvery, "%d", a.every)
			if !timed {
				a.due += a.every
			}
			a.count = 1 + h.rng.IntN(4)
			add(batch.HeaderScheduleCount, "%d", a.count)
		case 1:
			a.expire = max(a.due, now) + a.jitter + 1 + UnixMs(h.rng.IntN(300))
			add(batch.HeaderScheduleExpireTs, "%d", a.expire)
		}
		all = append(all, a)
		records = append(records, clientRecord{Value: a.value, Headers: headers})
	}
	h.stageRecords(records, all)
}

// stageRecords appends the records to the staging log, and all, which describes them, to the model.
func (h *optionsHistory) stageRecords(records []clientRecord, all []*modelRecord) {
	p := plan()
	p.Now, p.IsDuplicate, p.JitterSeed = h.now(), func([]byte) bool { return false }, h.rng.Uint64()
	b, info, err := staging.Stage(nil, clientBatch(h.t, allCodecs[h.rng.IntN(len(allCodecs))], records...), p)
	h.must(err)
	h.acceptDueTimes(b, all)
	base, end, err := h.staging.Append(b, h.epoch)
	h.must(err)
	h.s.Fence(end, info.IDHashes)
	h.pad(base)
	h.log = append(h.log, all...)
	h.replayModel()
}

// acceptDueTimes checks that each record of a staged batch is due within its jitter window, and
// takes the time that was drawn into the model.
func (h *optionsHistory) acceptDueTimes(b batch.Batch, all []*modelRecord) {
	w := staging.Walk(b)
	for _, a := range all {
		_, d, _, err := w.Next()
		h.must(err)
		if d.Due < a.due || d.Due >= a.due+max(a.jitter, 1) {
			h.t.Fatalf("record %q is due at %d, outside the %d ms from %d", a.value, d.Due, a.jitter, a.due)
		}
		a.first, a.due = d.Due, max(d.Due, h.now())
		a.staged, a.epoch = a.due, h.epoch
	}
}

func (h *optionsHistory) anID() string { return fmt.Sprintf("id-%d", h.rng.IntN(modelIDs)) }

// pad extends tl.log to the given offset, to account for settlements and commands.
func (h *optionsHistory) pad(to Offset) {
	for Offset(len(h.log)) < to {
		h.log = append(h.log, nil)
	}
}

// replayModel recomputes the model from the beginning of tl.log.
func (h *optionsHistory) replayModel() {
	clear(h.byName)
	held := map[string]*modelRecord{}
	for _, a := range h.log {
		if a == nil {
			continue
		}
		a.resetEffects()
		if a.sentCommand != nil {
			h.applyCommand(a.sentCommand, held)
			continue
		}
		a.removed = false
		h.byName[a.value] = a
		if id := a.id + a.cancel; id != "" {
			if before := held[id]; before != nil {
				before.removed = true
			}
			delete(held, id)
			if a.id != "" {
				held[a.id] = a
			}
		}
	}
}

func (h *optionsHistory) step() {
	defer h.collectOutcomes()
	switch p := h.rng.IntN(126); {
	case p >= 124:
		h.handOver()
	case p >= 120:
		h.clean()
	case p >= 116:
		h.untrusted = !h.untrusted && h.rng.IntN(2) == 0
	case p >= 104:
		h.cancelOrMove()
	case p >= 100:
		h.pauseOrResume()
	case p < 30:
		h.write()
	case p < 50:
		h.runOnce()
	case p < 62:
		if h.rng.IntN(3) > 0 {
			h.commit()
		} else { // Keep the deliveries in flight.
			end, err := h.staging.Flush()
			h.must(err)
			h.s.Advance(end, 0)
		}
		h.runOnce()
	case p < 80:
		h.advance(UnixMs(h.rng.IntN(250)))
	case p < 82:
		h.clock.Set(h.clock.Now().Add(-UnixMs(h.rng.IntN(2500)).Sub(0)))
	case p < 84:
		h.plain()
	case p < 88:
		h.settle()
	case p < 91:
		h.retain()
	case p < 92:
		h.must(h.s.Checkpoint(h.rng.IntN(2) == 0))
	case p < 93:
		h.commandErr = errDiskFull
	case p < 94:
		h.deliverErr = errDiskFull
	case p < 97:
		h.powerCut([]float64{0, 0.5, 1}[h.rng.IntN(3)])
	case p < 98:
		h.commit()
		h.restart()
		h.reopened()
	default:
		h.rebuild()
	}
}

// clean runs a cleaning pass, either interleaved with other actions or ended by a power cut.
func (h *optionsHistory) clean() {
	if h.rng.IntN(2) == 0 && h.cleanWithCrash(1+h.rng.IntN(100), h.rng.Float64(), h.rng) {
		h.afterCrash()
		return
	}
	r := h.cleaning(func() {
		switch h.rng.IntN(8) {
		case 0:
			h.write()
		case 1:
			h.cancelOrMove()
		case 2:
			h.advance(UnixMs(h.rng.IntN(100)))
		case 3:
			h.settle()
		default:
			h.commit()
			h.runOnce()
		}
		h.collectOutcomes()
	})
	left, pace := h.rng.IntN(60), r.Pace
	r.Pace = func(n int) error {
		left--
		if left == 0 {
			return errInterrupted
		}
		return pace(n)
	}
	res, err := h.tryClean(r)
	if errors.Is(err, errInterrupted) || errors.Is(err, errDiskFull) { // See cleanWithCrash.
		err = nil
	}
	h.must(err)
	if res.Done {
		h.count.cleanings++
	}
}

func (h *optionsHistory) settle() {
	b, _, err := h.s.Settle(h.partitionLog.FlushedEnd(), nil)
	h.must(err)
	if b != nil {
		_, _, err = h.staging.Append(b, h.epoch)
		h.must(err)
	}
}

// retain simulates retention by deleting the settled deliveries.
func (h *optionsHistory) retain() {
	h.must(h.partitionLog.Roll())
	to := h.s.SettledTo()
	if to <= h.partitionLog.Start() || to > h.partitionLog.FlushedEnd() {
		return
	}
	before := h.read()
	h.must(h.partitionLog.AdvanceStart(to))
	after := h.read()
	for p, r := range before {
		if _, ok := after[p]; !ok {
			h.aged[p] = r.value
			h.count.aged++
		}
	}
}

// consumedRun is a delivery as a consumer reads it.
type consumedRun struct {
	value string
	due   UnixMs
}

// read returns all deliveries in the partition log.
func (h *optionsHistory) read() map[entry.Position]consumedRun {
	out := map[entry.Position]consumedRun{}
	err := eachDeliveryBatch(h.partitionLog, h.partitionLog.Start(), h.partitionLog.End(), func(b batch.Batch) error {
		records := readAll(h.t, b)
		i := 0
		return staging.EachDelivered(b, func(d staging.Delivered) error {
			if _, twice := out[d.Position]; twice || h.aged[d.Position] != "" {
				h.t.Fatalf("position %s was delivered twice", d.Position)
			}
			out[d.Position] = consumedRun{records[i].Value, d.Due}
			i++
			return nil
		})
	})
	h.must(err)
	return out
}

// powerCut simulates a crash, which may lose unflushed data.
func (h *optionsHistory) powerCut(keep float64) {
	if h.count.crashes%2 == 1 {
		h.opts.Recoveries = withoutOpenWork()
	}
	h.crash(keep, h.rng)
	h.opts.Recoveries = nil
	h.afterCrash()
}

func (h *optionsHistory) afterCrash() {
	h.count.crashes++
	h.witnessCrash()
	h.pad(h.staging.End())
	h.log = h.log[:h.staging.End()]
	h.replayModel()
	h.reopened()
}

func (h *optionsHistory) rebuild() {
	h.commit()
	h.runOnce()
	h.must(h.s.Close())
	h.must(h.index.Drop(5))
	h.openSchedule()
	h.reopened()
	h.count.rebuilds++
}

// verify compares an idle schedule with the model.
func (h *optionsHistory) verify() {
	h.t.Helper()
	now := h.now()
	times := map[string]int{}
	delivered := h.read()
	for p, value := range h.aged {
		delivered[p] = consumedRun{value: value}
	}
	for p, r := range delivered {
		times[r.value]++
		if h.byName[r.value] == nil {
			h.t.Fatalf("record %q at %s is not in the staging log", r.value, p)
		}
		for n := range p.Occurrence {
			if _, ok := delivered[entry.Position{Epoch: p.Epoch, Offset: p.Offset, Occurrence: n}]; !ok {
				h.t.Fatalf("record %q has occurrence %d and no %d", r.value, p.Occurrence, n)
			}
		}
	}
	h.verifyRuns(delivered)
	pending := 0
	waits := map[Offset]*modelRecord{}
	for o, a := range h.log {
		if a == nil || a.cancel != "" || a.sentCommand != nil {
			continue
		}
		switch n := times[a.value]; {
		case a.every == 0 && n > 1, a.every > 0 && n > a.count:
			h.t.Fatalf("record %q was delivered %d times", a.value, n)
		case a.removed || a.ended:
		case a.every > 0 && n < a.count && a.maybe && !h.isPending(Offset(o)):
		case a.every > 0 && n == a.count:
			h.count.repeated++
		case a.every > 0:
			pending++
			waits[Offset(o)] = a
			if n == 0 && a.due <= now && len(a.moves) == 0 && !a.skips {
				h.t.Fatalf("record %q due %d was not delivered at %d", a.value, a.due, now)
			}
		case n == 1:
		case a.expire > 0 && a.expire < h.latestMs:
			h.count.expired++ // The record has expired or is about to.
			if a.due > now && h.isPending(Offset(o)) {
				pending++
			}
		case a.due > now:
			pending++
			waits[Offset(o)] = a
		default:
			h.t.Fatalf("record %q due %d was not delivered at %d", a.value, a.due, now)
		}
	}
	if got := h.s.Pending(); got != int64(pending) {
		for _, e := range h.dump() {
			if waits[e.Offset] == nil {
				h.t.Errorf("the index has %+v, which is not pending: %+v", e, h.log[e.Offset])
			}
			delete(waits, e.Offset)
		}
		for o, a := range waits {
			h.t.Errorf("the index lacks offset %d: %+v", o, a)
		}
		h.t.Fatalf("%d are pending, want %d", got, pending)
	}
	h.checkIndex()
}

// verifyRuns checks that a recurring record only skips runs that were already past when the
// previous run was delivered.
func (h *optionsHistory) verifyRuns(delivered map[entry.Position]consumedRun) {
	for p, r := range delivered {
		a := h.byName[r.value]
		next, ok := delivered[entry.Position{Epoch: p.Epoch, Offset: p.Offset, Occurrence: p.Occurrence + 1}]
		if !ok || a.every == 0 || len(a.moves) > 0 || a.skips || r.due == 0 || next.due == 0 {
			continue
		}
		latest := r.due + (max(r.due, h.made[p])-r.due)/a.every*a.every + a.every
		if next.due <= r.due || next.due > latest {
			h.t.Fatalf("record %q, every %d ms, was due at %d, delivered at %d and due again at %d, not by %d",
				r.value, a.every, r.due, h.made[p], next.due, latest)
		}
		h.count.runs++
	}
}

// isPending reports whether the record at offset o is in the index.
func (h *optionsHistory) isPending(o Offset) (found bool) {
	for _, e := range h.dump() {
		found = found || e.Offset == o
	}
	return found
}

func (h *optionsHistory) quiesce() {
	h.deliverErr, h.commandErr, h.untrusted = nil, nil, false
	if h.operator.wantsPause {
		h.send(staging.Command{Op: staging.OpResume})
	}
	h.advance(10_000) // longer than any backoff
	h.idle()
	h.collectOutcomes()
	h.verify()
}

func TestRandomOptionsHistories(t *testing.T) {
	testenv.Slow(t)
	chosen := []uint64{*optionsSeed}
	if *optionsSeed == 0 {
		chosen = slices.Collect(seeds.Many(*optionsHistories))
	}
	var sum struct{ crashes, rebuilds, expired, repeated, aged, delivered, cleanings, runs int }
	outcomes := map[string]int{}
	var paths reached
	for _, seed := range chosen {
		ok := t.Run("", func(t *testing.T) {
			t.Logf("seed %d (run it alone with -timer.terms.seed)", seed)
			h := newOptionsHistory(t, seed)
			for range 250 {
				h.step()
				h.latestMs = max(h.latestMs, h.now())
			}
			h.latestMs = max(h.latestMs, h.now()+10_000)
			h.quiesce()
			h.verifyHistory()
			h.clock.Set(max(h.now(), h.latestMs).Time())
			for range 8 { // Let every recurring record reach its last delivery.
				h.latestMs = max(h.latestMs, h.now()+10_000)
				h.quiesce()
			}
			if n := h.s.Pending(); n != 0 {
				t.Fatalf("%d pending at the end", n)
			}
			h.verifyHistory()
			paths.add(h.reached)
			sum.crashes += h.count.crashes
			sum.rebuilds += h.count.rebuilds
			sum.cleanings += h.count.cleanings
			sum.expired += h.count.expired
			sum.repeated += h.count.repeated
			sum.runs += h.count.runs
			sum.aged += h.count.aged
			sum.delivered += len(h.read())
			for outcome, n := range h.operator.count {
				outcomes[outcome] += n
			}
		})
		if !ok {
			return
		}
	}
	t.Logf("%+v %v", sum, outcomes)
	if *optionsSeed != 0 || testenv.Short() {
		return // The minima are those of the full count.
	}
	paths.check(t)
	for _, outcome := range requiredOutcomes {
		if outcomes[outcome] < 4 {
			t.Errorf("%q happened %d times", outcome, outcomes[outcome])
		}
	}
	if sum.crashes < 300 || sum.expired < 50 || sum.repeated < 500 || sum.runs < 500 ||
		sum.aged < 500 || sum.cleanings < 100 {
		t.Fatal("the histories covered too few events")
	}
}
