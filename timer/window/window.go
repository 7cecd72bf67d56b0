package window

import (
	"math"
	"slices"
	"sort"
	"unsafe"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/wheel"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// slot is an entry without its due time, which the wheel stores. It has no pointers.
type slot struct {
	offset     Offset
	epoch      batch.LeaderEpoch
	occurrence entry.Occurrence
	delta      int32
	at         int32
	length     int32
	flags      entry.Flags
}

// Window caches the earliest entries of a partition's index. An entry is in the timing wheel until
// it is due, then in the ready queue, and then in flight until the partition log's high watermark
// passes its delivery.
//
// The frontier key divides the index. Every entry below the frontier has been loaded, and no entry
// at or above it is in the window. Loads advance the frontier. Evict moves it back when the window
// grows too large.
type Window struct {
	max  int    // entry limit, enforced through Evict and IsFull
	fill int    // number of entries up to which loads fill the window
	most int    // upper bound of max and fill
	span UnixMs // how far ahead of now entries are loaded
	tick UnixMs // granularity of wake times

	wheel *wheel.Wheel[slot]
	slots int                // wheel size
	items []wheel.Item[slot] // scratch
	now   UnixMs             // the wheel's time; only Reset moves it back

	ready  []entry.Entry // ready[head:] is due, and in key order if sorted is set
	head   int
	sorted bool

	removed      map[entry.Key]tombstone // lazy deletions from the wheel and ready
	removedReady bool                    // some tombstone refers to a ready entry

	flights       []sentBatch // flights[first:] is live, oldest first
	first         int
	inFlight      int      // entries in flights
	inFlightBytes int      // size of their staged records
	spare         [][]Sent // reusable buffers of committed batches

	frontier    entry.Key
	unloadedLow entry.Key // lower bound of the keys not loaded; MaxKey if there are none
}

// tombstone marks an entry as removed until the window next encounters it. If the same key is added
// again, for example by a move away and back, the tombstone holds the replacement. The window
// therefore never has two entries with the same key.
type tombstone struct {
	entry.Entry
	replaced bool
}

// sentBatch is a delivery batch in flight: appended, but not yet below the high watermark.
type sentBatch struct {
	end     Offset    // end offset in the partition log
	low     entry.Key // smallest key in the batch
	entries []Sent
}

// Sent is one record of an in-flight batch.
type Sent struct {
	entry.Key
	LateFrom UnixMs // time from which lateness is measured, or NoLateness
	Length   int32
	Flags    entry.Flags
}

const (
	// NoLateness is the LateFrom of a record whose lateness is not observed.
	NoLateness UnixMs = math.MinInt64
	// sparesMax limits the buffers kept for reuse.
	sparesMax = 16
)

// New returns an empty window for up to maxEntries entries that looks slots*tickMs milliseconds
// ahead.
func New(maxEntries, slots, tickMs int) *Window {
	w := &Window{most: maxEntries, slots: slots, tick: UnixMs(tickMs)}
	w.SetShare(maxEntries)
	w.span = UnixMs(slots) * w.tick
	w.removed = map[entry.Key]tombstone{}
	w.Reset(0, entry.MaxKey)
	return w
}

// shareMin is the number of entries that a window may always load.
const shareMin = 16

// SetShare sets how many entries the window loads. It may hold twice as many, so that a share that
// fluctuates causes no evictions.
func (w *Window) SetShare(entries int) {
	w.fill = min(max(entries, shareMin), w.most)
	w.max = min(2*w.fill, w.most)
}

// Reset discards all entries that are not in flight and sets the time to now. low is a lower bound
// of the keys in the index.
func (w *Window) Reset(now UnixMs, low entry.Key) {
	// An empty wheel can be reused unless the time moves back, which saves one for each new schedule.
	if w.wheel == nil || w.wheel.Len() > 0 || now < w.now {
		w.wheel = wheel.New[slot](w.slots)
	}
	w.wheel.Advance(now, nil)
	w.now = now
	w.ready, w.head, w.sorted = w.ready[:0], 0, true
	clear(w.removed)
	w.removedReady = false
	w.frontier, w.unloadedLow = entry.MinKey, low
}

// readyLen returns how many entries are due.
func (w *Window) readyLen() int { return len(w.ready) - w.head }

// HasReady reports whether any entry is due at the wheel's time.
func (w *Window) HasReady() bool { return w.readyLen() > 0 }

// HasMoreDueThan reports whether the entries that are due at now exceed a number or a total size.
// It advances the wheel, unless that would be much work.
func (w *Window) HasMoreDueThan(now UnixMs, entries, bytes int) bool {
	if next, ok := w.wheel.Next(); ok && next <= now && w.wheel.NextExceeds(entries) {
		return true
	}
	w.Advance(now)
	if w.readyLen() > entries {
		return true
	}
	for i := w.head; i < len(w.ready); i++ {
		bytes -= int(w.ready[i].Length)
	}
	return bytes < 0
}

// Frontier returns the key from which the next load reads.
func (w *Window) Frontier() entry.Key { return w.frontier }

// Now returns the wheel's time.
func (w *Window) Now() UnixMs { return w.now }

// Covers reports whether k is below the frontier. Its entry is then in the window, unless the
// schedule has deferred it.
func (w *Window) Covers(k entry.Key) bool { return k.Less(w.frontier) }

// Len returns how many entries are in memory.
func (w *Window) Len() int { return w.wheel.Len() + w.readyLen() + w.inFlight }

// Bytes returns the memory that the window holds.
func (w *Window) Bytes() int64 {
	b := w.wheel.Bytes() + int64(cap(w.ready))*int64(unsafe.Sizeof(entry.Entry{})) +
		int64(cap(w.items))*int64(unsafe.Sizeof(wheel.Item[slot]{}))
	for i := range w.spare {
		b += int64(cap(w.spare[i])) * int64(unsafe.Sizeof(Sent{}))
	}
	return b + int64(w.inFlight)*int64(unsafe.Sizeof(Sent{}))
}

// A window may retain idleBytesMax, the buckets of its wheel, and entryBytesMax for each entry.
const idleBytesMax, entryBytesMax = 8 << 10, 256

// Shrink frees the buffers that are much larger than the entries need. Otherwise every partition
// that ever had a burst would retain its peak memory.
func (w *Window) Shrink() {
	idle := int64(idleBytesMax + w.slots/8)
	if w.wheel.Bytes() > idle+int64(entryBytesMax*w.wheel.Len()) {
		waiting := w.wheel.Advance(entry.Never, nil)
		w.wheel, w.items = wheel.New[slot](w.slots), nil
		w.wheel.Advance(w.now, nil)
		for _, item := range waiting {
			w.wheel.Add(item.Due, item.Value)
		}
	}
	if w.Bytes() <= idle+int64(entryBytesMax*w.Len()) {
		return
	}
	w.ready, w.head = append([]entry.Entry(nil), w.ready[w.head:]...), 0
	w.items, w.spare = nil, nil
	if w.Len() == 0 {
		w.removed, w.removedReady = map[entry.Key]tombstone{}, false
		w.flights, w.first = nil, 0
	}
}

// Arrive offers a newly indexed entry. An entry at or above the frontier is left for a later load.
func (w *Window) Arrive(e entry.Entry) {
	if !w.Covers(e.Key) {
		w.unloadedLow = entry.Min(w.unloadedLow, e.Key)
		return
	}
	w.Add(e)
}

// Add inserts an entry that was just loaded or is below the frontier. Ready and in-flight entries
// are never due later than the wheel's time, even after a backward clock step. Evict keeps the
// frontier above that time, so they cannot be loaded twice.
func (w *Window) Add(e entry.Entry) {
	if len(w.removed) > 0 {
		if _, removed := w.removed[e.Key]; removed {
			w.removed[e.Key] = tombstone{e, true}
			return
		}
	}
	if e.Due <= w.now {
		w.pushReady(e)
		return
	}
	w.wheel.Add(e.Due, slot{
		offset: e.Offset, epoch: e.Epoch, occurrence: e.Occurrence,
		delta: e.Delta, at: e.At, length: e.Length, flags: e.Flags,
	})
}

func (w *Window) pushReady(e entry.Entry) {
	if w.head == len(w.ready) {
		w.ready, w.head, w.sorted = w.ready[:0], 0, true
	} else if w.sorted && e.Key.Less(w.ready[len(w.ready)-1].Key) {
		w.sorted = false
	}
	if len(w.ready) == cap(w.ready) && w.head > len(w.ready)/4 {
		w.ready, w.head = w.ready[:copy(w.ready, w.ready[w.head:])], 0
	}
	w.ready = append(w.ready, e)
}

// Advance moves the wheel to now and transfers the due entries to the ready queue.
func (w *Window) Advance(now UnixMs) {
	if now > w.now {
		w.now = now
		w.items = w.wheel.Advance(now, w.items[:0])
		for i := range w.items {
			v := &w.items[i].Value
			e := entry.Entry{
				Due:   w.items[i].Due,
				Epoch: v.epoch, Offset: v.offset, Occurrence: v.occurrence,
				Delta: v.delta, At: v.at, Length: v.length, Flags: v.flags,
			}
			if e, ok := w.resolve(e); ok {
				w.pushReady(e)
			}
		}
	}
}

// Remove deletes the entry with key k if the window covers it. The entry must not be in flight.
func (w *Window) Remove(k entry.Key) {
	if !w.Covers(k) {
		return
	}
	w.removed[k] = tombstone{}
	w.removedReady = w.removedReady || k.Due <= w.now
}

// Update replaces the entry with the same key, if it is in the wheel or the ready queue.
func (w *Window) Update(e entry.Entry) {
	if !w.Covers(e.Key) || w.IsInFlight(e.Key) {
		return
	}
	if e.Due <= w.now { // The entry is ready. Ready entries have no tombstones between steps.
		w.sortReady()
		r := w.ready[w.head:]
		byKey := func(e entry.Entry, k entry.Key) int { return e.Key.Compare(k) }
		if i, ok := slices.BinarySearchFunc(r, e.Key, byKey); ok {
			r[i] = e
		}
		return
	}
	w.removed[e.Key] = tombstone{e, true}
	w.removedReady = w.removedReady || e.Due <= w.now
}

// resolve applies and deletes the tombstone of e, if any. It returns e or its replacement, or false
// if e was removed.
func (w *Window) resolve(e entry.Entry) (current entry.Entry, ok bool) {
	if len(w.removed) == 0 {
		return e, true
	}
	g, removed := w.removed[e.Key]
	if !removed {
		return e, true
	}
	delete(w.removed, e.Key)
	return g.Entry, g.replaced
}

// Sweep applies the tombstones to the ready queue.
func (w *Window) Sweep() {
	if !w.removedReady {
		return
	}
	w.removedReady = false
	kept := w.ready[:w.head]
	for _, e := range w.ready[w.head:] {
		if e, ok := w.resolve(e); ok {
			kept = append(kept, e)
		}
	}
	w.ready = kept
	if w.head == len(w.ready) {
		w.ready, w.head, w.sorted = w.ready[:0], 0, true
	}
}

// Skip removes the first ready entry.
func (w *Window) Skip() {
	w.head++
	if w.head == len(w.ready) {
		w.ready, w.head, w.sorted = w.ready[:0], 0, true
	}
}

// sortReady sorts the ready queue by key.
func (w *Window) sortReady() {
	if !w.sorted {
		entry.Sort(w.ready[w.head:])
		w.sorted = true
	}
}

// IsFull reports whether the ready and in-flight entries, which cannot be evicted, fill the window.
func (w *Window) IsFull() bool { return w.readyLen()+w.inFlight >= w.max }

// backStepMax is the largest backward clock step that needs no Reset. After a smaller step, ready
// entries just wait until they are due again.
const backStepMax UnixMs = 1000

// MustRewind reports whether the clock has stepped back so far that the window must be Reset.
func (w *Window) MustRewind(now UnixMs) bool { return now+backStepMax < w.now || w.isStuck(now) }

// isStuck reports whether the window is full of ready entries that are no longer due after a
// backward clock step.
func (w *Window) isStuck(now UnixMs) bool {
	if !w.IsFull() || w.readyLen() == 0 {
		return false
	}
	w.sortReady()
	return w.ready[w.head].Due > now
}

// Due returns the entries that are due at now, in order.
func (w *Window) Due(now UnixMs, limit int) []entry.Entry {
	w.sortReady()
	r := w.ready[w.head:]
	r = r[:min(len(r), limit)]
	return r[:sort.Search(len(r), func(i int) bool { return r[i].Due > now })]
}

// Send marks the first len(lateFrom) ready entries as in flight, in a batch with the given end
// offset. lateFrom holds the Sent.LateFrom of each entry.
func (w *Window) Send(end Offset, lateFrom []UnixMs) {
	f := sentBatch{end: end, low: w.ready[w.head].Key}
	if k := len(w.spare); k > 0 {
		f.entries, w.spare = w.spare[k-1][:0], w.spare[:k-1]
	}
	for i, from := range lateFrom {
		e := &w.ready[w.head+i]
		f.entries = append(f.entries, Sent{e.Key, from, e.Length, e.Flags})
		w.inFlightBytes += int(e.Length)
	}
	w.head += len(lateFrom)
	w.inFlight += len(lateFrom)
	if w.first > 0 && len(w.flights) == cap(w.flights) {
		w.flights = w.flights[:copy(w.flights, w.flights[w.first:])]
		w.first = 0
	}
	w.flights = append(w.flights, f)
	if w.head == len(w.ready) {
		w.ready, w.head = w.ready[:0], 0
	}
}

// Commit removes the in-flight batches below the partition log's high watermark and calls fn for
// each of their entries.
func (w *Window) Commit(highWatermark Offset, fn func(f Sent)) {
	for w.first < len(w.flights) && w.flights[w.first].end <= highWatermark {
		f := &w.flights[w.first]
		for _, e := range f.entries {
			w.inFlightBytes -= int(e.Length)
			fn(e)
		}
		w.inFlight -= len(f.entries)
		if len(w.spare) < sparesMax {
			w.spare = append(w.spare, f.entries)
		}
		*f = sentBatch{}
		w.first++
	}
	if w.first == len(w.flights) {
		w.flights, w.first = w.flights[:0], 0
	}
}

// InFlight returns the number of entries that are sent but not committed.
func (w *Window) InFlight() int { return w.inFlight }

// InFlightBytes returns the size of their staged records.
func (w *Window) InFlightBytes() int { return w.inFlightBytes }

// IsInFlight reports whether the entry with key k is sent but not committed.
func (w *Window) IsInFlight(k entry.Key) bool { return w.sentBatchOf(k) != nil }

// MaySend reports whether there is space for another delivery, given the number of entries that the
// schedule has deferred. Deferred entries are ignored if the window is full. A full window stops
// tailing, so the commands that release them could never be applied unless deliveries continue.
func (w *Window) MaySend(deferred int) bool {
	return w.inFlight < w.max && (w.inFlight+deferred < w.max || w.IsFull())
}

// sentBatchOf returns the in-flight batch that contains k, or nil.
func (w *Window) sentBatchOf(k entry.Key) *sentBatch {
	for i := w.first; i < len(w.flights); i++ {
		f := &w.flights[i]
		at, found := slices.BinarySearchFunc(f.entries, k, func(e Sent, k entry.Key) int {
			return e.Key.Compare(k)
		})
		if found && f.entries[at].Key == k {
			return f
		}
	}
	return nil
}

// Rekey records that an in-flight entry has a new key in the index, so that Low stays a lower
// bound.
func (w *Window) Rekey(k, newKey entry.Key) {
	if f := w.sentBatchOf(k); f != nil {
		f.low = entry.Min(f.low, newKey)
	}
}

// NextCommit returns the end offset of the oldest in-flight batch, or MaxInt64 if there is none.
func (w *Window) NextCommit() Offset {
	if w.first == len(w.flights) {
		return math.MaxInt64
	}
	return w.flights[w.first].end
}

// NextDue returns the earliest due time of an undelivered entry, or MaxInt64 if there is none. For
// entries that are not loaded, it is only a lower bound.
func (w *Window) NextDue() UnixMs {
	due := w.unloadedLow.Due
	if w.readyLen() > 0 {
		w.sortReady()
		due = min(due, w.ready[w.head].Due)
	}
	if next, ok := w.wheel.Next(); ok {
		due = min(due, next)
	}
	return due
}

// NextWake returns the next time at which there are entries to send or load, or entry.Never. Ready
// entries are not sent before sendFrom.
func (w *Window) NextWake(now, sendFrom UnixMs) UnixMs {
	wake := entry.Never
	if w.HasReady() {
		wake = max(w.ready[w.head].Due, sendFrom)
	}
	if next, ok := w.wheel.Next(); ok {
		wake = min(wake, (next+w.tick-1)/w.tick*w.tick)
	}
	if w.unloadedLow != entry.MaxKey && w.hasSpace() {
		wake = min(wake, max(w.unloadedLow.Due-w.span/2, now))
	}
	return wake
}

// Low returns a bound below which the index has no entry.
func (w *Window) Low() entry.Key {
	low := w.unloadedLow
	for i := w.first; i < len(w.flights); i++ {
		low = entry.Min(low, w.flights[i].low)
	}
	if w.readyLen() > 0 {
		w.sortReady()
		low = entry.Min(low, w.ready[w.head].Key)
	}
	if next, ok := w.wheel.Next(); ok {
		low = entry.Min(low, entry.FirstKeyAt(next))
	}
	return low
}

// loadMax bounds the entries of one load, during which the schedule delivers nothing.
const loadMax = 2048

// Load describes the range of the index to load next.
type Load struct {
	From    entry.Key // the frontier
	Horizon UnixMs    // latest due time to load
	Limit   int       // maximum number of entries
}

// NextLoad returns the range to load. ok is true only if unloaded entries are due soon and the
// window has space. The caller passes each entry to Add and then calls Loaded.
func (w *Window) NextLoad(now UnixMs) (l Load, ok bool) {
	if w.unloadedLow.Due > now+w.span/2 || w.unloadedLow == entry.MaxKey || !w.hasSpace() {
		return l, false
	}
	return Load{From: w.frontier, Horizon: now + w.span, Limit: min(w.fill-w.Len(), loadMax)}, true
}

// hasSpace reports whether enough space is free to justify an index seek.
func (w *Window) hasSpace() bool { return w.Len() <= w.fill/2 }

// Loaded advances the frontier after count entries were loaded. last is the key of the last one, if
// any. next is the first key beyond the horizon, or entry.MaxKey at the end of the index.
func (w *Window) Loaded(l Load, count int, last, next entry.Key) {
	if count == l.Limit { // The load hit its limit, so next is unknown.
		w.frontier = last.After()
		w.unloadedLow = w.frontier
		return
	}
	if beyond := entry.FirstKeyAt(l.Horizon + 1); w.frontier.Less(beyond) {
		w.frontier = beyond
	}
	w.unloadedLow = next
}

// Evict enforces the entry limit by dropping the entries that are due last and moving the frontier
// back to them. They remain in the index. It shrinks the window to three quarters of the limit, so
// that not every arrival causes an eviction. Due entries are never evicted; see IsFull.
func (w *Window) Evict() {
	if w.Len() <= w.max {
		return
	}
	from, to := w.now+1, w.now+1+2*w.span
	for w.Len() > w.max/4*3 && from < to {
		to = from + (to-from)/2
		dropped, earliest := w.wheel.DropFrom(to)
		if dropped > 0 {
			w.frontier = entry.Min(w.frontier, entry.FirstKeyAt(earliest))
			w.unloadedLow = entry.Min(w.unloadedLow, w.frontier)
		}
	}
	for k := range w.removed {
		if !k.Less(w.frontier) {
			delete(w.removed, k)
		}
	}
}
