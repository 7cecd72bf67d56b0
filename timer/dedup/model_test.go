package dedup_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

var seedFlag = flag.Uint64("seed", 0, "run this one history of TestModel; 0 runs many")

// sent is what one batch has left in a log.
type sent struct {
	ids    []string
	at     dedup.UnixMs
	latest dedup.UnixMs // see truth
	end    batch.Offset
}

// truth is when the last record of an id was appended. After a loss it is not known exactly when:
// at latest, and then the id may be remembered up to then.
type truth struct{ at, latest dedup.UnixMs }

// history is one partition without records: two logs that hold ids only, and a memory of them.
type history struct {
	*testing.T
	rng   *rand.Rand
	fs    *vfs.Crash
	index *index.Pebble
	m     *dedup.Memory
	now   dedup.UnixMs
	ttlMs int64
	steps []string

	logs       [2][]sent
	ends       dedup.Ends
	durable    dedup.Ends
	from       dedup.Ends // where to read from if the index is lost
	milestones dedup.Milestones
	known      map[string]truth
	asked      []*dedup.Question // asked some steps ago, and not judged yet
	askedIDs   [][]string

	duplicates, taken, crashes, learned, waits, stale, expired int
}

func (h *history) note(format string, args ...any) {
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

// open opens the index and learns what the logs have behind it, as a start does.
func (h *history) open() {
	var err error
	h.index, err = index.Open(h.fs, "index", nil)
	h.must(err)
	h.m, err = dedup.Open(annex{h.index.Annex(7)})
	h.must(err)
	from, ok := h.m.Remembered()
	ahead := from[0] > h.ends[0] || from[1] > h.ends[1]
	if ahead {
		h.fail("the store has ids up to %v, the logs end at %v", from, h.ends)
	}
	if !ok {
		from = h.from
	}
	h.note("open: remembered %v %v, the logs end at %v", from, ok, h.ends)
	l, err := h.m.Learn(!ok)
	h.must(err)
	for log := range h.logs {
		for i := range h.logs[log] {
			s := &h.logs[log][i]
			if s.end <= from[log] {
				continue
			}
			at := s.latest
			if log == int(dedup.PartitionLog) {
				at = h.milestones.Latest(s.end-1, h.now)
				if at < s.at {
					h.fail("offset %d was appended at %d, which was to be at %d at the latest", s.end-1, s.at, at)
				}
			}
			h.learned++
			s.latest = max(s.latest, at)
			for _, id := range s.ids {
				h.must(l.Add([]byte(id), at))
			}
		}
	}
	h.must(l.End(h.ends))
	h.durable, h.asked, h.askedIDs = h.ends, nil, nil
	h.retell()
}

// crash ends the process: the logs lose some of what was not durable, the index its last changes, or
// all of it.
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
	_ = h.index.Close() // of the dead process: its files are those of the old file system
	if h.rng.IntN(3) == 0 {
		h.note("the index is lost")
		h.must(h.fs.RemoveAll("index"))
	}
	h.open()
}

// retell finds out what is known from what is left of the logs.
func (h *history) retell() {
	h.known = map[string]truth{}
	for log := range h.logs {
		for _, s := range h.logs[log] {
			for _, id := range s.ids {
				k := h.known[id]
				h.known[id] = truth{max(s.at, k.at), max(s.latest, k.latest)}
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

// append sends a batch, as a producer's request does: it asks without a lock, and may be held up
// before it is judged.
func (h *history) append() {
	ids := h.someIDs()
	q := dedup.NewQuestion(ids)
	h.must(h.m.Ask(q))
	if h.rng.IntN(4) == 0 {
		h.asked, h.askedIDs = append(h.asked, q), append(h.askedIDs, ids)
		return
	}
	h.judge(q, ids)
}

func (h *history) judge(q *dedup.Question, ids []string) {
	v := h.m.Judge(q, batch.NoProducerID, h.now, h.ttlMs)
	for v.Stale {
		h.stale++
		h.must(h.m.Ask(q))
		v = h.m.Judge(q, batch.NoProducerID, h.now, h.ttlMs)
	}
	if v.Originals[dedup.PartitionLog] > h.durable[dedup.PartitionLog] {
		h.waits++
		h.commit()
		h.judge(q, ids)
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
		h.fail("%d duplicates, the verdict says %d", duplicates, v.Duplicates)
	}
	h.duplicates += duplicates
	h.taken += len(fresh)
	log := dedup.PartitionLog
	if duplicates > 0 || h.rng.IntN(3) == 0 {
		log = dedup.StagingLog
	}
	if h.rng.IntN(20) == 0 {
		h.note("no space for %v", ids)
		return
	}
	h.ends[log] += batch.Offset(len(ids))
	h.logs[log] = append(h.logs[log], sent{fresh, h.now, h.now, h.ends[log]})
	h.note("append %v of %v to log %d up to %d", fresh, ids, log, h.ends[log])
	for _, id := range fresh {
		h.known[id] = truth{h.now, h.now}
	}
	h.m.Note(q.New(), log, h.ends[log], h.now)
}

func (h *history) commit() {
	h.durable = h.ends
	h.note("commit up to %v", h.durable)
}

// carry takes the oldest batches from the partition log and leaves their ids in the staging log.
func (h *history) carry() {
	log := h.logs[dedup.PartitionLog]
	n := 0
	for n < len(log) && log[n].end <= h.durable[dedup.PartitionLog] && h.rng.IntN(8) > 0 {
		one := log[n]
		n++
		if one.end <= h.milestones.Expired(h.now, h.ttlMs) {
			if int64(h.now-one.at) < h.ttlMs {
				h.fail("what was appended at %d has expired", one.at)
			}
			continue
		}
		one.latest = max(one.latest, h.milestones.Latest(one.end-1, h.now))
		h.ends[dedup.StagingLog]++
		one.end = h.ends[dedup.StagingLog]
		h.logs[dedup.StagingLog] = append(h.logs[dedup.StagingLog], one)
	}
	if n > 0 {
		h.commit() // first what is left behind
		h.from[dedup.PartitionLog] = log[n-1].end
		h.logs[dedup.PartitionLog] = log[n:]
		h.note("the partition log begins at %d", log[n-1].end)
		h.retell()
	}
}

func (h *history) step() {
	switch k := h.rng.IntN(100); {
	case k < 55:
		h.append()
	case k < 60 && len(h.asked) > 0:
		q, ids := h.asked[0], h.askedIDs[0]
		h.asked, h.askedIDs = h.asked[1:], h.askedIDs[1:]
		h.judge(q, ids)
	case k < 70:
		h.commit()
	case k < 78:
		h.m.Seal(h.ends)
		h.must(h.m.Save(h.durable))
		h.note("save up to %v", h.durable)
	case k < 80:
		h.must(h.index.Flush())
		h.note("flush")
	case k < 82:
		h.milestones = h.milestones.Add(h.durable[dedup.PartitionLog], h.now, h.ttlMs)
	case k < 85 && h.m.SweepDue(h.now, h.ttlMs):
		_, err := h.m.Sweep(h.now, h.ttlMs)
		h.must(err)
		h.note("sweep")
	case k < 87:
		h.carry()
	case k < 97:
		h.now += dedup.UnixMs(h.rng.Int64N(h.ttlMs / 4))
	default:
		h.crash()
	}
}

// TestModel compares a memory with a plain map through random histories of appends, crashes, lost
// indexes and time: nothing new is ever dropped, and nothing taken twice within its time.
func TestModel(t *testing.T) {
	seeds := []uint64{*seedFlag}
	if *seedFlag == 0 {
		seeds = nil
		for range 150 {
			seeds = append(seeds, rand.Uint64())
		}
	}
	var duplicates, crashes, learned, waits, stale, expired int
	for _, seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		h := &history{
			T: t, rng: rng, fs: vfs.NewCrash(seed), now: 1_800_000_000_000,
			ttlMs: []int64{1000, 400_000, 7 * 86_400_000}[rng.IntN(3)], known: map[string]truth{},
		}
		h.note("seed %d; again: go test ./timer/dedup -run TestModel -seed %d", seed, seed)
		h.open()
		for range 300 {
			h.step()
		}
		h.must(h.index.Close())
		duplicates, crashes, learned = duplicates+h.duplicates, crashes+h.crashes, learned+h.learned
		waits, stale, expired = waits+h.waits, stale+h.stale, expired+h.expired
	}
	t.Logf("%d duplicates, %d crashes, %d batches learned, %d waits, %d asked again, %d expired",
		duplicates, crashes, learned, waits, stale, expired)
	if *seedFlag == 0 && min(duplicates, crashes, learned, waits, stale, expired) == 0 {
		t.Error("the histories have left something out")
	}
}
