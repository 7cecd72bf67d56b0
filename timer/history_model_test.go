package timer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file compares the history of each ID of an optionsHistory with what really happened. Unlike
// the schedule, the model knows the true order of all appends to both logs.

const (
	modelIDs = 8
	weekMs   = 7 * 24 * 3_600_000
)

func keepAWeek() int64 { return weekMs }

// witness has what the schedule itself has appended.
type witness struct {
	commands   map[Offset][]staging.Command
	deliveries map[entry.Position]*witnessedDelivery // a later one replaces one that a crash lost
}

type witnessedDelivery struct {
	history.Event
	id     string
	before Offset // the end of the staging log at the time
}

func (h *optionsHistory) startWitness() {
	h.witness = witness{map[Offset][]staging.Command{}, map[entry.Position]*witnessedDelivery{}}
	h.operator.count = map[string]int{}
	h.onCommand = func(b batch.Batch) {
		commands, err := staging.ReadCommands(slices.Clone(b))
		h.must(err)
		h.witness.commands[b.BaseOffset()] = commands
	}
}

// witnessDelivery is called before the batch of a delivery is appended.
func (h *optionsHistory) witnessDelivery(d staging.Delivered, id string) {
	h.witness.deliveries[d.Position] = &witnessedDelivery{
		id: id, before: h.staging.End(),
		Kind: history.Delivered, Time: h.now(), Position: d.Position, Due: d.Due, Offset: h.partitionLog.End() + d.Offset,
	}
}

// witnessCrash forgets what the logs have lost.
func (h *optionsHistory) witnessCrash() {
	for o := range h.witness.commands {
		if o >= h.staging.End() {
			delete(h.witness.commands, o)
		}
	}
	for p, d := range h.witness.deliveries {
		d.before = min(d.before, h.staging.End())
		if d.Offset >= h.partitionLog.End() {
			delete(h.witness.deliveries, p)
		}
	}
}

// handOver lets the schedule follow, so that a replay finds the deliveries in flight, and lead again.
func (h *optionsHistory) handOver() {
	stagingEnd, err := h.staging.Flush()
	h.must(err)
	partitionEnd, err := h.partitionLog.Flush()
	h.must(err)
	h.must(h.s.AwaitRecovery(h.t.Context()))
	h.must(h.s.Follow(stagingEnd, partitionEnd))
	h.write()
	h.commit()
	h.must(h.s.CatchUp())
	h.epoch++
	h.s.Lead(h.s.LastDeliveryMs())
	h.reopened()
}

// life follows the pending record of one ID.
type life struct {
	events    []history.Event
	record    *modelRecord // nil if none is pending
	key       entry.Key
	scheduled UnixMs
	isSent    bool // the run of key is delivered
	isPaused  bool
}

func (l *life) add(kind history.Kind, flags history.Flags, at Offset, newDue UnixMs) {
	if l.record.every > 0 {
		flags |= history.Recurs
	}
	l.events = append(l.events, history.Event{
		Kind: kind, Flags: flags, Position: l.key.Position, Due: l.key.Due, NewDue: newDue, Offset: at,
	})
}

func (l *life) end(kind history.Kind, flags history.Flags, at Offset) {
	l.add(kind, flags, at, 0)
	l.record = nil
}

func (l *life) deliver(e history.Event) {
	l.isSent = true
	if l.record.every > 0 {
		e.Flags = history.Recurs
	} else {
		l.record = nil
	}
	l.events = append(l.events, e)
}

func (l *life) stage(a *modelRecord, at Offset) {
	switch {
	case a.cancel != "" && l.record == nil:
		l.events = append(l.events, history.Event{Kind: history.CancelMissed, Offset: at})
	case a.cancel != "":
		l.end(history.Cancelled, 0, at)
	default:
		if l.record != nil {
			l.end(history.Replaced, 0, at)
		}
		l.record, l.scheduled, l.isSent, l.isPaused = a, a.first, false, false
		l.key = entry.Key{Due: a.staged, Epoch: a.epoch, Offset: at}
		l.add(history.Accepted, 0, at, 0)
		l.events[len(l.events)-1].Expire = a.expire
	}
}

func (l *life) command(c *staging.Command, at Offset) {
	switch {
	case l.record == nil || c.Key.Position != l.key.Position:
	case c.Op == staging.OpEnd:
		l.end(history.Ended, 0, at)
	case c.Op == staging.OpNext:
		l.key.Occurrence++
		l.key.Due = l.scheduled + l.record.every
		if l.key.Due != c.Due {
			l.add(history.RunsMissed, 0, at, c.Due)
		}
		l.key.Due, l.scheduled, l.isSent = c.Due, c.Due, false
	case c.Key.Due != l.key.Due:
	case c.Op == staging.OpExpire:
		l.end(history.Expired, 0, at)
	case c.Op == staging.OpSkip:
		l.skip(c, at)
	case c.Op == staging.OpPauseRecord && !l.isPaused:
		l.add(history.Paused, history.ByOperator, at, 0)
		l.isPaused = true
	case c.Op == staging.OpResumeRecord && l.isPaused:
		l.add(history.Resumed, history.ByOperator, at, 0)
		l.isPaused = false
	case c.Op == staging.OpCancel:
		l.end(history.Cancelled, history.ByOperator, at)
	case c.Op == staging.OpMove && c.Due != l.key.Due:
		if !l.isSent {
			l.add(history.Moved, history.ByOperator, at, c.Due)
		}
		l.key.Due = c.Due
	}
}

func (l *life) skip(c *staging.Command, at Offset) {
	flags := history.Recurs
	if c.Cause == staging.CausePaused {
		flags |= history.WhilePaused
	}
	if last := &l.events[len(l.events)-1]; last.Kind == history.RunSkipped && last.Flags == flags {
		last.NewDue = c.Due
	} else {
		l.add(history.RunSkipped, flags, at, c.Due)
	}
	l.key.Due, l.scheduled = c.Due, c.Due
}

// isSameHistory ignores the order of a delivery and a pause or resumption, which the logs do not show.
func isSameHistory(got, want []history.Event) bool {
	for _, kinds := range [][]history.Kind{{history.Delivered}, {history.Paused, history.Resumed}} {
		isLeftOut := func(e history.Event) bool { return slices.Contains(kinds, e.Kind) }
		if !slices.Equal(slices.DeleteFunc(slices.Clone(got), isLeftOut), slices.DeleteFunc(slices.Clone(want), isLeftOut)) {
			return false
		}
	}
	return true
}

// trueHistory returns the events of an ID. Only its deliveries have times.
func (h *optionsHistory) trueHistory(id string) []history.Event {
	var deliveries []*witnessedDelivery
	for _, d := range h.witness.deliveries {
		if d.id == id {
			deliveries = append(deliveries, d)
		}
	}
	slices.SortFunc(deliveries, func(a, b *witnessedDelivery) int { return cmp.Compare(a.Offset, b.Offset) })
	h.pad(h.staging.End())
	var l life
	for i, a := range append(slices.Clone(h.log), nil) {
		at := Offset(i)
		for ; len(deliveries) > 0 && deliveries[0].before <= at; deliveries = deliveries[1:] {
			l.deliver(deliveries[0].Event)
		}
		switch {
		case a == nil:
			for _, c := range h.witness.commands[at] {
				l.command(&c, at)
			}
		case a.sentCommand != nil:
			l.command(&a.Command, at)
		case a.id+a.cancel == id:
			l.stage(a, at)
		}
	}
	return l.events
}

// verifyHistory checks the history of an idle schedule, and that of a rebuilt index.
func (h *optionsHistory) verifyHistory() {
	h.t.Helper()
	for name, s := range map[string]*Schedule{"the schedule": h.s, "a rebuilt index": h.rebuiltCopy()} {
		for i := range modelIDs {
			id := fmt.Sprintf("id-%d", i)
			got, err := s.History(id, history.Unbounded)
			h.must(err)
			for i := range got.Events {
				h.operator.count[got.Events[i].Kind.String()+" event"]++
				if got.Events[i].Kind != history.Delivered {
					got.Events[i].Time = 0
				}
			}
			if want := h.trueHistory(id); !isSameHistory(got.Events, want) || got.Since != h.now()-weekMs {
				h.t.Fatalf("%s has this history of %s since %d ms ago:\n%s\nwant:\n%s", name, id, h.now()-got.Since,
					formatEvents(got.Events), formatEvents(want))
			}
		}
	}
}

// rebuiltCopy returns a second schedule of the fixture's logs, which must not be stepped.
func (w *fixture) rebuiltCopy() *Schedule {
	w.t.Helper()
	o := w.s.o
	o.Partition, o.FS, o.Resources = 6, nil, nil
	w.must(w.index.Drop(6))
	s, err := Open(o)
	w.must(err)
	return s
}

func formatEvents(events []history.Event) string {
	var lines []string
	for _, e := range events {
		lines = append(lines, fmt.Sprintf("%+v", e))
	}
	return strings.Join(lines, "\n")
}
