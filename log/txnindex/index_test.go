package txnindex

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var historySeed = flag.Uint64("history.seed", 0, "run only the history of this seed")

// history models the index's owner and its log. It tracks all aborted transactions, and derives the
// expected results from them.
type history struct {
	t    *testing.T
	name string
	rng  *rand.Rand
	fs   *vfs.Crash
	x    *Index

	next  batch.Offset
	open  []Txn // open transactions, by first offset
	all   []Txn // aborted, by marker
	below batch.Offset
	saved batch.Offset // End at the last snapshot

	corrupted bool
	compacted map[batch.Offset]bool // by marker: compaction has removed its records
}

// TestHistories randomly ends transactions, saves, trims, cuts the power and corrupts the file.
func TestHistories(t *testing.T) {
	first, last := uint64(1), uint64(seeds.Count(120))
	if *historySeed != 0 {
		first, last = *historySeed, *historySeed
	}
	for seed := first; seed <= last; seed++ {
		h := &history{
			t: t, name: fmt.Sprintf("-history.seed=%d", seed), rng: rand.New(rand.NewPCG(seed, 3)),
			fs: vfs.NewCrash(seed), compacted: map[batch.Offset]bool{},
		}
		h.reopen()
		for range 60 {
			h.step()
			h.check()
		}
	}
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %v", h.name, err)
	}
}

func (h *history) step() {
	switch h.rng.IntN(10) {
	case 0, 1, 2, 3:
		for range h.rng.IntN(600) {
			h.transact()
		}
	case 4, 5, 6:
		h.snapshot()
	case 7:
		h.below += batch.Offset(h.rng.IntN(int(h.next-h.below) + 1))
		if err := h.x.Trim(h.below); !h.corrupted || !errors.Is(err, ErrCorrupt) {
			h.must(err)
		}
	case 8:
		h.fs = h.fs.Crash(h.rng.Float64(), h.rng)
		h.reopen()
	case 9:
		h.corruptFile()
	}
}

// transact begins a transaction, or ends one.
func (h *history) transact() {
	if len(h.open) == 0 || h.rng.IntN(2) == 0 {
		h.open = append(h.open, Txn{Producer: batch.ProducerID(h.next), First: h.next})
		h.next += batch.Offset(1 + h.rng.IntN(3))
		return
	}
	i := h.rng.IntN(len(h.open))
	done := h.open[i]
	h.open = slices.Delete(h.open, i, i+1)
	done.Marker, done.LastStable = h.next, h.next+1
	if len(h.open) > 0 {
		done.LastStable = h.open[0].First
	}
	h.next++
	if h.rng.IntN(4) > 0 { // else it was committed
		h.all = append(h.all, done)
		h.x.Add(done)
	}
}

func (h *history) snapshot() {
	end := h.x.End()
	if h.rng.IntN(3) == 0 {
		h.transact() // while the snapshot is made
	}
	h.must(h.x.Save())
	if h.rng.IntN(4) > 0 { // otherwise the snapshot is never written
		h.saved = end
	}
}

// reopen simulates a restart, which adds the transactions after the snapshot again.
func (h *history) reopen() {
	x, err := Open(h.fs, "/", h.saved)
	if errors.Is(err, ErrCorrupt) && len(h.all) > 0 {
		err = x.Rebuild(h.scan)
	}
	h.must(err)
	h.x = x
	for _, t := range h.all[searchTxns(h.all, h.saved):] {
		h.x.Add(t)
	}
}

// scan simulates reading the log from its start offset.
func (h *history) scan(below batch.Offset, add func(Txn) error) error {
	for _, t := range h.all {
		if t.Marker < h.below || t.Marker >= below {
			continue
		}
		h.compacted[t.Marker] = h.compacted[t.Marker] || h.rng.IntN(4) == 0
		if h.compacted[t.Marker] {
			continue
		}
		if err := add(t); err != nil {
			return err
		}
	}
	return nil
}

// corruptFile flips a bit in the file or removes it, and then reopens or rebuilds the index.
// Collect may fail only with ErrCorrupt.
func (h *history) corruptFile() {
	h.corrupted = true
	f, err := h.fs.OpenLog("/" + Name)
	h.must(err)
	size, err := f.Size()
	h.must(err)
	if size == 0 || h.rng.IntN(3) == 0 {
		h.must(errors.Join(f.Close(), h.fs.Remove("/"+Name)))
	} else {
		at := h.rng.Int64N(size)
		b := []byte{0}
		_, err := f.ReadAt(b, at)
		h.must(err)
		b[0] ^= 0x40
		_, err = f.WriteAt(b, at)
		h.must(errors.Join(err, f.Close()))
	}
	if h.rng.IntN(2) == 0 {
		h.reopen()
		return
	}
	if _, err := h.x.Collect(nil, 0, h.next); err != nil && !errors.Is(err, ErrCorrupt) {
		h.t.Fatalf("%s: %v", h.name, err)
	}
	h.must(h.x.Rebuild(h.scan))
}

// check queries random ranges at or after the log start offset.
func (h *history) check() {
	h.t.Helper()
	for range 8 {
		from := h.below + batch.Offset(h.rng.IntN(int(h.next-h.below)+1))
		to := min(h.next, from+batch.Offset(h.rng.IntN(50)))
		if h.rng.IntN(8) == 0 {
			from, to = h.below, h.next
		}
		got, err := h.x.Collect(nil, from, to)
		if errors.Is(err, ErrCorrupt) && h.corrupted {
			h.must(h.x.Rebuild(h.scan))
			got, err = h.x.Collect(nil, from, to)
		}
		var want []Txn
		for _, t := range h.all {
			if t.Marker >= from && t.First < to && !h.compacted[t.Marker] {
				want = append(want, t)
			}
		}
		got = slices.DeleteFunc(got, func(t Txn) bool { return h.compacted[t.Marker] })
		if err != nil || !slices.Equal(got, want) {
			h.t.Fatalf("%s: %d to %d: %d transactions, %v, want %d", h.name, from, to, len(got), err,
				len(want))
		}
	}
}

// TestMemoryIsBounded checks that saved entries leave memory, and that a lookup reads little of the
// file.
func TestMemoryIsBounded(t *testing.T) {
	fsys := vfs.NewCrash(1)
	x, err := Open(fsys, "/", 0)
	if err != nil {
		t.Fatal(err)
	}
	for i := range batch.Offset(200_000) {
		x.Add(Txn{Producer: 1, First: 2 * i, Marker: 2*i + 1, LastStable: 2*i + 2})
		if i%50_000 == 0 {
			if err := x.Save(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := x.Save(); err != nil {
		t.Fatal(err)
	}
	if n := len(x.mu.tail); n > 0 {
		t.Errorf("%d are in memory", n)
	}
	before := fsys.Stats().BytesRead
	got, err := x.Collect(nil, 100_001, 100_003)
	if err != nil || len(got) != 2 || got[0].First != 100_000 || got[1].First != 100_002 {
		t.Fatalf("%v, %v", got, err)
	}
	if read := fsys.Stats().BytesRead - before; read > 64<<10 {
		t.Errorf("%d bytes were read for two entries", read)
	}
	if err := x.Trim(399_999); err != nil {
		t.Fatal(err)
	}
	if info, err := fsys.Stat("/" + Name); err != nil || info.Size() != 2*entryBytes {
		t.Errorf("after a removal of all but the last: %v, %v", info, err)
	}
}
