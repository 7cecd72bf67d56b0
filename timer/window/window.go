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
	max  int    // most entries; see evict and Schedule.follow for how it is kept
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
	NoLateness UnixMs = math.MinInt64
	// sparesMax bounds the buffers kept for flights to come.
	sparesMax = 16
)

// New returns an empty window for at most maxEntries, whose wheel has that many slots of tickMs
// each. Nothing of the index is in it.
func New(maxEntries, slots, tickMs int) *Window {
	n := &Window{max: maxEntries, slots: slots, tick: UnixMs(tickMs)}
	n.span = UnixMs(slots) * n.tick
	n.removed = map[entry.Key]tombstone{}
	n.Reset(0, entry.MaxKey)
	return n
}

// Reset throws everything away but the flights, and starts again at now. low is a bound of the
// index's keys.
func (n *Window) Reset(now UnixMs, low entry.Key) {
	n.wheel = wheel.New[slot](n.slots)
	n.wheel.Advance(now, nil)
	n.now = now
	n.ready, n.head, n.sorted = n.ready[:0], 0, true
	clear(n.removed)
	n.removedReady = false
	n.frontier, n.outside = entry.MinKey, low
}

// readyLen returns how many entries are due.
func (n *Window) readyLen() int { return len(n.ready) - n.head }

// HasReady says whether something is due by the wheel's time.
func (n *Window) HasReady() bool { return n.readyLen() > 0 }

// Now returns the time at which the wheel stands.
func (n *Window) Now() UnixMs { return n.now }

// Covers says whether a key is below the frontier: its entry is in the window, unless the schedule
// has set it aside.
func (n *Window) Covers(k entry.Key) bool { return k.Less(n.frontier) }

// Len returns how many entries are in memory.
func (n *Window) Len() int { return n.wheel.Len() + n.readyLen() + n.inFlight }

// Bytes returns the memory that the window holds.
func (n *Window) Bytes() int64 {
	b := n.wheel.Bytes() + int64(cap(n.ready))*int64(unsafe.Sizeof(entry.Entry{})) +
		int64(cap(n.items))*int64(unsafe.Sizeof(wheel.Item[slot]{}))
	for i := range n.spare {
		b += int64(cap(n.spare[i])) * int64(unsafe.Sizeof(Sent{}))
	}
	return b + int64(n.inFlight)*int64(unsafe.Sizeof(Sent{}))
}

// idleBytesMax is how much memory an empty window keeps for what comes next.
const idleBytesMax = 1 << 20

// Shrink gives back what a burst has left behind, once nothing of it is in memory any more: many
// partitions that each had one would hold it for ever.
func (n *Window) Shrink() {
	if n.Len() > 0 || n.Bytes() <= idleBytesMax {
		return
	}
	n.ready, n.head, n.sorted, n.items, n.spare = nil, 0, true, nil, nil
	n.removed, n.removedReady = map[entry.Key]tombstone{}, false
	n.flights, n.first = nil, 0
	n.wheel = wheel.New[slot](n.slots)
	n.wheel.Advance(n.now, nil)
}

// Arrive takes an entry that has just come into the index.
func (n *Window) Arrive(e entry.Entry) {
	if !n.Covers(e.Key) {
		n.outside = entry.Min(n.outside, e.Key)
		return
	}
	n.Add(e)
}

// Add keeps an entry in memory. What is ready or in flight is never due later than the wheel's
// time, even if the clock stepped back since: so evict, which pulls the frontier back to after that
// time, cannot make a load bring the same entry a second time.
func (n *Window) Add(e entry.Entry) {
	if len(n.removed) > 0 {
		if _, removed := n.removed[e.Key]; removed {
			n.removed[e.Key] = tombstone{e, true}
			return
		}
	}
	if e.Due <= n.now {
		n.pushReady(e)
		return
	}
	n.wheel.Add(e.Due, slot{
		offset: e.Offset, epoch: e.Epoch, occurrence: e.Occurrence,
		delta: e.Delta, at: e.At, length: e.Length, flags: e.Flags,
	})
}

func (n *Window) pushReady(e entry.Entry) {
	if n.head == len(n.ready) {
		n.ready, n.head, n.sorted = n.ready[:0], 0, true
	} else if n.sorted && e.Key.Less(n.ready[len(n.ready)-1].Key) {
		n.sorted = false
	}
	n.ready = append(n.ready, e)
}

// Advance moves the wheel to now and what is due to ready.
func (n *Window) Advance(now UnixMs) {
	if now > n.now {
		n.now = now
		n.items = n.wheel.Advance(now, n.items[:0])
		for i := range n.items {
			v := &n.items[i].Value
			e := entry.Entry{
				Key: entry.Key{Due: n.items[i].Due, Position: entry.Position{
					Epoch: v.epoch, Offset: v.offset, Occurrence: v.occurrence,
				}},
				Delta: v.delta, At: v.at, Length: v.length, Flags: v.flags,
			}
			if e, ok := n.met(e); ok {
				n.pushReady(e)
			}
		}
	}
}

// Remove takes an entry that is not in flight out of the window, if it is there.
func (n *Window) Remove(k entry.Key) {
	if !n.Covers(k) {
		return
	}
	n.removed[k] = tombstone{}
	n.removedReady = n.removedReady || k.Due <= n.now
}

// Correct replaces an entry by one with the same key, if it is in the wheel or ready.
func (n *Window) Correct(e entry.Entry) {
	if !n.Covers(e.Key) || n.IsInFlight(e.Key) {
		return
	}
	if e.Due <= n.now { // it is ready, and none there is removed between two steps
		n.sortReady()
		r := n.ready[n.head:]
		byKey := func(e entry.Entry, k entry.Key) int { return e.Key.Compare(k) }
		if i, ok := slices.BinarySearchFunc(r, e.Key, byKey); ok {
			r[i] = e
		}
		return
	}
	n.removed[e.Key] = tombstone{e, true}
	n.removedReady = n.removedReady || e.Due <= n.now
}

// met returns what there is of an entry that is met in the window; ok is false if it was removed.
// It is asked once.
func (n *Window) met(e entry.Entry) (now entry.Entry, ok bool) {
	if len(n.removed) == 0 {
		return e, true
	}
	g, removed := n.removed[e.Key]
	if !removed {
		return e, true
	}
	delete(n.removed, e.Key)
	return g.Entry, g.replaced
}

// Sweep takes the removed ones out of ready.
func (n *Window) Sweep() {
	if !n.removedReady {
		return
	}
	n.removedReady = false
	kept := n.ready[:n.head]
	for _, e := range n.ready[n.head:] {
		if e, ok := n.met(e); ok {
			kept = append(kept, e)
		}
	}
	n.ready = kept
	if n.head == len(n.ready) {
		n.ready, n.head, n.sorted = n.ready[:0], 0, true
	}
}

// Skip takes the first ready entry out.
func (n *Window) Skip() {
	n.head++
	if n.head == len(n.ready) {
		n.ready, n.head, n.sorted = n.ready[:0], 0, true
	}
}

// sortReady puts ready in order.
func (n *Window) sortReady() {
	if !n.sorted {
		entry.Sort(n.ready[n.head:])
		n.sorted = true
	}
}

// IsFull says whether what is due or in flight, and so cannot leave memory, fills it.
func (n *Window) IsFull() bool { return n.readyLen()+n.inFlight >= n.max }

// backStepMax is how far the clock may step back before the window is thrown away: within it, what
// was taken as due simply waits.
const backStepMax UnixMs = 1000

// MustRewind says whether the clock has stepped back to now so that the window has to be Reset.
func (n *Window) MustRewind(now UnixMs) bool { return now+backStepMax < n.now || n.isStuck(now) }

// isStuck says whether memory is full of what was due before the clock stepped back to now.
func (n *Window) isStuck(now UnixMs) bool {
	if !n.IsFull() || n.readyLen() == 0 {
		return false
	}
	n.sortReady()
	return n.ready[n.head].Due > now
}

// Due returns the entries that are due at now, in order.
func (n *Window) Due(now UnixMs, limit int) []entry.Entry {
	n.sortReady()
	r := n.ready[n.head:]
	r = r[:min(len(r), limit)]
	return r[:sort.Search(len(r), func(i int) bool { return r[i].Due > now })]
}

// Send moves the first len(entries) ready entries into a flight that ends at end. LateFrom has
// one time for each.
func (n *Window) Send(end Offset, lateFrom []UnixMs) {
	f := flight{end: end, low: n.ready[n.head].Key}
	if k := len(n.spare); k > 0 {
		f.entries, n.spare = n.spare[k-1][:0], n.spare[:k-1]
	}
	for i, from := range lateFrom {
		e := &n.ready[n.head+i]
		f.entries = append(f.entries, Sent{e.Key, from, e.Length, e.Flags})
	}
	n.head += len(lateFrom)
	n.inFlight += len(lateFrom)
	if n.first > 0 && len(n.flights) == cap(n.flights) {
		n.flights = n.flights[:copy(n.flights, n.flights[n.first:])]
		n.first = 0
	}
	n.flights = append(n.flights, f)
	if n.head == len(n.ready) {
		n.ready, n.head = n.ready[:0], 0
	}
}

// Land removes the flights below the partition log's high watermark and calls fn for each entry.
func (n *Window) Land(visible Offset, fn func(f Sent)) {
	for n.first < len(n.flights) && n.flights[n.first].end <= visible {
		f := &n.flights[n.first]
		for _, e := range f.entries {
			fn(e)
		}
		n.inFlight -= len(f.entries)
		if len(n.spare) < sparesMax {
			n.spare = append(n.spare, f.entries)
		}
		*f = flight{}
		n.first++
	}
	if n.first == len(n.flights) {
		n.flights, n.first = n.flights[:0], 0
	}
}

// InFlight returns how many entries were sent and have not landed.
func (n *Window) InFlight() int { return n.inFlight }

// IsInFlight says whether the entry of a key was sent and has not landed.
func (n *Window) IsInFlight(k entry.Key) bool { return n.flightOf(k) != nil }

// MaySend says whether memory has room for what a delivery leaves in it, beside that many entries
// which the schedule has set aside. If what is due fills it as well, nothing is followed any more:
// what those entries wait for could then not come, so deliveries go on.
func (n *Window) MaySend(aside int) bool {
	return n.inFlight < n.max && (n.inFlight+aside < n.max || n.IsFull())
}

// flightOf returns the flight that has an entry, or nil.
func (n *Window) flightOf(k entry.Key) *flight {
	for i := n.first; i < len(n.flights); i++ {
		f := &n.flights[i]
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
func (n *Window) Rekey(k, now entry.Key) {
	if f := n.flightOf(k); f != nil {
		f.low = entry.Min(f.low, now)
	}
}

// NextLanding returns the partition-log offset whose passing by the high watermark lands a flight.
func (n *Window) NextLanding() Offset {
	if n.first == len(n.flights) {
		return math.MaxInt64
	}
	return n.flights[n.first].end
}

// NextDue returns a lower bound of the due times that are not delivered: exact but for what is
// outside memory. It is MaxInt64 when nothing waits.
func (n *Window) NextDue() UnixMs {
	due := n.outside.Due
	if n.readyLen() > 0 {
		n.sortReady()
		due = min(due, n.ready[n.head].Due)
	}
	if next, ok := n.wheel.Next(); ok {
		due = min(due, next)
	}
	return due
}

// NextWake returns when the window next has something to send or to load; never if it is empty and
// so is the index. What is ready is not sent before sendFrom.
func (n *Window) NextWake(now, sendFrom UnixMs) UnixMs {
	wake := entry.Never
	if n.HasReady() {
		wake = max(n.ready[n.head].Due, sendFrom)
	}
	if next, ok := n.wheel.Next(); ok {
		wake = min(wake, (next+n.tick-1)/n.tick*n.tick)
	}
	if n.outside != entry.MaxKey && n.hasRoom() {
		wake = min(wake, max(n.outside.Due-n.span/2, now))
	}
	return wake
}

// Low returns a bound below which the index has no entry.
func (n *Window) Low() entry.Key {
	low := n.outside
	for i := n.first; i < len(n.flights); i++ {
		low = entry.Min(low, n.flights[i].low)
	}
	if n.readyLen() > 0 {
		n.sortReady()
		low = entry.Min(low, n.ready[n.head].Key)
	}
	if next, ok := n.wheel.Next(); ok {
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
func (n *Window) Wanted(now UnixMs) (l Load, ok bool) {
	if n.outside.Due > now+n.span/2 || n.outside == entry.MaxKey || !n.hasRoom() {
		return l, false
	}
	return Load{From: n.frontier, Horizon: now + n.span, Limit: min(n.max-n.Len(), loadMax)}, true
}

// hasRoom says whether a load is worth its seek.
func (n *Window) hasRoom() bool { return n.Len() <= n.max/2 }

// Loaded moves the frontier after a load that took that many entries. last is the last one, if
// there were any; next is the first one behind the horizon, or entry.MaxKey at the index's end.
func (n *Window) Loaded(l Load, taken int, last, next entry.Key) {
	if taken == l.Limit { // It ended for want of room, so next is not known.
		n.frontier = last.After()
		n.outside = n.frontier
		return
	}
	if beyond := entry.FirstKeyAt(l.Horizon + 1); n.frontier.Less(beyond) {
		n.frontier = beyond
	}
	n.outside = next
}

// Evict keeps memory bounded: it drops the far entries, which are in the index, and pulls the
// frontier back to them, to three quarters, so that it has not to be done for each arrival.
// Entries that are due stay; Schedule.follow stops taking more.
func (n *Window) Evict() {
	if n.Len() <= n.max {
		return
	}
	from, to := n.now+1, n.now+1+2*n.span
	for n.Len() > n.max/4*3 && from < to {
		to = from + (to-from)/2
		dropped, earliest := n.wheel.DropFrom(to)
		if dropped > 0 {
			n.frontier = entry.Min(n.frontier, entry.FirstKeyAt(earliest))
			n.outside = entry.Min(n.outside, n.frontier)
		}
	}
	for k := range n.removed {
		if !k.Less(n.frontier) {
			delete(n.removed, k)
		}
	}
}
