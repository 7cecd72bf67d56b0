package history

import (
	"math"
	"slices"
)

// This file divides a history into pages, from new to old. A page ends at log offsets, which all
// replicas share. Times would not do, because many events can have one, and a clock may step back.

// Bounds selects the events of a partition that earlier pages have not had. It holds, for each
// class, the lowest offset on those pages. The values are sent between brokers.
type Bounds [classNotes]Offset

// Unbounded selects all events.
var Unbounded = Bounds{math.MaxInt64, math.MaxInt64, math.MaxInt64}

// Has reports whether the bounds select the event.
func (b Bounds) Has(e *Event) bool { return e.Offset < b[e.Kind.class()] }

// Without returns the bounds that leave out the event and the later ones of its class.
func (b Bounds) Without(e *Event) Bounds {
	b[e.Kind.class()] = min(b[e.Kind.class()], e.Offset)
	return b
}

// sharesCause reports whether one record or one batch of commands has caused both events. No bound
// can separate them.
func (e *Event) sharesCause(other *Event) bool {
	return e.Kind != Delivered && other.Kind != Delivered && e.Partition == other.Partition &&
		e.Offset == other.Offset
}

// Newest returns as many of a partition's resolved events as Merge needs for one page.
func Newest(events []Event) []Event {
	start := max(len(events)-EventsMax-1, 0)
	for start > 0 && events[start].sharesCause(&events[start-1]) {
		start--
	}
	return events[start:]
}

// Merge combines the resolved events of a topic's partitions, each oldest first. The page has the
// newest EventsMax of them, and those that belong to these. passed also has the events that the
// page hides, and which no later page may show.
func Merge(partitions [][]Event) (page, passed []Event, isTruncated bool) {
	all := inOrder(partitions)
	// needs has, for each event, the index of the oldest one that must be on its page.
	needs, isHidden := make([]int, len(all)), make([]bool, len(all))
	previous := map[int32]int{}
	for i := range all {
		needs[i] = i
		if at, ok := previous[all[i].Partition]; ok && all[i].sharesCause(&all[at]) {
			needs[i] = at
		}
		previous[all[i].Partition] = i
	}
	// A cancellation that took effect in another partition has not missed.
	for i := range all {
		if all[i].Kind != Cancelled || !all[i].Flags.Has(Elsewhere) {
			continue
		}
		if at := origin(all, &all[i]); at >= 0 {
			all[at].Flags &^= Forwarded // It is the origin of no other event.
			isHidden[at], needs[max(i, at)] = true, min(needs[max(i, at)], i, at)
		}
	}
	start := len(all)
	for needed := start; start > needed || start > 0 && len(page) < EventsMax; {
		start--
		if needed = min(needed, needs[start]); !isHidden[start] {
			page = append(page, all[start])
		}
	}
	slices.Reverse(page)
	return page, all[start:], start > 0
}

// inOrder returns the events of all partitions, oldest first.
func inOrder(partitions [][]Event) (events []Event) {
	partitions = slices.Clone(partitions)
	for {
		next := -1
		for i, list := range partitions {
			if len(list) > 0 && (next < 0 || comesFirst(&list[0], &partitions[next][0])) {
				next = i
			}
		}
		if next < 0 {
			return events
		}
		events, partitions[next] = append(events, partitions[next][0]), partitions[next][1:]
	}
}

// comesFirst orders the events of different partitions. A partition learns of a cancellation or
// replacement after the partition that has accepted it.
func comesFirst(a, b *Event) bool {
	return a.Time < b.Time || a.Time == b.Time && !a.Flags.Has(Elsewhere) && b.Flags.Has(Elsewhere)
}

// origin returns the index of the forwarded cancellation that is nearest in time to its effect in
// another partition, or -1. The clocks of the two leaders may differ.
func origin(events []Event, effect *Event) (at int) {
	distance := func(e *Event) UnixMs { return max(e.Time-effect.Time, effect.Time-e.Time) }
	at = -1
	for i := range events {
		e := &events[i]
		if e.Kind == CancelMissed && e.Flags.Has(Forwarded) && e.Partition != effect.Partition &&
			(at < 0 || distance(e) < distance(&events[at])) {
			at = i
		}
	}
	return at
}
