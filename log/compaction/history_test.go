package compaction

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

var historySeed = flag.Uint64("history.seed", 0, "run this one history of TestHistories")

// modelTxn is the model's state of a transaction.
type modelTxn struct {
	id            batch.ProducerID
	first, marker batch.Offset // marker is NoOffset while it is open
	aborted       bool
	keptTo        batch.UnixMs // its marker must be retained until then; 0 while it has batches
}

// modelRecord is the model's state of a record.
type modelRecord struct {
	key       string
	tombstone bool
	txn       *modelTxn    // nil outside a transaction
	end       batch.Offset // the end offset of its batch
	keptTo    batch.UnixMs // the delete horizon of a tombstone, once set
}

// history models a log of plain and transactional batches under compaction.
type history struct {
	t       *testing.T
	rng     *rand.Rand
	left    []batch.Batch // the current content of the log
	records map[batch.Offset]*modelRecord
	ended   map[batch.Offset]*modelTxn // by marker offset
	open    map[batch.ProducerID]*modelTxn
	all     []*modelTxn
	end     batch.Offset
	clean   batch.Offset
	now     batch.UnixMs
}

// TestHistories repeatedly compacts random transactional logs up to the first open transaction, and
// checks the records that a read_committed consumer would see.
func TestHistories(t *testing.T) {
	first, n := seeds.New(t), seeds.Count(1000)
	if *historySeed != 0 {
		first, n = *historySeed, 1
	}
	var sum struct{ aborted, tombstones, markers, full int }
	for seed := first; seed < first+uint64(n) && !t.Failed(); seed++ {
		h := &history{
			t: t, rng: rand.New(rand.NewPCG(seed, 2)), now: 1000, records: map[batch.Offset]*modelRecord{},
			ended: map[batch.Offset]*modelTxn{}, open: map[batch.ProducerID]*modelTxn{},
		}
		for range 60 {
			h.now += batch.UnixMs(h.rng.IntN(50))
			if h.rng.IntN(5) > 0 {
				h.append()
				continue
			}
			if h.compact() {
				sum.full++
			}
			if t.Failed() {
				t.Fatalf("rerun with -history.seed=%d; left is %s", seed, show(t, h.left))
			}
		}
		present := h.offsets()
		for o, w := range h.records {
			if !present[o] && w.txn != nil && w.txn.aborted {
				sum.aborted++
			}
			if !present[o] && w.tombstone && w.txn == nil && o < h.clean {
				sum.tombstones++
			}
		}
		for o := range h.ended {
			if !present[o] {
				sum.markers++
			}
		}
	}
	t.Logf("%+v", sum)
	if *historySeed == 0 && !t.Failed() && (sum.aborted == 0 || sum.tombstones == 0 || sum.markers == 0 || sum.full == 0) {
		t.Errorf("the histories did not cover every case: %+v", sum)
	}
}

// append appends a batch: of records, or a marker if a transaction is open.
func (h *history) append() {
	id := batch.ProducerID(h.rng.IntN(4)) // 0 means no producer
	open := h.open[id]
	var b batchSpec
	switch {
	case open != nil && h.rng.IntN(3) == 0:
		kind := markerCommit
		open.aborted = h.rng.IntN(2) == 0
		if open.aborted {
			kind = markerAbort
		}
		b = marker(kind, id)
		open.marker, h.ended[h.end] = h.end, open
		delete(h.open, id)
	default:
		if id > 0 && open == nil {
			open = &modelTxn{id: id, first: h.end, marker: batch.NoOffset}
			h.open[id] = open
			h.all = append(h.all, open)
		}
		n := 1 + h.rng.IntN(3)
		for i := range n {
			w := &modelRecord{
				key: fmt.Sprint("k", h.rng.IntN(9)), tombstone: h.rng.IntN(3) == 0, txn: open,
				end: h.end + batch.Offset(n),
			}
			r := rec{w.key, "v"}
			if w.tombstone {
				r.value = "-"
			}
			b.records = append(b.records, r)
			h.records[h.end+batch.Offset(i)] = w
		}
		if id > 0 {
			b = txn(id, b.records...)
		}
	}
	out := b.at(h.t, h.end)
	h.left = append(h.left, out)
	h.end = out.LastOffset() + 1
}

// compact runs a pass up to the first open transaction, and reports whether its map was full.
func (h *history) compact() (full bool) {
	to := h.end
	for _, f := range h.open {
		to = min(to, f.first)
	}
	rules := Rules{Now: h.now, CleanTo: h.clean, DeleteRetentionMs: int64(h.rng.IntN(300))}
	for _, f := range h.all {
		if f.aborted && f.first < to {
			rules.Aborted = append(rules.Aborted, AbortedTxn{Producer: f.id, First: f.first, Last: f.marker})
		}
	}
	mapBytes := int64(1 + h.rng.IntN(2)<<16)
	m := NewOffsetMap(mapBytes, 1<<20)
	mapper := NewMapper(m, h.clean, rules.Aborted)
	n := 0
	for n < len(h.left) && h.left[n].BaseOffset() < to {
		n++
	}
	for _, b := range h.left[:n] {
		if b.LastOffset() < h.clean || full {
			continue
		}
		var err error
		if full, err = mapper.Add(b); err != nil {
			h.t.Fatal(err)
		}
	}
	rules.Map = m
	seen := h.transactions()
	filter := NewFilter(rules)
	var left []batch.Batch
	for _, b := range h.left[:n] {
		out, err := filter.Append(nil, b, Nothing)
		if err != nil {
			h.t.Fatal(err)
		}
		if len(out) > 0 {
			left = append(left, bytes.Clone(out))
		}
	}
	h.left = append(left, h.left[n:]...)
	h.clean = max(h.clean, m.Latest()+1)
	h.setHorizons(to, seen, rules)
	h.check(to)
	return full
}

// setHorizons records the expected delete horizons after a pass up to offset to.
func (h *history) setHorizons(to batch.Offset, seen map[*modelTxn]bool, r Rules) {
	keptTo := r.Now + batch.UnixMs(r.DeleteRetentionMs)
	for _, w := range h.records {
		if w.tombstone && w.keptTo == 0 && w.end <= h.clean {
			w.keptTo = keptTo
		}
	}
	for _, f := range h.ended {
		if f.keptTo == 0 && f.marker < to && !seen[f] {
			f.keptTo = keptTo
		}
	}
}

// offsets returns the offsets of the remaining records and markers.
func (h *history) offsets() map[batch.Offset]bool {
	present := map[batch.Offset]bool{}
	for _, b := range h.left {
		r, err := batch.NewReader(b, InflatedBytesMax)
		if err != nil {
			h.t.Fatal(err)
		}
		for {
			rec, ok, err := r.Next()
			if err != nil {
				h.t.Fatal(err)
			}
			if !ok {
				break
			}
			present[b.BaseOffset()+batch.Offset(rec.OffsetDelta)] = true
		}
		r.Close()
	}
	return present
}

// transactions returns the transactions that still have records.
func (h *history) transactions() map[*modelTxn]bool {
	seen := map[*modelTxn]bool{}
	for o := range h.offsets() {
		if w := h.records[o]; w != nil && w.txn != nil {
			seen[w.txn] = true
		}
	}
	return seen
}

// check compares the log with the model after a pass up to offset to.
func (h *history) check(to batch.Offset) {
	present, seen := h.offsets(), h.transactions()
	last := map[string]batch.Offset{}
	for o, w := range h.records {
		if o < h.clean && (w.txn == nil || !w.txn.aborted) {
			last[w.key] = max(last[w.key], o)
		}
	}
	for o, w := range h.records {
		aborted := w.txn != nil && w.txn.aborted
		switch {
		case aborted && o < to && present[o]:
			h.t.Errorf("aborted record %d was retained", o)
		case aborted:
		case o >= h.clean && !present[o]:
			h.t.Errorf("record %d was removed before it was mapped", o)
		case o < h.clean && o < last[w.key] && present[o]:
			h.t.Errorf("record %d was retained although %d replaces it", o, last[w.key])
		case o < h.clean && o == last[w.key] && !present[o] && (!w.tombstone || h.now < w.keptTo):
			h.t.Errorf("record %d, the last of %s, is gone at %d; kept to %d", o, w.key, h.now, w.keptTo)
		}
	}
	for o, f := range h.ended {
		if !present[o] && (seen[f] || f.keptTo == 0 || h.now < f.keptTo) {
			h.t.Errorf("marker %d is gone at %d; kept to %d, records of it are there: %v", o, h.now, f.keptTo, seen[f])
		}
	}
}
