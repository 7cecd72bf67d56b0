package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/progress"
)

var everyoneIsDead = LockOptions{Owner: Owner{"here", 1}, IsDead: func(Owner) bool { return true }}

// mutate changes the server at random.
func (w *world) mutate(r *rand.Rand) {
	topics := w.image.Topics()
	topic := topics[r.IntN(len(topics))]
	l := w.logAt(logKey{partitionKey{topic.ID, r.Int32N(int32(len(topic.Partitions)))}, progress.LogKind(r.IntN(2))})
	switch n := r.IntN(100); {
	case n < 60 || len(l.live) == 0:
		for range 1 + r.IntN(6) {
			l.append(r.IntN(40), 1+r.IntN(3), []int{0, 5, 40, 150, 150, 600}[r.IntN(6)])
		}
	case n < 70: // A record disappears together with its tombstone.
		l.append(l.live[r.IntN(len(l.live))].key, 1, 0)
		l.fill(1)
		l.compact(len(l.live))
	case n < 80:
		l.compact(1 + r.IntN(len(l.live)))
	case n < 87:
		l.deleteBelow(batch.Offset(r.Int64N(int64(l.end()) + 1)))
	case n < 93:
		l.failOver(len(l.history))
	case n < 99: // Another history replaces the end, often with the same offsets.
		lost := l.history[r.IntN(len(l.history)):]
		l.failOver(len(l.history) - len(lost))
		for _, b := range lost[:len(lost)-r.IntN(2)] {
			l.append(r.IntN(8), b.Count(), 30)
		}
	default:
		w.createTopic([]string{"orders", "mails"}[r.IntN(2)], 1+r.IntN(2))
	}
}

// TestModel runs backups and prunes with failures, while the server changes and loses cuts.
func TestModel(t *testing.T) {
	for seed := range seeds.Many(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, r := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			if seed%8 == 1 {
				w.keys = parseKeys(t, formatKey)
			}
			for range 30 {
				for range r.IntN(8) {
					w.mutate(r)
				}
				w.clock.Set(w.clock.Now().Add(time.Duration(r.IntN(20)-5) * time.Second))
				if len(w.ids()) > 2+r.IntN(3) {
					w.modelPrune(r)
				} else {
					w.modelCreate(r)
				}
				w.checkAll()
			}
		})
	}
}

func (w *world) modelCreate(r *rand.Rand) {
	before, failed := w.ids(), func() bool { return false }
	o := w.options()
	o.Lock, o.Full, o.AcceptRollback = everyoneIsDead, r.IntN(15) == 0, true
	o.Compress = r.IntN(4) > 0
	o.ChunkBytes = []int{testChunkBytes, testChunkBytes, 16 << 10}[r.IntN(3)]
	if r.IntN(3) == 0 {
		failed = w.failAt(1+r.IntN(40), r.IntN(2) == 0, r.IntN(2) == 0)
	}
	fail, troubles := w.onCall, r.IntN(6)
	w.onCall = func(op string) error {
		w.clock.Advance(time.Duration(r.IntN(3)) * time.Second)
		if op == "read" && troubles > 0 && r.IntN(4) == 0 {
			troubles--
			w.mutate(r)
			if err := []error{nil, cut.ErrGone, cut.ErrUnavailable}[r.IntN(3)]; err != nil {
				return err
			}
		}
		if fail != nil {
			return fail(op)
		}
		return nil
	}
	result, err := w.try(o)
	w.heal()
	after := w.ids()
	if err != nil && !failed() || len(after) < len(before) || !slices.Equal(after[:len(before)], before) {
		w.t.Fatalf("create: %v; backups %v became %v", err, before, after)
	}
	if err == nil {
		newest := w.load("")
		equal(w.t, "newest backup", newest.Summary, result.Summary)
		equal(w.t, "its cut", string(newest.Partitions[0].Producers), fmt.Sprint(len(w.cuts)-1))
	}
}

func (w *world) modelPrune(r *rand.Rand) {
	before, keep, failed := w.ids(), 1+r.IntN(3), func() bool { return false }
	if r.IntN(2) == 0 {
		failed = w.failAt(1+r.IntN(25), r.IntN(2) == 0, r.IntN(2) == 0)
	}
	_, err := Prune(w.t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: keep, Lock: everyoneIsDead})
	w.heal()
	after := w.ids()
	if err != nil && !failed() || err == nil && len(after) != keep || len(after) < keep ||
		!slices.Equal(after[len(after)-keep:], before[len(before)-keep:]) {
		w.t.Fatalf("prune to %d: %v; backups %v became %v", keep, err, before, after)
	}
}

// atEveryOperation lets a command fail at each of its operations in turn. All backups must then be
// intact, and the next create and prune must work and leave nothing else behind.
func atEveryOperation(t *testing.T, command func(*world) error) {
	w := newWorld(t)
	for range 3 {
		w.orders(0).deleteBelow(w.orders(0).end())
		w.orders(0).fill(6)
		w.orders(1).fill(1)
		w.create()
	}
	w.orders(0).fill(9)
	objects, newest := w.store.objects, w.load("").ID
	for _, mode := range []struct{ afterEffect, isCrash bool }{{false, false}, {true, false}, {false, true}} {
		for n := 1; ; n++ {
			w.store.objects = maps.Clone(objects)
			wasReached := w.failAt(n, mode.afterEffect, mode.isCrash)
			err := command(w)
			w.heal()
			if !wasReached() {
				w.must(err)
				break
			}
			w.checkAll()
			w.load(newest)
			o := w.options()
			o.Lock = everyoneIsDead
			m := w.load(w.createWith(o).ID)
			_, err = Prune(t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: 1, Lock: everyoneIsDead})
			w.must(err)
			want := []string{manifestKey(m.ID), receiptKey(m.ID), markerKey}
			for _, c := range chunksOf(m.Partitions) {
				want = append(want, c.Key())
			}
			if got := w.store.keys(""); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				t.Fatalf("%+v at operation %d: the store has %v, want %v", mode, n, got, want)
			}
		}
	}
}

func TestCreateFailsAtEveryOperation(t *testing.T) {
	testenv.Slow(t)
	atEveryOperation(t, func(w *world) error {
		o := w.options()
		o.Rate = 200 // It is slow enough to save progress and to renew.
		_, err := w.try(o)
		return err
	})
}

func TestPruneFailsAtEveryOperation(t *testing.T) {
	atEveryOperation(t, func(w *world) error {
		_, err := Prune(w.t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: 1, Lock: everyoneIsDead})
		return err
	})
}

// TestParallelCopies uses real goroutines, which finish their chunks in any order.
func TestParallelCopies(t *testing.T) {
	w, r := newWorld(t), rand.New(rand.NewPCG(seeds.New(t), 0))
	w.createTopic("mails", 3)
	for range 15 {
		for range 40 {
			w.mutate(r)
		}
		reads, lostAt := 0, 1+r.IntN(40)
		w.onCall = func(op string) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			reads++
			if op == "read" && reads == lostAt {
				clear(w.leases)
			}
			return nil
		}
		o, last := w.options(), Progress{}
		o.Workers, o.AcceptRollback, o.Compress = 4, true, true
		o.OnProgress = func(p Progress) {
			if p.Done < last.Done || p.Done > p.Total {
				t.Errorf("progress %+v after %+v", p, last)
			}
			last = p
		}
		result := w.createWith(o)
		equal(t, "last progress", last, Progress{result.ReadBytes, result.ReadBytes})
		equal(t, "unreleased cuts", len(w.leases), 0)
	}
	w.checkAll()
}
