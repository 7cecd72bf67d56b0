package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// at returns an event with the given offset and time, of the record at a staging offset.
func at(n Offset, kind Kind, record Offset, flags Flags) Event {
	return Event{Kind: kind, Flags: flags, Time: UnixMs(n), Offset: n, Position: entry.Position{Offset: record}, Due: 50}
}

func from(e Event, due, newDue UnixMs) Event {
	e.Due, e.NewDue = due, newDue
	return e
}

func text(events []Event) string {
	var words []string
	for _, e := range events {
		words = append(words, fmt.Sprintf("%s:%d", e.Kind, e.Position.Offset))
		if e.Flags.Has(Unsure | NotFound) {
			words = append(words, "unsure")
		}
		if e.NewDue != 0 {
			words = append(words, fmt.Sprintf("%d-%d", e.Due, e.NewDue))
		}
	}
	return strings.Join(words, " ")
}

func TestResolve(t *testing.T) {
	accepted, lost := at(1, Accepted, 1, 0), Unsure|NotFound
	for want, raw := range map[string][]Event{
		"accepted:1 delivered:1 cancel_missed:0": {
			accepted, at(2, Cancelled, 1, 0), at(9, Delivered, 1, 0), at(2, CancelMissed, 0, 0), accepted,
		},
		"accepted:1 delivered:1 accepted:2": {
			accepted, at(2, Accepted, 2, 0), at(2, Replaced, 1, 0), at(9, Delivered, 1, 0),
		},
		"accepted:1 moved:1 40-50 delivered:1": {
			from(accepted, 40, 0), from(at(2, Moved, 1, NotFound), 40, 50), from(at(3, Moved, 1, NotFound), 30, 50),
			from(at(4, Moved, 1, 0), 50, 60), at(9, Delivered, 1, 0),
		},
		"accepted:1 replaced:1 accepted:2":       {accepted, at(2, Accepted, 2, Unsure)},
		"accepted:1 cancelled:1 cancel_missed:0": {accepted, at(2, CancelMissed, 0, Unsure), at(3, CancelMissed, 0, Unsure)},
		"cancel_missed:0 unsure":                 {at(2, CancelMissed, 0, Unsure)},
		"accepted:1 cancelled:1": {
			accepted, at(2, Replaced, 1, Elsewhere|lost), at(3, Cancelled, 2, Elsewhere|lost), at(4, Expired, 1, lost),
		},
		"expired:1": {at(4, Expired, 1, lost)},
		"paused:1 run_skipped:1 10-30 resumed:1 run_skipped:1 30-50 delivered:1": {
			at(2, Paused, 1, Recurs), from(at(3, RunSkipped, 1, Recurs|WhilePaused), 10, 20),
			from(at(4, RunSkipped, 1, Recurs|WhilePaused), 20, 30), at(5, Resumed, 1, Recurs),
			from(at(6, RunSkipped, 1, Recurs), 30, 50), at(9, Delivered, 1, 0),
		},
	} {
		for range 2 {
			if got := text(Resolve(raw, func(entry.Position) bool { return false })); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			slices.Reverse(raw)
		}
	}
}

func TestMergeKeepsOneEventOfAForwardedCancellation(t *testing.T) {
	other := []Event{at(1, Accepted, 1, 0), at(19, Cancelled, 1, Elsewhere)} // This leader's clock is behind.
	other[0].Partition, other[1].Partition = 1, 1
	missed := []Event{at(20, CancelMissed, 0, Forwarded), at(30, CancelMissed, 0, Forwarded)}
	got, _, isTruncated := Merge([][]Event{missed, other})
	if text(got) != "accepted:1 cancelled:1 cancel_missed:0" || got[2].Time != 30 || isTruncated {
		t.Errorf("got %+v", got)
	}
	many := append(slices.Repeat([]Event{at(1, Delivered, 1, 0)}, EventsMax), at(2, Cancelled, 1, 0))
	if got, _, isTruncated = Merge([][]Event{many}); !isTruncated || !slices.Equal(got, many[1:]) {
		t.Errorf("%d events are left; truncated: %v", len(got), isTruncated)
	}
}
