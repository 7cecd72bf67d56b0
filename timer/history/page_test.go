package history

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// busyID returns the raw events of an ID that is replaced, moved, delivered and cancelled many times. Some of
// the moves and cancellations come too late. The clock stands still or steps back.
func busyID(rng *rand.Rand, records int) (raw []Event) {
	staged, delivered, pending := Offset(0), Offset(0), Offset(-1)
	add := func(kind Kind, offset, record Offset, due, newDue UnixMs) {
		e := from(at(offset, kind, record, 0), due, newDue)
		e.Time = UnixMs(rng.IntN(3))
		raw = append(raw, e)
	}
	for range records {
		staged++
		if pending >= 0 {
			add(Replaced, staged, pending, 50, 0)
		}
		pending = staged
		add(Accepted, staged, pending, 50, 0)
		if rng.IntN(3) == 0 {
			continue
		}
		due := UnixMs(50)
		staged++
		if rng.IntN(2) == 0 {
			add(Moved, staged, pending, 50, 60)
			due = UnixMs(50 + 10*rng.IntN(2))
		}
		staged++
		if rng.IntN(2) == 0 {
			add(Cancelled, staged, pending, due, 0)
		}
		add(Delivered, delivered, pending, due, 0)
		delivered, pending = delivered+1, -1
	}
	return raw
}

func TestPagesHaveEachEventOnce(t *testing.T) {
	const readBytesMax = 1 << 20
	id := []byte("busy")
	for _, changeMax := range []int{1, 5, 2000} {
		rng := rand.New(rand.NewPCG(1, uint64(changeMax)))
		raw := busyID(rng, 1500)
		j, m := newJournal()
		for i, e := range raw {
			j.Add(&Raw{ID: id, Event: e})
			j.Add(nth(i, 100))
			if rng.IntN(changeMax) == 0 || i == len(raw)-1 {
				must(t, j.Flush(m))
			}
		}
		resolve := func(raw []Event) []Event { return Resolve(raw, func(entry.Position) bool { return false }) }
		var got []Event
		for before, hasMore := Unbounded, true; hasMore; {
			m.read = 0
			found, isCut, err := j.Lookup(m, id, before)
			must(t, err)
			if m.read > readBytesMax || len(found) > 2*(classChunksMax+laterEventsMax) {
				t.Fatalf("a lookup has read %d bytes, and returned %d events", m.read, len(found))
			}
			events := slices.DeleteFunc(resolve(found), func(e Event) bool { return !before.Has(&e) })
			page, passed, isTruncated := Merge([][]Event{Newest(events)})
			for i := range passed {
				before = before.Without(&passed[i])
			}
			got, hasMore = append(page, got...), len(page) > 0 && (isCut || isTruncated || len(events) > len(page))
		}
		if want := resolve(raw); !slices.Equal(got, want) {
			t.Errorf("with changes of %d events, the pages have %d events, want %d", changeMax, len(got), len(want))
		}
	}
}

// The origin would otherwise appear on the next page, as a cancellation that has found nothing.
func TestAPageTakesTheOriginOfItsCancellation(t *testing.T) {
	other := append([]Event{at(5, Cancelled, 1, Elsewhere)},
		slices.Repeat([]Event{at(6, Delivered, 1, 0)}, EventsMax-1)...)
	for i := range other {
		other[i].Partition = 1
	}
	page, passed, isTruncated := Merge([][]Event{{at(1, Accepted, 1, 0), at(4, CancelMissed, 0, Forwarded)}, other})
	if !slices.Equal(page, other) || passed[0].Kind != CancelMissed || !isTruncated {
		t.Errorf("the page has %d events, and has passed %+v; truncated: %v", len(page), passed[0], isTruncated)
	}
}
