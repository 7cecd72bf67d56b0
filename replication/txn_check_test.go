package replication

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// check compares the results of read_committed fetches with the model.
func (h *txnHistory) check() {
	h.t.Helper()
	h.checkStable()
	p := h.part()
	c := committedReader{p: p, next: p.LogStart()}
	if h.rng.IntN(2) == 0 {
		c.next += batch.Offset(h.rng.IntN(int(p.LastStable()-c.next) + 1))
	}
	from := c.next
	var got []string
	for maxBytes := 100 << h.rng.IntN(9); c.next < p.LastStable(); {
		at := c.next
		values, err := c.read(maxBytes)
		h.must(err)
		if got = append(got, values...); c.next == at {
			break // Only batches emptied by compaction remain.
		}
	}
	want, needed := h.expected(from, p.LastStable())
	if h.policy != "compact" {
		needed = want
	}
	h.compare(got, want, needed)
}

// checkStable checks that the last stable offset matches the model and never decreases.
func (h *txnHistory) checkStable() {
	h.t.Helper()
	p := h.part()
	hw := p.HighWatermark()
	want := hw
	for _, b := range h.log {
		if b.txn != nil && (b.txn.marker == batch.NoOffset || b.txn.marker >= hw) {
			want = min(want, max(b.txn.first, p.LogStart()))
		}
	}
	got := p.LastStable()
	if got != want || got < h.stable {
		h.t.Fatalf("%s: the last stable offset is %d, want %d; it was %d", h.name, got, want, h.stable)
	}
	h.stable = got
}

// expected returns the committed values between two offsets in order, and those of them that
// compaction must leave: the last one of each key.
func (h *txnHistory) expected(from, to batch.Offset) (all, last []string) {
	lastOf := map[string]string{}
	for _, b := range h.log {
		if b.marker || b.txn != nil && !b.txn.commit {
			continue
		}
		for i, value := range b.values {
			if o := b.base + batch.Offset(i); o >= from && o < to {
				all = append(all, value)
				lastOf[b.keys[i]] = value
			}
		}
	}
	for _, value := range all {
		for _, l := range lastOf {
			if l == value {
				last = append(last, value)
			}
		}
	}
	return all, last
}

// compare checks that got is a subsequence of want, and contains every value in needed.
func (h *txnHistory) compare(got, want, needed []string) {
	h.t.Helper()
	short := func(v string) string { return v[:min(len(v), 8)] }
	at := 0
	for _, value := range got {
		i := slices.Index(want[at:], value)
		if i < 0 {
			h.t.Fatalf("%s: read %q, which is not committed, or not there", h.name, short(value))
		}
		at += i + 1
	}
	for _, value := range needed {
		if !slices.Contains(got, value) {
			h.t.Fatalf("%s: committed %q was not read", h.name, short(value))
		}
	}
}
