package record

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// ErrNoKey rejects a record without a key in a compacted topic.
var ErrNoKey = errors.New("the record has no key, which a compacted topic requires")

// Record has the parts of a record that Check reads.
type Record struct {
	Key     []byte
	Headers []batch.Header
	// Encoded is optional, and saves Check a copy. It is an uncompressed batch of only this record.
	Encoded batch.Batch
}

// Warnings says in which ways an accepted record may not do what its producer intends.
type Warnings struct {
	Unscheduled    string // why the server ignores the schedule, and delivers the record at once
	Undeduplicated string // why the server ignores the message ID
	Cron           string // how the cron expression may be meant in another dialect
	IsPast         bool   // the due time and its jitter window have passed
}

// Result is the prediction for one record. It computes due times on demand, because the HTTP API
// gets them from the leader.
type Result struct {
	Control  batch.Control // the options that take effect
	Warnings Warnings
	now      clock.UnixMs
	staged   batch.Batch
}

// Check predicts what the leader of a topic does with a new record at now. An error wraps ErrNoKey
// or a *batch.ControlError, and the result then has what Check has found before it.
func Check(r Record, t Topic, now clock.UnixMs) (out Result, err error) {
	if r.Key == nil && t.NeedsKeys {
		return out, ErrNoKey
	}
	out.now, out.Warnings = now, t.ignored(r.Headers)
	if len(r.Headers) == 0 || t.IsForeign {
		return out, nil
	}
	if r.Encoded == nil {
		r.Encoded, err = Encode(batch.RecordFields{Headers: r.Headers})
		if err != nil {
			return out, err
		}
	}
	parsed, _, err := batch.ParseRecord(r.Encoded.Records())
	if err != nil {
		return out, err
	}
	c, err := staging.ParseControl(parsed, t.Names)
	if err != nil {
		return out, err
	}
	out.Control = c
	if !c.Schedules() {
		return out, nil
	}
	staged, info, err := staging.Stage(nil, r.Encoded, staging.Plan{
		Now: now, MaxDelay: t.MaxDelay, InflateLimit: len(r.Encoded), Names: t.Names,
	})
	out.staged, out.Warnings.Cron = staged, info.Warning
	out.Warnings.IsPast = c.HasTs && c.Due < now && c.Due.Add(c.Jitter)-1 <= now
	return out, err
}

// ignored warns of the control headers that the topic stores as ordinary ones.
func (t *Topic) ignored(headers []batch.Header) (w Warnings) {
	reason := func(isOff bool, kind batch.ControlNames, text string) string {
		isOfKind := func(h batch.Header) bool { return kind.Match([]byte(h.Key)) }
		switch {
		case !isOff && !t.IsForeign, !slices.ContainsFunc(headers, isOfKind):
			return ""
		case t.IsForeign:
			return "the server is not ChronosDB"
		}
		return text
	}
	w.Unscheduled = reason(t.Names.NoSchedules, batch.ControlNames{NoMessageIDs: true},
		"the topic has "+metadata.ConfigScheduleEnable+"=false")
	w.Undeduplicated = reason(t.Names.NoMessageIDs, batch.ControlNames{NoSchedules: true},
		"the topic has "+metadata.ConfigDedupEnable+"=false")
	return w
}

// Due returns the window of the first delivery. Without jitter, both times are the same.
func (r *Result) Due() (first, last clock.UnixMs, err error) {
	first, err = staging.FirstDue(&r.Control, r.now)
	return first, max(first, first.Add(r.Control.Jitter)-1), err
}

// Runs returns the first few due times of an accepted record. With jitter, they are one possible
// outcome, because the leader draws an offset for each record.
func (r *Result) Runs() ([]clock.UnixMs, error) {
	if r.staged == nil {
		return []clock.UnixMs{r.now}, nil
	}
	walker := staging.Walk(r.staged)
	e, d, ok, err := walker.Next()
	if !ok || d.Action != staging.ActionDeliver {
		return []clock.UnixMs{}, err
	}
	options, err := d.Options()
	if err != nil {
		return nil, err
	}
	return options.Recur.Runs(0, e.Due, d.Due, r.now, options.Expire), nil
}

// Lines returns the warnings as a command prints them, given a subject such as "the record". It
// leaves out IsPast, which belongs beside the due time.
func (w Warnings) Lines(subject string) (text string) {
	if w.Unscheduled != "" {
		text += "warning: " + subject + " is delivered at once, because " + w.Unscheduled + "\n"
	}
	if w.Undeduplicated != "" {
		text += "warning: the message ID has no effect, because " + w.Undeduplicated + "\n"
	}
	if w.Cron != "" {
		text += "warning: " + w.Cron + "\n"
	}
	return text
}

// Encode returns a batch of one record.
func Encode(fields batch.RecordFields) (batch.Batch, error) {
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(fields); err != nil {
		return nil, err
	}
	return builder.Build(nil)
}
