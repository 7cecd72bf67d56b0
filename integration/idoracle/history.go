package idoracle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Time orders the events of all clients. It is positive, and 0 means that the event did not happen.
type Time = time.Duration

// Kind is what an operation does.
type Kind string

// These are the kinds of operations.
const (
	Put    Kind = "put"
	Cancel Kind = "cancel"
	// CancelPrefix is a bulk command. Unless it is acknowledged, it may have stopped halfway.
	CancelPrefix Kind = "cancel prefix"
)

// Op is an operation on a schedule ID, including all its retries.
type Op struct {
	Kind Kind
	ID   string // or the prefix
	// Value is unique among all puts.
	Value string
	// Rule is the recurrence of a put, or empty. A put may continue a record with the same rule.
	Rule string
	// PendingUntil is a time until which the record is certainly pending, if no other operation
	// interferes. For a recurring record, it concerns the last run.
	PendingUntil Time
	// In a transaction, Invoked and Acked are the times of the commit.
	Invoked, Acked Time
	// IsAborted is set if the operation was never sent, or its transaction was never committed.
	IsAborted bool
	// Stream names the sequence of one producer in one partition, or is empty. The acknowledgement
	// of an operation implies those of the stream's earlier operations.
	Stream string
	// Transaction names the transaction, or is empty.
	Transaction string
	// Door describes the client, for reports.
	Door string
}

// Run identifies one delivery of a record. A redriven copy is the same run.
type Run struct{ Value, Position string }

// Job is a run as a plain consumer has read it at the end.
type Job struct {
	Run
	Partition int32
	Offset    int64
}

// Attempt is a job that a worker has received.
type Attempt struct {
	Run
	Group string
	// Began and Ended are the times of the fetch.
	Began, Ended Time
	// Succeeded is set if the worker has tried to complete the job, and Confirmed is the time at
	// which the server confirmed that.
	Succeeded bool
	Confirmed Time
	// Door describes the worker and its response, for reports.
	Door string
}

// Note is an event that appears in reports, but is not checked.
type Note struct {
	ID, Text string
	At       Time
}

// Group is a queue that existed before the first operation.
type Group struct {
	Name     string
	IsUnique bool
}

// History is what the clients of one topic have seen, up to the end of all jobs.
type History struct {
	Groups []Group
	// ReplacesJobs is the topic's config chronos.schedule.replace.jobs.
	ReplacesJobs bool
	// Ops has the operations of each stream in their order.
	Ops []Op
	// Jobs has the jobs of each partition in their order.
	Jobs     []Job
	Attempts []Attempt
	Notes    []Note
	// Recovered is a time after all operations, at which no server was still working on one.
	Recovered Time
}

func (o *Op) concerns(id string) bool {
	return o.ID == id || o.Kind == CancelPrefix && strings.HasPrefix(id, o.ID)
}

// String describes the operation without its times.
func (o *Op) String() string {
	words := strings.Fields(fmt.Sprint(o.Kind, " ", cmp.Or(o.Value, o.ID), " ", o.Rule))
	return fmt.Sprintf("%s (%s)", strings.Join(words, " "), o.Door)
}

// Describe returns all events of an ID, one on each line.
func (h *History) Describe(id string) string {
	type event struct {
		at   Time
		text string
	}
	events, values := []event{{h.Recovered, "recovered"}}, map[string]bool{}
	for _, o := range h.Ops {
		if !o.concerns(id) {
			continue
		}
		values[o.Value] = true
		text := fmt.Sprint(&o, " ", o.Stream, ": ", o.outcome())
		if o.PendingUntil > o.Invoked {
			text += fmt.Sprintf(", pending until %.6f", o.PendingUntil.Seconds())
		}
		events = append(events, event{o.Invoked, text})
	}
	for _, a := range h.Attempts {
		if values[a.Value] {
			events = append(events, event{a.Began, fmt.Sprintf("    %s gets %s at %s by %.6f (%s)",
				a.Group, a.Value, a.Position, a.Ended.Seconds(), a.Door)})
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
		fmt.Fprintf(&text, "%11.6f %s\n", e.at.Seconds(), e.text)
	}
	for _, j := range h.Jobs {
		if values[j.Value] {
			fmt.Fprintf(&text, "partition %d, offset %d: %s at %s\n", j.Partition, j.Offset, j.Value,
				j.Position)
		}
	}
	return text.String()
}

func (o *Op) outcome() string {
	switch {
	case o.IsAborted:
		return "aborted"
	case o.Acked == 0:
		return "unanswered"
	}
	return fmt.Sprintf("acknowledged at %.6f", o.Acked.Seconds())
}
