package wheel

import (
	"math"
	"math/bits"
	"slices"
	"unsafe"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/clock"
)

// UnixMs is clock.UnixMs: Unix milliseconds.
type UnixMs = clock.UnixMs

const (
	// SlotsDefault is the default number of ticks that the two levels cover.
	SlotsDefault = 65536
	// SlotsMax bounds the number of ticks that the two levels can cover: 4.6 hours.
	SlotsMax = 1 << 24

	blockBits   = 8
	fineBuckets = 1 << blockBits // one tick each
	never       = UnixMs(math.MaxInt64)
)

// Item is an entry that is due.
type Item[T any] struct {
	Due   UnixMs
	Value T
}

// Wheel holds entries until they are due. T should be free of pointers. It is owned by one
// goroutine at a time. Its memory grows with the number of entries; the caller bounds it by
// DropFrom.
type Wheel[T any] struct {
	now   UnixMs // latest time passed to Advance; the levels hold only later entries
	len   int
	slab  slab[T]
	ready bucket // due <= now
	far   bucket // beyond the coarse level when inserted

	// fine holds due times in (now, now+255], each in bucket due mod 256: one due per bucket.
	fine     []bucket
	fineBits [fineBuckets / 64]uint64

	// coarse holds due times of the blocks after now's own, up to len(coarse)-1 of them, each in
	// bucket block mod len(coarse): one block per bucket.
	coarse     []bucket
	coarseBits []uint64
	blocks     int // len(coarse), once the first Add has allocated both levels
}

// bucket is a list of entries.
type bucket struct {
	min  UnixMs // earliest due time; never when the list is empty
	head link
}

// New returns an empty wheel at time 0 whose two levels cover the given number of one-millisecond
// ticks. The number is rounded up to a power of two between 512 and SlotsMax, and 0 means
// SlotsDefault. Every 256 slots cost 16 bytes. More slots keep more entries out of the far bucket.
func New[T any](slots int) *Wheel[T] {
	if slots <= 0 {
		slots = SlotsDefault
	}
	blocks := max(min(slots, SlotsMax), 2*fineBuckets) - 1
	blocks = 1 << bits.Len(uint(blocks)) >> blockBits
	return &Wheel[T]{
		ready:      bucket{min: never},
		far:        bucket{min: never},
		coarseBits: make([]uint64, (blocks+63)/64),
		blocks:     blocks,
	}
}

// Add puts v into the wheel. An entry that is due already is returned by the next Advance.
func (w *Wheel[T]) Add(due UnixMs, v T) {
	if w.fine == nil { // Most wheels of a node with many partitions never get an entry.
		w.fine = slices.Repeat([]bucket{{min: never}}, fineBuckets)
		w.coarse = slices.Repeat([]bucket{{min: never}}, w.blocks)
	}
	l := w.slab.alloc()
	n := w.slab.at(l)
	n.due, n.value = due, v
	w.len++
	w.insert(l, n)
}

// insert links an unlinked node into the bucket for its due time.
func (w *Wheel[T]) insert(l link, n *node[T]) {
	b := &w.far
	blocks := n.due>>blockBits - w.now>>blockBits
	switch {
	case n.due <= w.now:
		b = &w.ready
	case n.due-w.now < fineBuckets:
		i := int(n.due & (fineBuckets - 1))
		b = &w.fine[i]
		w.fineBits[i/64] |= 1 << (i % 64)
	case blocks < UnixMs(len(w.coarse)):
		i := w.coarseBucket(n.due)
		b = &w.coarse[i]
		w.coarseBits[i/64] |= 1 << (i % 64)
	}
	n.next = b.head
	b.head = l
	b.min = min(b.min, n.due)
}

func (w *Wheel[T]) coarseBucket(due UnixMs) int {
	return int(due>>blockBits) & (w.blocks - 1)
}

// Advance moves the wheel to now, removes every entry with due <= now, and appends these entries to
// out in no particular order. The wheel never moves back, so an earlier time is treated as the
// wheel's current time.
func (w *Wheel[T]) Advance(now UnixMs, out []Item[T]) []Item[T] {
	out = w.takeAll(&w.ready, out)
	if now <= w.now {
		return out
	}
	before := w.now
	w.now = now
	out = w.advanceFine(before, out)
	out = w.advanceCoarse(before, out)
	if w.far.min>>blockBits <= now>>blockBits {
		out = w.cascade(&w.far, out)
	}
	invariant.Check(w.ready.head == noLink, "wheel at %d keeps due entries", w.now)
	return out
}

// advanceFine empties the due buckets of the fine level. before is the wheel's previous time.
func (w *Wheel[T]) advanceFine(before UnixMs, out []Item[T]) []Item[T] {
	for {
		i := nextSet(w.fineBits[:], int(before+1)&(fineBuckets-1))
		if i < 0 || w.fine[i].min > w.now {
			return out
		}
		w.fineBits[i/64] &^= 1 << (i % 64)
		out = w.takeAll(&w.fine[i], out)
	}
}

// advanceCoarse cascades the coarse buckets whose blocks have been reached. before is the wheel's
// previous time.
func (w *Wheel[T]) advanceCoarse(before UnixMs, out []Item[T]) []Item[T] {
	from := w.coarseBucket(before + fineBuckets)
	for {
		i := nextSet(w.coarseBits, from)
		if i < 0 || w.coarse[i].min>>blockBits > w.now>>blockBits {
			return out
		}
		w.coarseBits[i/64] &^= 1 << (i % 64)
		out = w.cascade(&w.coarse[i], out)
	}
}

// takeAll empties a bucket into out.
func (w *Wheel[T]) takeAll(b *bucket, out []Item[T]) []Item[T] {
	for l := b.head; l != noLink; {
		n := w.slab.at(l)
		next := n.next
		out = append(out, Item[T]{Due: n.due, Value: n.value})
		w.slab.release(l, n)
		w.len--
		l = next
	}
	*b = bucket{min: never}
	w.slab.shrink(w.len)
	return out
}

// cascade empties a bucket. It appends the due entries to out and reinserts the others.
func (w *Wheel[T]) cascade(b *bucket, out []Item[T]) []Item[T] {
	l := b.head
	*b = bucket{min: never}
	for l != noLink {
		n := w.slab.at(l)
		next := n.next
		if n.due <= w.now {
			out = append(out, Item[T]{Due: n.due, Value: n.value})
			w.slab.release(l, n)
			w.len--
		} else {
			w.insert(l, n)
		}
		l = next
	}
	w.slab.shrink(w.len)
	return out
}

// Next returns the earliest due time in the wheel, exactly, or false when the wheel is empty. For
// entries that were overdue when they were added it returns the wheel's present time: an Advance
// that does not move the wheel would return them.
func (w *Wheel[T]) Next() (UnixMs, bool) {
	if w.len == 0 {
		return 0, false
	}
	if w.ready.head != noLink {
		return w.now, true
	}
	next := w.far.min
	if i := nextSet(w.fineBits[:], int(w.now+1)&(fineBuckets-1)); i >= 0 {
		next = min(next, w.fine[i].min)
	}
	if i := nextSet(w.coarseBits, w.coarseBucket(w.now+fineBuckets)); i >= 0 {
		next = min(next, w.coarse[i].min)
	}
	return next, true
}

// NextExceeds reports whether more than n entries are due at the time that Next returns. It does
// not count those of the far bucket.
func (w *Wheel[T]) NextExceeds(n int) bool {
	next, _ := w.Next()
	if w.len == 0 {
		return n < 0
	}
	for _, b := range [...]bucket{w.fine[next&(fineBuckets-1)], w.coarse[w.coarseBucket(next)]} {
		for l := b.head; b.min == next && l != noLink && n >= 0; l = w.slab.at(l).next {
			if w.slab.at(l).due == next {
				n--
			}
		}
	}
	return n < 0
}

// Len returns the number of entries.
func (w *Wheel[T]) Len() int { return w.len }

// Bytes returns the memory that the wheel occupies, in bytes.
func (w *Wheel[T]) Bytes() int64 {
	fixed := unsafe.Sizeof(*w) + uintptr(len(w.fine)+len(w.coarse))*unsafe.Sizeof(bucket{}) +
		uintptr(len(w.coarseBits))*unsafe.Sizeof(uint64(0))
	return int64(fixed) + w.slab.bytes()
}

// DropFrom removes every entry due at or after from. It returns their number and their earliest due
// time, from which the caller must reload later. earliest is undefined if n is 0.
func (w *Wheel[T]) DropFrom(from UnixMs) (n int, earliest UnixMs) {
	before := w.len
	earliest = min(w.dropFrom(&w.ready, from), w.dropFrom(&w.far, from))
	earliest = min(earliest, w.dropLevel(w.fine, w.fineBits[:], from))
	earliest = min(earliest, w.dropLevel(w.coarse, w.coarseBits, from))
	w.slab.shrink(w.len)
	return before - w.len, earliest
}

// dropLevel is DropFrom for the buckets of one level.
func (w *Wheel[T]) dropLevel(buckets []bucket, set []uint64, from UnixMs) UnixMs {
	earliest := never
	for i := range buckets {
		b := &buckets[i]
		if b.head == noLink {
			continue
		}
		earliest = min(earliest, w.dropFrom(b, from))
		if b.head == noLink {
			set[i/64] &^= 1 << (i % 64)
		}
	}
	return earliest
}

// dropFrom implements DropFrom for one bucket.
func (w *Wheel[T]) dropFrom(b *bucket, from UnixMs) UnixMs {
	earliest := never
	kept := bucket{min: never}
	for l := b.head; l != noLink; {
		n := w.slab.at(l)
		next := n.next
		if n.due >= from {
			earliest = min(earliest, n.due)
			w.slab.release(l, n)
			w.len--
		} else {
			n.next = kept.head
			kept.head = l
			kept.min = min(kept.min, n.due)
		}
		l = next
	}
	*b = kept
	return earliest
}

// nextSet returns the first set bit at or after from, wrapping around, or -1.
func nextSet(set []uint64, from int) int {
	first := from / 64
	if word := set[first] >> (from % 64); word != 0 {
		return from + bits.TrailingZeros64(word)
	}
	for k := 1; k <= len(set); k++ { // The last iteration covers the first word's bits below from.
		i := (first + k) % len(set)
		if set[i] != 0 {
			return i*64 + bits.TrailingZeros64(set[i])
		}
	}
	return -1
}
