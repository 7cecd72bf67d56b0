package jobindex

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/index"
)

var errRead = errors.New("the read has failed")

// world is a log whose records have their keys as values, and the index of it.
type world struct {
	Indexes
	t          *testing.T
	store      index.Aux
	batches    []batch.Batch
	keys       map[batch.Offset]string
	start, end batch.Offset
	epochEnds  []batch.Offset // of the earlier epochs
	reads      int
	failsAt    int // the number of the read that fails
}

func newWorld(t *testing.T, start batch.Offset) *world {
	t.Helper()
	ix, err := index.Open(vfs.NewCrash(1), "index", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ix.Close() })
	return &world{t: t, store: ix.Jobs(1), keys: map[batch.Offset]string{}, start: start, end: start}
}

func (w *world) LeaderEpoch() batch.LeaderEpoch            { return batch.LeaderEpoch(len(w.epochEnds)) }
func (w *world) EpochEnd(e batch.LeaderEpoch) batch.Offset { return slices.Min(w.epochEnds[e:]) }
func (w *world) Check() error                              { return nil }
func (w *world) Bounds() (start, end batch.Offset)         { return w.start, w.end }

func (w *world) Await(_ context.Context, dst []byte, from batch.Offset, _ int) ([]byte, error) {
	w.reads++
	if w.reads == w.failsAt {
		return dst, errRead
	}
	if i := slices.IndexFunc(w.batches, func(b batch.Batch) bool { return b.LastOffset() >= from }); i >= 0 {
		dst = append(dst, w.batches[i]...)
	}
	return dst, nil
}

func (w *world) append(count int, key func() string) {
	b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: w.end}.NoProducer())
	var failed error
	for range count {
		w.keys[w.end] = key()
		failed, w.end = errors.Join(failed, b.Append(batch.RecordFields{Value: []byte(w.keys[w.end])})), w.end+1
	}
	built, err := b.Build(nil)
	if err = errors.Join(failed, err); err != nil {
		w.t.Fatal(err)
	}
	w.batches = append(w.batches, built)
}

func (w *world) index() *Index {
	return &Index{Jobs, w.store, w, func(_ context.Context, b batch.Batch, add func(batch.Offset, Key)) error {
		for at := b.BaseOffset(); at <= b.LastOffset(); at++ {
			add(at, KeyOf([]byte(w.keys[at])))
		}
		return nil
	}}
}

// find checks that a lookup misses nothing, and returns the number of its other candidates.
func (w *world) find(from batch.Offset, texts ...string) (others int, _ error) {
	w.t.Helper()
	var keys []Key
	for _, text := range texts {
		keys = append(keys, KeyOf([]byte(text)))
	}
	found, err := w.Find(w.t.Context(), w.index(), keys, from)
	others, from = len(found), max(from, w.start)
	if len(found) > 0 && (err != nil || found[0] < from || found[len(found)-1] >= w.end) {
		w.t.Fatalf("a lookup from %d to %d has found %v, %v", from, w.end, found, err)
	}
	for at, key := range w.keys {
		if err != nil || at < from || at >= w.end || !slices.Contains(texts, key) {
			continue
		}
		others--
		if !slices.Contains(found, at) {
			w.t.Fatalf("a lookup of %v from %d misses offset %d: %v", texts, from, at, found)
		}
	}
	return others, err
}

func TestALookupMissesNoRecord(t *testing.T) {
	for seed := range seeds.Many(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		w, hasLost := newWorld(t, generationOffsets-300), false
		key := func() string { return fmt.Sprint(r.IntN(40)) }
		for range 400 {
			switch action := r.IntN(100); {
			case action < 45:
				w.append(1+r.IntN(9), key)
			case action < 47: // Compaction leaves a gap, which may have whole generations.
				w.end += batch.Offset(r.IntN(2 * generationOffsets))
			case action < 49:
				w.start += batch.Offset(r.Int64N(int64(w.end-w.start)/2 + 1))
			case action < 52: // The next leader may lack the last batches.
				if keep := len(w.batches) - r.IntN(3); keep >= 0 && keep < len(w.batches) &&
					w.batches[keep].BaseOffset() >= w.start {
					for at := w.batches[keep].BaseOffset(); at <= w.batches[len(w.batches)-1].LastOffset(); at++ {
						delete(w.keys, at)
					}
					w.batches, w.end, hasLost = w.batches[:keep], w.batches[keep].BaseOffset(), true
				}
				w.epochEnds = append(w.epochEnds, w.end)
			case action < 55:
				w.failsAt = w.reads + 1 + r.IntN(4)
			default:
				from := w.end - batch.Offset(r.IntN(4))
				if action > 97 {
					from = 0
				}
				if others, err := w.find(from, key(), key()); others > 0 && !hasLost || err != nil && !errors.Is(err, errRead) {
					t.Fatalf("seed %d: a lookup has %d other candidates, and the error %v", seed, others, err)
				}
			}
		}
	}
}

func TestTheLogIsReadOnce(t *testing.T) {
	const batches = 20
	w := newWorld(t, 0)
	for range batches {
		w.append(runOffsetsMin/4, func() string { return fmt.Sprint(w.end) })
	}
	w.failsAt = 5
	if _, err := w.find(0, "7"); !errors.Is(err, errRead) {
		t.Fatalf("a lookup that was cut short returns %v", err)
	}
	if goesOn, err := w.Advance(t.Context(), w.index(), 0); !goesOn || err != nil {
		t.Fatalf("reading ahead returns %v, %v", goesOn, err)
	}
	w.epochEnds = append(w.epochEnds, w.end)
	w.append(1, func() string { return "7" })
	if goesOn, err := w.Advance(t.Context(), w.index(), 0); goesOn || err != nil {
		t.Fatalf("reading ahead for one record returns %v, %v", goesOn, err)
	}
	for range 2 {
		if others, err := w.find(0, "7", "20000"); others != 0 || err != nil || w.reads != batches+2 {
			t.Errorf("after %d reads, there are %d other candidates, and the error %v", w.reads, others, err)
		}
	}
}

func TestTheEntriesOfDeletedRecordsGo(t *testing.T) {
	w := newWorld(t, 0)
	for generation := range batch.Offset(3) {
		w.start, w.end = generation*generationOffsets, generation*generationOffsets
		w.append(5, func() string { return "a" })
		_, err := w.find(0, "a")
		keys := 0
		err = errors.Join(err, w.store.Scan(nil, func(_, _ []byte) bool { keys++; return true }))
		if err != nil || keys != 2 {
			t.Errorf("the store has %d keys, want the state and one bucket; %v", keys, err)
		}
	}
}
