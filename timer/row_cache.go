package timer

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// risenMax bounds Risen.IDs.
	risenMax = 65_536
	// pinFilterBytesMax suits 262,144 pins. More take no further memory, but more reads of the index.
	pinFilterBytesMax = 512 << 10
)

// PinVersion changes whenever a leader may have got a pin.
type PinVersion uint64

// rows is what a leader has in memory about the rows in its index. Until it has a summary, any ID
// may have a row.
type rows struct {
	// end is the staging offset after the last batch with a cutoff that this leader has appended.
	// unfencedEnd is the same for the cutoffs whose IDs are not in the fence.
	end, unfencedEnd atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// ready is nil until the rows have been read, and next unless they are being read.
		ready, next *rowSummary
		risen       Risen
		pinVersion  PinVersion
	}
}

func (r *rows) expect(end Offset)   { raise(&r.end, end) }
func (r *rows) expectedEnd() Offset { return Offset(r.end.Load()) }
func (r *rows) expectNone() {
	r.end.Store(0)
	r.unfencedEnd.Store(0)
}

// forget discards the summary, and supersedes one that is being built.
func (r *rows) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.ready, r.mu.next, r.mu.risen = nil, nil, Risen{}
	r.mu.pinVersion++
}

// setEmpty installs the summary of an index without rows.
func (r *rows) setEmpty() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.ready = newRowSummary()
}

// beginSummary returns a new summary for addPage and endSummary. It supersedes an unfinished one.
func (r *rows) beginSummary() *rowSummary {
	next := newRowSummary()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.next = next
	return next
}

// addPage adds stored rows to next, or returns false if that is superseded. In a leader's first
// summary, all cutoffs count as risen.
func (r *rows) addPage(next *rowSummary, page []index.Row) bool {
	mu := &r.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.next != next {
		return false
	}
	for i := range page {
		next.add(&page[i])
		if mu.ready == nil && page[i].HasCutoff() {
			mu.risen.Add(risenOf(&page[i]))
		}
	}
	return true
}

// endSummary installs next if it is complete and not superseded.
func (r *rows) endSummary(next *rowSummary, isComplete bool) (hasRisen bool) {
	mu := &r.mu
	mu.Lock()
	defer mu.Unlock()
	if isComplete && mu.next == next {
		mu.ready, mu.next = next, nil
	}
	return !mu.risen.IsEmpty()
}

// addChanged adds the rows that the index has just stored.
func (r *rows) addChanged(changed []index.Row) (hasRisen bool) {
	mu := &r.mu
	mu.Lock()
	defer mu.Unlock()
	for i := range changed {
		mu.ready.add(&changed[i])
		mu.next.add(&changed[i])
		if changed[i].PinnedAt != 0 {
			mu.pinVersion++
		}
		if changed[i].HasRisen {
			mu.risen.Add(risenOf(&changed[i]))
		}
	}
	return !mu.risen.IsEmpty()
}

func (r *rows) addRisen(more Risen) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.risen.Add(more)
}

func (r *rows) takeRisen() (risen Risen) {
	r.mu.Lock()
	defer r.mu.Unlock()
	risen, r.mu.risen = r.mu.risen, Risen{}
	return risen
}

func (r *rows) hasSummary() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.ready != nil
}

func (r *rows) mark() (m staging.Mark, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.ready == nil {
		return m, false
	}
	return r.mu.ready.mark, true
}

func (r *rows) mayHaveCutoffs() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.ready == nil || r.mu.ready.hasCutoffs
}

func (r *rows) mayHavePins() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.ready == nil || r.mu.ready.hasPins
}

func (r *rows) pinVersion() PinVersion {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.pinVersion
}

func (r *rows) mayHavePin(hash uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.ready == nil || r.mu.ready.pins.HasHash(hash)
}

// matchPins returns the indexes of the hashes for which mayHavePin is true.
func (r *rows) matchPins(hashes []uint64) (found []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.ready != nil && !r.mu.ready.hasPins {
		return nil
	}
	for i, hash := range hashes {
		if r.mu.ready == nil || r.mu.ready.pins.HasHash(hash) {
			found = append(found, i)
		}
	}
	return found
}

// appendLengths appends the lengths of the beginnings of id that may have a row with a cutoff.
func (r *rows) appendLengths(lengths []int, id []byte) []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	shortest, m := 1, r.mu.ready
	if m != nil && !m.hasPrefixes {
		shortest = max(len(id), 1)
	}
	for n := shortest; n <= min(len(id), staging.CommandIDMax); n++ {
		if m == nil || (n == len(id) || m.hasPrefixOf[n]) &&
			m.cutoffs.HasHash(idfilter.HashBytes(id[:n])) {
			lengths = append(lengths, n)
		}
	}
	return lengths
}

// rowSummary rules out the IDs that have no row, without a read of the index.
type rowSummary struct {
	cutoffs             idfilter.Filter
	pins                *idfilter.Filter
	hasCutoffs, hasPins bool
	hasPrefixes         bool
	hasPrefixOf         [staging.CommandIDMax + 1]bool // by length
	mark                staging.Mark
}

func newRowSummary() *rowSummary {
	return &rowSummary{pins: idfilter.NewBounded(0, pinFilterBytesMax)}
}

func (m *rowSummary) add(r *index.Row) {
	if m == nil || r.Deleted {
		return
	}
	if r.ID == staging.MarkRow {
		m.mark.Before, m.mark.End = entry.Later(m.mark.Before, r.KeptFor), max(m.mark.End, r.KeptTo)
	}
	hash := []uint64{idfilter.Hash(r.ID)}
	if r.PinnedAt != 0 {
		m.pins.AddNew(hash)
		m.hasPins = true
	}
	if r.HasCutoff() {
		m.cutoffs.AddNew(hash)
		m.hasCutoffs = true
	}
	if r.Prefixed != (entry.Position{}) {
		m.hasPrefixOf[len(r.ID)], m.hasPrefixes = true, true
	}
}

// Risen describes the cutoffs that have risen, so that share groups can drop the void jobs early.
type Risen struct {
	IDs     []string
	IsAll   bool // any ID may be affected, and IDs is empty
	HasDead bool // a dead letter may be affected
}

// IsEmpty reports whether no cutoff has risen.
func (r *Risen) IsEmpty() bool { return len(r.IDs) == 0 && !r.IsAll }

// Add adds what another Risen describes.
func (r *Risen) Add(more Risen) {
	r.IDs, r.HasDead = append(r.IDs, more.IDs...), r.HasDead || more.HasDead
	r.IsAll = r.IsAll || more.IsAll || len(r.IDs) > risenMax
	if r.IsAll {
		r.IDs = nil
	}
}

func risenOf(r *index.Row) Risen {
	isPrefix := r.Prefixed != entry.Position{}
	return Risen{IDs: []string{r.ID}, IsAll: isPrefix, HasDead: isPrefix || r.PinnedAt != 0}
}
