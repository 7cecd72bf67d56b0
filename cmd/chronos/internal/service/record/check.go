package record

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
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
	// MayContinue leaves it to the leader whether the cron of a declaration is a new one, for which
	// the rules are stricter.
	MayContinue bool
}

// Result is the prediction for one record. It computes due times on demand, because the HTTP API
// gets them from the leader.
type Result struct {
	Control batch.Control // the options that take effect
	IsPast  bool          // the due time and its jitter window have passed
	now     clock.UnixMs
	staged  batch.Batch
}

// Check predicts what the leader of a topic does with a new record at now. An error wraps ErrNoKey
// or a *batch.ControlError, and the result then has what Check has found before it.
func Check(r Record, t Topic, now clock.UnixMs) (out Result, err error) {
	if r.Key == nil && t.NeedsKeys {
		return out, ErrNoKey
	}
	out.now = now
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
	out.staged, _, err = staging.Stage(nil, r.Encoded, staging.Plan{
		Now: now, MaxDelay: t.MaxDelay, InflateLimit: len(r.Encoded), Names: t.Names,
		MayContinue: r.MayContinue,
	})
	out.IsPast = c.HasTs && c.Due < now && c.Due.Add(c.Jitter)-1 <= now
	return out, err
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

// Encode returns a batch of one record.
func Encode(fields batch.RecordFields) (batch.Batch, error) {
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(fields); err != nil {
		return nil, err
	}
	return builder.Build(nil)
}
