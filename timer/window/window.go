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

// Offset is an offset in the staging log or in the partition log; names say which.
type Offset = batch.Offset

// slot is an entry in the wheel, which keeps its due time. It has no pointers.
type slot struct {
	offset     Offset
	epoch      batch.LeaderEpoch
	occurrence entry.Occurrence
	delta      int32
	at         int32
	length     int32
	flags      entry.Flags
}

// Window is the part of the schedule that is in memory: what is due soon (the wheel), what is due
// (ready), and what was delivered but is not below the partition log's high watermark (flights).
//
// frontier divides the index: every entry below it is in the window or gone from the index, no
// entry at or above it is in the window.
type Window struct {
	max  int    // most entries; see Evict and IsFull for how it is kept
	span UnixMs // how far ahead of now entries are loaded
	tick UnixMs // wakes for the wheel are rounded up to multiples of it

	wheel *wheel.Wheel[slot]
	slots int                // of the wheel
	items []wheel.Item[slot] // scratch
	now   UnixMs             // where the wheel stands; never goes back

	ready  []entry.Entry // from head on: due, in order when sorted is true
	head   int
	sorted bool

	removed      map[entry.Key]tombstone // in the wheel or ready, and to go when they are met
	removedReady bool                    // one of them is ready

	flights  []flight // from first on: oldest first
	first    int
	inFlight int      // entries in flights
	spare    [][]Sent // buffers of flights that are over

	frontier entry.Key
	outside  entry.Key // the index has nothing from frontier up to it; MaxKey: nothing at all
}

// tombstone is what is to be done when a removed entry is met: nothing, unless it was replaced, as
// by a move away and back. Then the entry that has come takes the place of the removed one, so that
// there is never more than one of a key in the window.
type tombstone struct {
	entry.Entry
	replaced bool
}

// flight is one delivery batch on its way below the high watermark.
type flight struct {
	end     Offset    // partition-log offset behind it
	low     entry.Key // its smallest key
	entries []Sent
}

// Sent is one record of a flight.
type Sent struct {
	entry.Key
	LateFrom UnixMs // lateness counts from here; NoLateness: it is not observed
	Length   int32
	Flags    entry.Flags
}

const (
	// NoLateness is the LateFrom of a record whose lateness is not observed.
	NoLateness UnixMs = math.MinInt64
	// sparesMax bounds the buffers kept for flights to come.
	sparesMax = 16
)

// New returns an empty window for at most maxEntries, whose wheel has that many slots of tickMs
// each. Nothing of the index is in it.
func New(maxEntries, slots, tickMs int) *Window {
	w := &Window{max: maxEntries, slots: slots, tick: UnixMs(tickMs)}
	w.span = UnixMs(slots) * w.tick
	w.removed = map[entry.Key]tombstone{}
	w.Reset(0, entry.MaxKey)
	return w
}

// Reset throws everything away but the flights, and starts again at now. low is a bound of the
// index's keys.
func (w *Window) Reset(now UnixMs, low entry.Key) {
	w.wheel = wheel.New[slot](w.slots)
	w.wheel.Advance(now, nil)
	w.now = now
	w.ready, w.head, w.sorted = w.ready[:0], 0, true
	clear(w.removed)
	w.removedReady = false
	w.frontier, w.outside = entry.MinKey, low
}

// readyLen returns how many entries are due.
func (w *Window) readyLen() int { return len(w.ready) - w.head }

// HasReady says whether something is due by the wheel's time.
func (w *Window) HasReady() bool { return w.readyLen() > 0 }

// Now returns the time at which the wheel stands.
func (w *Window) Now() UnixMs { return w.now }

// Covers says whether a key is below the frontier: its entry is in the window, unless the schedule
// has set it aside.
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

// idleBytesMax is how much memory an empty window keeps for what comes next.
const idleBytesMax = 1 << 20

// Shrink gives back what a burst has left behind, once nothing of it is in memory any more: many
// partitions that each had one would hold it for ever.
func (w *Window) Shrink() {
	if w.Len() > 0 || w.Bytes() <= idleBytesMax {
		return
	}
	w.ready, w.head, w.sorted, w.items, w.spare = nil, 0, true, nil, nil
	w.removed, w.removedReady = map[entry.Key]tombstone{}, false
	w.flights, w.first = nil, 0
	w.wheel = wheel.New[slot](w.slots)
	w.wheel.Advance(w.now, nil)
}

// Arrive takes an entry that has just come into the index.
func (w *Window) Arrive(e entry.Entry) {
	if !w.Covers(e.Key) {
		w.outside = entry.Min(w.outside, e.Key)
		return
	}
	w.Add(e)
}

// Add keeps an entry that a load has met, or that is below the frontier. What is ready or in flight
// is never due later than the wheel's time, even if the clock stepped back since: so Evict, which
// pulls the frontier back to after that time, cannot make a load bring the same entry a second
// time.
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
	w.ready = append(w.ready, e)
}

// Advance moves the wheel to now and what is due to ready.
func (w *Window) Advance(now UnixMs) {
	if now > w.now {
		w.now = now
		w.items = w.wheel.Advance(now, w.items[:0])
		for i := range w.items {
			v := &w.items[i].Value
			e := entry.Entry{
				Key: entry.Key{Due: w.items[i].Due, Position: entry.Position{
					Epoch: v.epoch, Offset: v.offset, Occurrence: v.occurrence,
				}},
				Delta: v.delta, At: v.at, Length: v.length, Flags: v.flags,
			}
			if e, ok := w.met(e); ok {
				w.pushReady(e)
			}
		}
	}
}

// Remove takes an entry that is not in flight out of the window, if it is there.
func (w *Window) Remove(k entry.Key) {
	if !w.Covers(k) {
		return
	}
	w.removed[k] = tombstone{}
	w.removedReady = w.removedReady || k.Due <= w.now
}

// Correct replaces an entry by one with the same key, if it is in the wheel or ready.
func (w *Window) Correct(e entry.Entry) {
	if !w.Covers(e.Key) || w.IsInFlight(e.Key) {
		return
	}
	if e.Due <= w.now { // it is ready, and none there is removed between two steps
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

// met returns what there is of an entry that is met in the window; ok is false if it was removed.
// It is asked once.
func (w *Window) met(e entry.Entry) (now entry.Entry, ok bool) {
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

// Sweep takes the removed ones out of ready.
func (w *Window) Sweep() {
	if !w.removedReady {
		return
	}
	w.removedReady = false
	kept := w.ready[:w.head]
	for _, e := range w.ready[w.head:] {
		if e, ok := w.met(e); ok {
			kept = append(kept, e)
		}
	}
	w.ready = kept
	if w.head == len(w.ready) {
		w.ready, w.head, w.sorted = w.ready[:0], 0, true
	}
}

// Skip takes the first ready entry out.
func (w *Window) Skip() {
	w.head++
	if w.head == len(w.ready) {
		w.ready, w.head, w.sorted = w.ready[:0], 0, true
	}
}

// sortReady puts ready in order.
func (w *Window) sortReady() {
	if !w.sorted {
		entry.Sort(w.ready[w.head:])
		w.sorted = true
	}
}

// IsFull says whether what is due or in flight, and so cannot leave memory, fills it.
func (w *Window) IsFull() bool { return w.readyLen()+w.inFlight >= w.max }

// backStepMax is how far the clock may step back before the window is thrown away: within it, what
// was taken as due simply waits.
const backStepMax UnixMs = 1000

// MustRewind says whether the clock has stepped back to now so that the window has to be Reset.
func (w *Window) MustRewind(now UnixMs) bool { return now+backStepMax < w.now || w.isStuck(now) }

// isStuck says whether memory is full of what was due before the clock stepped back to now.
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

// Send moves the first len(lateFrom) ready entries into a flight that ends at end. LateFrom has
// one time for each.
func (w *Window) Send(end Offset, lateFrom []UnixMs) {
	f := flight{end: end, low: w.ready[w.head].Key}
	if k := len(w.spare); k > 0 {
		f.entries, w.spare = w.spare[k-1][:0], w.spare[:k-1]
	}
	for i, from := range lateFrom {
		e := &w.ready[w.head+i]
		f.entries = append(f.entries, Sent{e.Key, from, e.Length, e.Flags})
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

// Land removes the flights below the partition log's high watermark and calls fn for each entry.
func (w *Window) Land(visible Offset, fn func(f Sent)) {
	for w.first < len(w.flights) && w.flights[w.first].end <= visible {
		f := &w.flights[w.first]
		for _, e := range f.entries {
			fn(e)
		}
		w.inFlight -= len(f.entries)
		if len(w.spare) < sparesMax {
			w.spare = append(w.spare, f.entries)
		}
		*f = flight{}
		w.first++
	}
	if w.first == len(w.flights) {
		w.flights, w.first = w.flights[:0], 0
	}
}

// InFlight returns how many entries were sent and have not landed.
func (w *Window) InFlight() int { return w.inFlight }

// IsInFlight says whether the entry of a key was sent and has not landed.
func (w *Window) IsInFlight(k entry.Key) bool { return w.flightOf(k) != nil }

// MaySend says whether memory has room for what a delivery leaves in it, beside that many entries
// which the schedule has set aside. If what is due fills it as well, nothing is followed any more:
// what those entries wait for could then not come, so deliveries go on.
func (w *Window) MaySend(aside int) bool {
	return w.inFlight < w.max && (w.inFlight+aside < w.max || w.IsFull())
}

// flightOf returns the flight that has an entry, or nil.
func (w *Window) flightOf(k entry.Key) *flight {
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

// Rekey notes that the index has another key now for an entry that is on its way.
func (w *Window) Rekey(k, now entry.Key) {
	if f := w.flightOf(k); f != nil {
		f.low = entry.Min(f.low, now)
	}
}

// NextLanding returns the partition-log offset whose passing by the high watermark lands a flight.
func (w *Window) NextLanding() Offset {
	if w.first == len(w.flights) {
		return math.MaxInt64
	}
	return w.flights[w.first].end
}

// NextDue returns a lower bound of the due times that are not delivered: exact but for what is
// outside memory. It is MaxInt64 when nothing waits.
func (w *Window) NextDue() UnixMs {
	due := w.outside.Due
	if w.readyLen() > 0 {
		w.sortReady()
		due = min(due, w.ready[w.head].Due)
	}
	if next, ok := w.wheel.Next(); ok {
		due = min(due, next)
	}
	return due
}

// NextWake returns when the window next has something to send or to load; never if it is empty and
// so is the index. What is ready is not sent before sendFrom.
func (w *Window) NextWake(now, sendFrom UnixMs) UnixMs {
	wake := entry.Never
	if w.HasReady() {
		wake = max(w.ready[w.head].Due, sendFrom)
	}
	if next, ok := w.wheel.Next(); ok {
		wake = min(wake, (next+w.tick-1)/w.tick*w.tick)
	}
	if w.outside != entry.MaxKey && w.hasRoom() {
		wake = min(wake, max(w.outside.Due-w.span/2, now))
	}
	return wake
}

// Low returns a bound below which the index has no entry.
func (w *Window) Low() entry.Key {
	low := w.outside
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

// loadMax bounds the entries of one load.
const loadMax = 65_536

// Load is the part of the index that the window wants next.
type Load struct {
	From    entry.Key // the frontier
	Horizon UnixMs    // nothing that is due later
	Limit   int       // most entries
}

// Wanted returns what is to be loaded; ok is false unless entries outside memory are due soon and
// there is room for them. The caller adds them, and then calls Loaded.
func (w *Window) Wanted(now UnixMs) (l Load, ok bool) {
	if w.outside.Due > now+w.span/2 || w.outside == entry.MaxKey || !w.hasRoom() {
		return l, false
	}
	return Load{From: w.frontier, Horizon: now + w.span, Limit: min(w.max-w.Len(), loadMax)}, true
}

// hasRoom says whether a load is worth its seek.
func (w *Window) hasRoom() bool { return w.Len() <= w.max/2 }

// Loaded moves the frontier after a load that took that many entries. last is the last one, if
// there were any; next is the first one behind the horizon, or entry.MaxKey at the index's end.
func (w *Window) Loaded(l Load, taken int, last, next entry.Key) {
	if taken == l.Limit { // It ended for want of room, so next is not known.
		w.frontier = last.After()
		w.outside = w.frontier
		return
	}
	if beyond := entry.FirstKeyAt(l.Horizon + 1); w.frontier.Less(beyond) {
		w.frontier = beyond
	}
	w.outside = next
}

// Evict keeps memory bounded: it drops the far entries, which are in the index, and pulls the
// frontier back to them, to three quarters, so that it has not to be done for each arrival.
// Entries that are due stay; the schedule stops taking more.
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
			w.outside = entry.Min(w.outside, w.frontier)
		}
	}
	for k := range w.removed {
		if !k.Less(w.frontier) {
			delete(w.removed, k)
		}
	}
}
