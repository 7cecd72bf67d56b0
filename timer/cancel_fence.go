package timer

import (
	"encoding/binary"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// fence blocks the delivery of records whose cancellation, replacement or move has been appended to
// the staging log but not yet applied to the index. Appends register the affected schedule IDs and
// positions under the partition's lock, and the Sink checks the fence under the same lock. A record
// is therefore never delivered after its cancellation was acknowledged.
//
// The fence is unrelated to Kafka's fencing by epoch. It stores hashes. A collision only delays a
// record until the index has caught up.
type fence struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		ends        map[uint64]Offset // by hash: end offset of the last batch that refers to it
		queue       []fenceEntry      // queue[first:] is live, in log order
		first       int
		overflowEnd Offset // after an overflow, all hashes are blocked up to this offset
		// positions counts the queue entries that are positions. While it is zero, records without an ID
		// need no check.
		positions int
		sparing   []sparingBatch // unapplied, in log order
	}
}

// sparingBatch is a batch that may leave a fenced record pending, if its position is from or later.
type sparingBatch struct {
	end  Offset
	from entry.Position
}

type fenceEntry struct {
	hash     uint64
	end      Offset
	position bool
}

// fenceMax limits the number of stored hashes. After an overflow, every record that is checked is
// blocked until the index has caught up.
const fenceMax = 1 << 20

// hashPosition returns the fence hash of a record, ignoring the occurrence. A collision with the
// hash of an ID is harmless.
func hashPosition(p entry.Position) uint64 {
	var b [12]byte
	binary.BigEndian.PutUint32(b[:], uint32(p.Epoch))
	binary.BigEndian.PutUint64(b[4:], uint64(p.Offset))
	return idfilter.HashBytes(b[:])
}

func newFence() *fence {
	f := &fence{}
	f.mu.ends = map[uint64]Offset{}
	return f
}

// addIDs registers the ID hashes of a staged batch with the given end offset.
func (f *fence) addIDs(end Offset, ids []uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, hash := range ids {
		if !f.addLocked(fenceEntry{hash: hash, end: end}) {
			return
		}
	}
}

// addPositions registers the position hashes of a command batch with the given end offset. It
// ignores fenceMax: a batch has few positions, and a record without an ID is only blocked reliably
// if its position is stored.
func (f *fence) addPositions(end Offset, hashes []uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, hash := range hashes {
		f.mu.positions++
		f.mu.ends[hash] = end
		f.mu.queue = append(f.mu.queue, fenceEntry{hash: hash, end: end, position: true})
	}
}

// addSparing registers the commands of a batch with the given end offset.
func (f *fence) addSparing(end Offset, commands []staging.Command) {
	b := sparingBatch{end, entry.MaxKey.Position}
	for i := range commands {
		c := &commands[i]
		removesOrMoves := c.Op == staging.OpCancel || c.Op == staging.OpMove
		if !removesOrMoves && c.Key.Position.Compare(b.from) < 0 {
			b.from = c.Key.Position
		}
	}
	if b.from != entry.MaxKey.Position {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.mu.sparing = append(f.mu.sparing, b)
	}
}

// maySpare reports whether a blocked record may still be due when the fence releases it, other than
// through a collision of hashes.
func (f *fence) maySpare(p entry.Position) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.overflowEnd > 0 ||
		slices.ContainsFunc(f.mu.sparing, func(b sparingBatch) bool { return b.from.Compare(p) <= 0 })
}

// addLocked adds an entry. If the fence is full, it records the overflow and returns false.
func (f *fence) addLocked(e fenceEntry) bool {
	if len(f.mu.queue)-f.mu.first >= fenceMax {
		f.mu.overflowEnd = e.end
		return false
	}
	f.mu.ends[e.hash] = e.end
	f.mu.queue = append(f.mu.queue, e)
	return true
}

// isHalfFull reports whether more than half of fenceMax is in use.
func (f *fence) isHalfFull() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.mu.queue)-f.mu.first > fenceMax/2
}

func (f *fence) size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.mu.ends)
}

// hashes returns all blocked hashes. ok is false after an overflow.
func (f *fence) hashes() (all []uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.overflowEnd > 0 {
		return nil, false
	}
	for _, e := range f.mu.queue[f.mu.first:] {
		all = append(all, e.hash)
	}
	return all, true
}

// hasPositions reports whether records without an ID may be blocked.
func (f *fence) hasPositions() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.positions > 0
}

// release drops the entries up to the staging offset that the index has applied.
func (f *fence) release(to Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if to >= f.mu.overflowEnd {
		f.mu.overflowEnd = 0
	}
	f.mu.sparing = slices.DeleteFunc(f.mu.sparing, func(b sparingBatch) bool { return b.end <= to })
	q := &f.mu.queue
	for f.mu.first < len(*q) && (*q)[f.mu.first].end <= to {
		e := (*q)[f.mu.first]
		if f.mu.ends[e.hash] == e.end {
			delete(f.mu.ends, e.hash)
		}
		if e.position {
			f.mu.positions--
		}
		f.mu.first++
	}
	switch {
	case f.mu.first == len(*q):
		*q, f.mu.first = (*q)[:0], 0
		if cap(*q) > fenceIdleMax {
			*q, f.mu.ends = nil, map[uint64]Offset{}
		}
	case f.mu.first > len(*q)/2:
		*q, f.mu.first = (*q)[:copy(*q, (*q)[f.mu.first:])], 0
	}
}

// fenceIdleMax is the largest queue capacity that an empty fence retains.
const fenceIdleMax = 256

// blocked reports whether the record with the given ID hash or position hash must not be delivered.
// until is the staging offset that the index must reach to learn the record's outcome.
func (f *fence) blocked(hash uint64) (until Offset, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	until, ok = f.mu.ends[hash]
	if f.mu.overflowEnd > until {
		return f.mu.overflowEnd, true
	}
	return until, ok
}

// markFenced sets marks[i] for each hash that is blocked, and reports whether any is.
func (f *fence) markFenced(hashes []uint64, marks []bool) (found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.ends) == 0 && f.mu.overflowEnd == 0 {
		return false
	}
	for i, hash := range hashes {
		if _, ok := f.mu.ends[hash]; ok || f.mu.overflowEnd > 0 {
			marks[i] = true
			found = true
		}
	}
	return found
}
