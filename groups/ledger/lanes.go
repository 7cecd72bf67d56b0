package ledger

import (
	"container/heap"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file decides whose turn it is. It knows only keys and offsets; turns.go applies its
// decisions to the ledger.

const (
	// These are the approximate sizes of the elements, with the overhead of their maps.
	laneBytes, seatBytes, startBytes = 144, 48, 48
	// startsMax is how many keys' starts are remembered at least. Twice as many may be.
	startsMax = 100_000
	// A key's turn takes up to 1/turnsPerDeal of a deal.
	turnsPerDeal = 8
)

// KeyRules says how the keys of a partition share the workers. Each limit implies IsFair.
type KeyRules struct {
	IsFair      bool
	Concurrency int // 0 means no limit
	Pace        flow.Pace
}

func (r KeyRules) takeTurns() bool { return r.IsFair || r.Concurrency > 0 || r.Pace.Rate > 0 }

// lane holds the records of one key that wait only for their turn. Records without a key share the
// lane of key 0, which has no limits. A lane may list records that have left it since.
type lane struct {
	key          uint64
	again, fresh []batch.Offset // again has the records that have a seat, which go first
	// dealt records have had their turn, and running ones are acquired. Both count as concurrency.
	dealt, running int32
	debt           int32 // turns to sit out, after a turn of several records

	// A lane is in the ring if it may get a turn, and rests if it waits only for its rate limit.
	isInRing  bool
	next      *lane
	restIndex int32 // in lanes.resting, or -1
	restUntil time.Duration
}

// seat remembers the key of an unfinished record that is not among a lane's fresh records.
type seat struct {
	key   uint64
	state seatState
}

type seatState uint8

const (
	seatAside seatState = iota // blocked, or in its backoff
	seatInLine
	seatDealt
	seatRunning
)

// start is the state of one key's rate limit: the time until which its starts have used it up.
type start struct {
	until  time.Duration
	offset batch.Offset // of the last start
}

// lanes is the state of a partition whose keys take turns. Like the index, it is not stored.
type lanes struct {
	rules    KeyRules
	interval time.Duration // between the starts of a key, or 0
	now      time.Duration

	byKey       map[uint64]*lane
	seats       map[batch.Offset]seat
	first, last *lane // the ring
	inRing      int
	resting     restHeap
	// listed counts the offsets in all lanes, and dropped the records that were dropped while parked.
	listed, dropped int

	// The keys of older have not started since it was the recent map. No entry of a map lasts longer
	// than its time.
	recent, older           map[uint64]start
	recentUntil, olderUntil time.Duration
}

// newLanes returns empty lanes. They take over the starts of old, if it has the same rate limit.
func newLanes(rules KeyRules, old *lanes) *lanes {
	t := &lanes{rules: rules, byKey: map[uint64]*lane{}, seats: map[batch.Offset]seat{}}
	if rules.Pace.Rate > 0 {
		t.interval = time.Duration(math.Ceil(float64(time.Second) / rules.Pace.Rate))
	}
	if old != nil && old.rules.Pace == rules.Pace {
		t.now, t.recent, t.older = old.now, old.recent, old.older
		t.recentUntil, t.olderUntil = old.recentUntil, old.olderUntil
	}
	return t
}

func (t *lanes) bytes() int64 {
	return int64(len(t.byKey)*laneBytes + len(t.seats)*seatBytes + t.listed*offsetBytes +
		(len(t.recent)+len(t.older))*startBytes)
}

func (t *lanes) of(key uint64) *lane {
	n := t.byKey[key]
	if n == nil {
		n = &lane{key: key, restIndex: -1}
		t.byKey[key] = n
	}
	return n
}

// addFresh puts a record that has no seat at the end of its key's lane.
func (t *lanes) addFresh(offset batch.Offset, key uint64) {
	n := t.last // One key usually has many records in a row.
	if n == nil || n.key != key {
		n = t.of(key)
	}
	n.fresh, t.listed = append(n.fresh, offset), t.listed+1
	t.place(n)
}

// setSeat changes the state of a record, and gives its key the slot that this may free.
func (t *lanes) setSeat(offset batch.Offset, old seat, state seatState) {
	t.seats[offset] = seat{old.key, state}
	if old.state < seatDealt && state == seatAside {
		return
	}
	n := t.of(old.key)
	n.count(old.state, -1)
	n.count(state, 1)
	if state == seatInLine {
		n.again, t.listed = append(n.again, offset), t.listed+1
	}
	t.place(n)
}

// finish forgets a record that will not be delivered again.
func (t *lanes) finish(offset batch.Offset) {
	s := t.seats[offset]
	delete(t.seats, offset)
	if s.state >= seatDealt {
		n := t.byKey[s.key]
		n.count(s.state, -1)
		t.place(n)
	}
}

func (n *lane) count(state seatState, by int32) {
	if state == seatDealt {
		n.dealt += by
	} else if state == seatRunning {
		n.running += by
	}
}

func (n *lane) isEmpty() bool { return len(n.again)+len(n.fresh) == 0 }

// readyAt returns the time from which the limits allow the key another record, or never if one of
// its records has to end first.
func (t *lanes) readyAt(n *lane) time.Duration {
	switch {
	case n.key == 0:
		return 0
	case t.rules.Concurrency > 0 && int(n.dealt+n.running) >= t.rules.Concurrency:
		return never
	case t.interval == 0:
		return 0
	}
	return t.usedUntil(n.key) + time.Duration(n.dealt)*t.interval - t.rules.Pace.Saved
}

// place puts a lane at the end of the ring, lets it rest, or forgets it, as its state demands.
func (t *lanes) place(n *lane) {
	if n.isInRing || n.restIndex >= 0 {
		return
	}
	if n.isEmpty() {
		if n.dealt+n.running == 0 {
			delete(t.byKey, n.key)
		}
		return
	}
	n.restUntil = t.readyAt(n)
	switch {
	case n.restUntil == never:
	case n.restUntil > t.now:
		heap.Push(&t.resting, n)
	case t.last == nil:
		t.first, t.last, n.isInRing, t.inRing = n, n, true, 1
	default:
		t.last.next, t.last, n.isInRing, t.inRing = n, n, true, t.inRing+1
	}
}

// deal gives the keys their turns until limit records are dealt, and returns those. Some may have
// been dropped, and the caller finishes them.
//
// Each run of consecutive offsets may cost a log read. A turn of a large deal therefore takes a
// whole run, and the key then sits out as many turns as it has gained.
func (t *lanes) deal(limit int) (offsets []batch.Offset) {
	for runMax := max(limit/turnsPerDeal, 1); t.first != nil && len(offsets) < limit; {
		n := t.first
		t.first, n.next, n.isInRing, t.inRing = n.next, nil, false, t.inRing-1
		if t.first == nil {
			t.last, n.debt = nil, 0
		}
		if n.debt > 0 {
			n.debt--
		} else {
			before := len(offsets)
			offsets = t.takeRun(n, offsets, min(limit, before+runMax))
			n.debt = int32(max(len(offsets)-before-1, 0))
		}
		t.place(n)
	}
	return offsets
}

// takeRun appends consecutive offsets of a lane to dealt, until that has limit elements.
func (t *lanes) takeRun(n *lane, dealt []batch.Offset, limit int) []batch.Offset {
	for before := len(dealt); len(dealt) < limit && !n.isEmpty() && t.readyAt(n) <= t.now; {
		from := &n.fresh
		if len(n.again) > 0 {
			from = &n.again
		}
		offset := (*from)[0]
		if len(dealt) > before && offset != dealt[len(dealt)-1]+1 {
			break
		}
		*from, t.listed = (*from)[1:], t.listed-1
		if len(*from) == 0 {
			*from = nil
		}
		if from == &n.fresh || t.seats[offset].state == seatInLine {
			t.seats[offset], n.dealt, dealt = seat{n.key, seatDealt}, n.dealt+1, append(dealt, offset)
		}
	}
	return dealt
}

// begin counts the start of a dealt record. It reports whether other records wait for its end.
func (t *lanes) begin(offset batch.Offset) (isExclusive bool) {
	key := t.seats[offset].key
	n := t.byKey[key]
	t.seats[offset], n.dealt, n.running = seat{key, seatRunning}, n.dealt-1, n.running+1
	if key != 0 && t.interval > 0 {
		t.setStart(key, start{t.usedUntil(key) + t.interval, offset})
	}
	return key != 0 && t.rules.Concurrency > 0
}

// refund undoes the start of a record that was never sent, unless its key has started another.
func (t *lanes) refund(offset batch.Offset) {
	key := t.seats[offset].key
	if s, ok := t.recent[key]; ok && s.offset == offset {
		t.recent[key] = start{s.until - t.interval, batch.NoOffset}
		if n := t.byKey[key]; n.restIndex >= 0 {
			heap.Remove(&t.resting, int(n.restIndex))
			t.place(n)
		}
	}
}

func (t *lanes) usedUntil(key uint64) time.Duration {
	s, ok := t.recent[key]
	if !ok {
		s = t.older[key]
	}
	return max(s.until, t.now)
}

func (t *lanes) setStart(key uint64, s start) {
	if t.recent == nil || len(t.recent) >= startsMax {
		t.recent, t.older, t.olderUntil = map[uint64]start{}, t.recent, t.recentUntil
	}
	t.recent[key], t.recentUntil = s, max(t.recentUntil, s.until)
}

// advance sets the time, and reports whether that has ended the rest of a lane.
func (t *lanes) advance(now time.Duration) (hasWoken bool) {
	t.now = max(t.now, now)
	if t.olderUntil <= t.now {
		t.older = nil
	}
	if t.recentUntil <= t.now {
		t.recent = nil
	}
	for len(t.resting) > 0 && t.resting[0].restUntil <= t.now {
		t.place(heap.Pop(&t.resting).(*lane))
		hasWoken = true
	}
	return hasWoken
}

// nextAdvance returns when advance next has something to do, or never.
func (t *lanes) nextAdvance() time.Duration {
	switch {
	case len(t.resting) > 0:
		return t.resting[0].restUntil
	case t.recent != nil:
		return t.recentUntil
	}
	return never
}

// restHeap orders lanes by restUntil.
type restHeap []*lane

func (h restHeap) Len() int           { return len(h) }
func (h restHeap) Less(i, j int) bool { return h[i].restUntil < h[j].restUntil }

func (h restHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].restIndex, h[j].restIndex = int32(i), int32(j)
}

func (h *restHeap) Push(x any) {
	n := x.(*lane)
	n.restIndex, *h = int32(len(*h)), append(*h, n)
}

func (h *restHeap) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	n.restIndex, (*h)[last], *h = -1, nil, (*h)[:last]
	return n
}
