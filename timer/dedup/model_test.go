package dedup_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

var seedFlag = flag.Uint64("seed", 0, "run this one history of TestModel; 0 runs many")

// sent models one batch in a log.
type sent struct {
	ids    []string
	at     dedup.UnixMs
	latest dedup.UnixMs // see appendTime
	end    batch.Offset
}

// appendTime holds the true time of an ID's last append, and the upper bound that recovery may use
// in its place.
type appendTime struct{ at, latest dedup.UnixMs }

// history models a partition as two logs of IDs, with a real Tracker.
type history struct {
	*testing.T
	rng   *rand.Rand
	fs    *vfs.Crash
	index *index.Pebble
	m     *dedup.Tracker
	now   dedup.UnixMs
	ttlMs int64
	steps []string

	logs       [2][]sent
	ends       dedup.Ends
	durable    dedup.Ends
	from       dedup.Ends // where to read from if the index is lost
	samples    dedup.TimeSamples
	known      map[string]appendTime
	delayed    []*dedup.Query // looked up but not yet checked
	delayedIDs [][]string

	duplicates, taken, crashes, replayed, waits, stale, expired int
}

func (h *history) logf(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf("%d: ", h.now)+fmt.Sprintf(format, args...))
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.fail("%v", err)
	}
}

func (h *history) fail(format string, args ...any) {
	h.Helper()
	h.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(h.steps[max(0, len(h.steps)-60):], "\n"))
}

// open opens the index and replays the logs, as recovery does.
func (h *history) open() {
	var err error
	h.index, err = index.Open(h.fs, "index", nil)
	h.must(err)
	h.m, err = dedup.Open(auxStore{h.index.Aux(7)})
	h.must(err)
	from, ok := h.m.SavedEnds()
	ahead := from[0] > h.ends[0] || from[1] > h.ends[1]
	if ahead {
		h.fail("the store has ids up to %v, the logs end at %v", from, h.ends)
	}
	if !ok {
		from = h.from
	}
	h.logf("open: saved to %v %v, the logs end at %v", from, ok, h.ends)
	l, err := h.m.Replay(!ok)
	h.must(err)
	for log := range h.logs {
		for i := range h.logs[log] {
			s := &h.logs[log][i]
			if s.end <= from[log] {
				continue
			}
			at := s.latest
			if log == int(dedup.PartitionLog) {
				at = h.samples.Latest(s.end-1, h.now)
				if at < s.at {
					h.fail("offset %d was appended at %d, after its upper bound %d", s.end-1, s.at, at)
				}
			}
			h.replayed++
			s.latest = max(s.latest, at)
			for _, id := range s.ids {
				h.must(l.Add([]byte(id), at))
			}
		}
	}
	h.must(l.End(h.ends))
	h.durable, h.delayed, h.delayedIDs = h.ends, nil, nil
	h.replayModel()
}

// crash simulates a crash. The logs lose some non-durable batches, and the index loses its latest
// changes or all its data.
func (h *history) crash() {
	h.crashes++
	for log := range h.logs {
		kept := h.logs[log]
		for len(kept) > 0 && kept[len(kept)-1].end > h.durable[log] && h.rng.IntN(2) == 0 {
			kept = kept[:len(kept)-1]
		}
		h.logs[log], h.ends[log] = kept, h.durable[log]
		if n := len(kept); n > 0 {
			h.ends[log] = max(h.ends[log], kept[n-1].end)
		}
	}
	h.fs = h.fs.Crash(h.rng.Float64(), h.rng)
	_ = h.index.Close() // This only affects the file system from before the crash.
	if h.rng.IntN(3) == 0 {
		h.logf("the index is lost")
		h.must(h.fs.RemoveAll("index"))
	}
	h.open()
}

// replayModel recomputes h.known from the logs.
func (h *history) replayModel() {
	h.known = map[string]appendTime{}
	for log := range h.logs {
		for _, s := range h.logs[log] {
			for _, id := range s.ids {
				k := h.known[id]
				h.known[id] = appendTime{max(s.at, k.at), max(s.latest, k.latest)}
			}
		}
	}
}

func (h *history) someIDs() (ids []string) {
	for range 1 + h.rng.IntN(4) {
		ids = append(ids, fmt.Sprint("id", h.rng.IntN(60)))
	}
	return ids
}

// append simulates a produce request, which may be delayed between Lookup and Check.
func (h *history) append() {
	ids := h.someIDs()
	q := dedup.NewQuery(ids)
	h.must(h.m.Lookup(q))
	if h.rng.IntN(4) == 0 {
		h.delayed, h.delayedIDs = append(h.delayed, q), append(h.delayedIDs, ids)
		return
	}
	h.check(q, ids)
}

func (h *history) check(q *dedup.Query, ids []string) {
	v := h.m.Check(q, batch.NoProducerID, h.now, h.ttlMs)
	for v.Stale {
		h.stale++
		h.must(h.m.Lookup(q))
		v = h.m.Check(q, batch.NoProducerID, h.now, h.ttlMs)
	}
	if v.Originals[dedup.PartitionLog] > h.durable[dedup.PartitionLog] {
		h.waits++
		h.commit()
		h.check(q, ids)
		return
	}
	seen := map[string]bool{}
	var fresh []string
	duplicates := 0
	for _, id := range ids {
		k, known := h.known[id]
		must := seen[id] || known && int64(h.now-k.at) < h.ttlMs
		may := must || known && int64(h.now-k.latest) < h.ttlMs
		got := q.IsDuplicate([]byte(id))
		if got && !may || !got && must {
			h.fail("%s is a duplicate: %v; known: %v, since %d to %d, ttl %d", id, got, known, k.at, k.latest, h.ttlMs)
		}
		if known && !must {
			h.expired++
		}
		seen[id] = true
		if got {
			duplicates++
		} else {
			fresh = append(fresh, id)
		}
	}
	if duplicates != v.Duplicates {
		h.fail("%d duplicates, but Check reports %d", duplicates, v.Duplicates)
	}
	h.duplicates += duplicates
	h.taken += len(fresh)
	log := dedup.PartitionLog
	if duplicates > 0 || h.rng.IntN(3) == 0 {
		log = dedup.StagingLog
	}
	if h.rng.IntN(20) == 0 {
		h.logf("no space for %v", ids)
		return
	}
	h.ends[log] += batch.Offset(len(ids))
	h.logs[log] = append(h.logs[log], sent{fresh, h.now, h.now, h.ends[log]})
	h.logf("append %v of %v to log %d up to %d", fresh, ids, log, h.ends[log])
	for _, id := range fresh {
		h.known[id] = appendTime{h.now, h.now}
	}
	h.m.Add(q.New(), log, h.ends[log], h.now)
}

func (h *history) commit() {
	h.durable = h.ends
	h.logf("commit up to %v", h.durable)
}

// retain deletes the oldest batches of the partition log and preserves their IDs in the staging
// log.
func (h *history) retain() {
	log := h.logs[dedup.PartitionLog]
	n := 0
	for n < len(log) && log[n].end <= h.durable[dedup.PartitionLog] && h.rng.IntN(8) > 0 {
		one := log[n]
		n++
		if one.end <= h.samples.Expired(h.now, h.ttlMs) {
			if int64(h.now-one.at) < h.ttlMs {
				h.fail("the batch appended at %d expired early", one.at)
			}
			continue
		}
		one.latest = max(one.latest, h.samples.Latest(one.end-1, h.now))
		h.ends[dedup.StagingLog]++
		one.end = h.ends[dedup.StagingLog]
		h.logs[dedup.StagingLog] = append(h.logs[dedup.StagingLog], one)
	}
	if n > 0 {
		h.commit() // The preserved IDs must be durable first.
		h.from[dedup.PartitionLog] = log[n-1].end
		h.logs[dedup.PartitionLog] = log[n:]
		h.logf("the partition log begins at %d", log[n-1].end)
		h.replayModel()
	}
}

func (h *history) step() {
	switch k := h.rng.IntN(100); {
	case k < 55:
		h.append()
	case k < 60 && len(h.delayed) > 0:
		q, ids := h.delayed[0], h.delayedIDs[0]
		h.delayed, h.delayedIDs = h.delayed[1:], h.delayedIDs[1:]
		h.check(q, ids)
	case k < 70:
		h.commit()
	case k < 78:
		h.m.Seal(h.ends)
		h.must(h.m.Save(h.durable))
		h.logf("save up to %v", h.durable)
	case k < 80:
		h.must(h.index.Flush())
		h.logf("flush")
	case k < 82:
		h.samples = h.samples.Add(h.durable[dedup.PartitionLog], h.now, h.ttlMs)
	case k < 85 && h.m.SweepDue(h.now, h.ttlMs):
		_, err := h.m.Sweep(h.now, h.ttlMs)
		h.must(err)
		h.logf("sweep")
	case k < 87:
		h.retain()
	case k < 97:
		h.now += dedup.UnixMs(h.rng.Int64N(h.ttlMs / 4))
	default:
		h.crash()
	}
}

// TestModel compares a Tracker with a map over random appends, crashes, index losses and clock
// advances. No new ID may be dropped, and no ID may be accepted twice within its TTL.
func TestModel(t *testing.T) {
	chosen := []uint64{*seedFlag}
	if *seedFlag == 0 {
		chosen = slices.Collect(seeds.Many(150))
	}
	var duplicates, crashes, replayed, waits, stale, expired int
	for _, seed := range chosen {
		rng := rand.New(rand.NewPCG(seed, 1))
		h := &history{
			T: t, rng: rng, fs: vfs.NewCrash(seed), now: 1_800_000_000_000,
			ttlMs: []int64{1000, 400_000, 7 * 86_400_000}[rng.IntN(3)], known: map[string]appendTime{},
		}
		h.logf("seed %d; again: go test ./timer/dedup -run TestModel -seed %d", seed, seed)
		h.open()
		for range 300 {
			h.step()
		}
		h.must(h.index.Close())
		duplicates, crashes, replayed = duplicates+h.duplicates, crashes+h.crashes, replayed+h.replayed
		waits, stale, expired = waits+h.waits, stale+h.stale, expired+h.expired
	}
	t.Logf("%d duplicates, %d crashes, %d batches replayed, %d waits, %d stale lookups, %d expired",
		duplicates, crashes, replayed, waits, stale, expired)
	if *seedFlag == 0 && min(duplicates, crashes, replayed, waits, stale, expired) == 0 {
		t.Error("the histories did not cover every kind of event")
	}
}
