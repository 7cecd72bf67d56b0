package idoracle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// String describes the operation without its outcome.
func (o *Op) String() string {
	words := []string{string(o.Kind), cmp.Or(o.Value, o.ID)}
	add := func(has bool, name string, value any) {
		if has {
			words = append(words, fmt.Sprint(name, "=", value))
		}
	}
	add(o.Content != "", "content", o.Content)
	add(o.recurs(), "timetable", o.Rule.Timetable)
	add(o.recurs(), "key", o.Key)
	add(o.Rule.First != 0, "first", seconds(o.Rule.First))
	add(o.Delay != 0, "delay", o.Delay)
	add(o.Rule.Count != 0, "count", o.Rule.Count)
	add(o.Rule.Until != 0, "until", seconds(o.Rule.Until))
	add(o.Overlap != "", "overlap", o.Overlap)
	add(o.Deadline != 0, "deadline", seconds(o.Deadline))
	add(o.MessageID != "", "message", o.MessageID)
	return fmt.Sprintf("%s (%s)", strings.Join(words, " "), o.Door)
}

func (r Run) label() string {
	return fmt.Sprintf("%s at %d/%s", r.Value, r.Partition, r.Position)
}

func seconds(t Time) string { return fmt.Sprintf("%.6f", t.Seconds()) }

// Describe returns all events of an ID, one on each line.
func (h *History) Describe(id string) string {
	type event struct {
		at   Time
		text string
	}
	events, values := []event{{h.Recovered, "recovered"}}, map[string]bool{}
	for _, g := range h.Groups {
		if g.Invoked != 0 {
			events = append(events, event{g.Invoked, g.Name + " begins by " + seconds(g.Acked)})
		}
	}
	for _, o := range h.Ops {
		if o.concerns(id) {
			values[o.Value] = true
			events = append(events, event{o.Invoked, fmt.Sprint(&o, " ", o.Stream, ": ", o.outcome())})
		}
	}
	for _, j := range h.Jobs {
		if values[j.Value] {
			events = append(events, event{j.Appended, "  " + j.describe()})
		}
	}
	for _, a := range h.Attempts {
		if values[a.Value] {
			events = append(events, event{a.Began, "    " + a.describe()})
		}
	}
	for _, n := range h.Notes {
		if n.ID == id {
			events = append(events, event{n.At, n.Text})
		}
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	var text strings.Builder
	for _, e := range events {
		fmt.Fprintf(&text, "%11s %s\n", seconds(e.at), e.text)
	}
	return text.String()
}

func (o *Op) outcome() string {
	text := "acknowledged at " + seconds(o.Acked)
	if o.IsAborted {
		text = "aborted"
	} else if o.Acked == 0 {
		text = "unanswered"
	}
	if o.IsPlain {
		text += ", plain"
	} else if o.IsImmediate {
		text += ", due at once"
	} else if o.PendingUntil > o.Invoked {
		text += ", pending until " + seconds(o.PendingUntil)
	}
	return text
}

func (j *Job) describe() string {
	text := fmt.Sprintf("offset %d has %s, key %q, due %s, epoch %d", j.Offset, j.label(), j.Key,
		seconds(j.Due), j.Epoch)
	if j.IsExtra {
		text += ", an extra run"
	}
	if j.isCopy() {
		text += ", redriven for " + j.RedrivenFor
	}
	return text
}

func (a *Attempt) describe() string {
	return fmt.Sprintf("%s gets %s, offset %d, by %s (%s); it %s at %s, confirmed at %s", a.Group,
		a.label(), a.Offset, seconds(a.Ended), a.Door, a.Verdict, seconds(a.Reported),
		seconds(a.Confirmed))
}
