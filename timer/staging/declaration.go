package staging

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// Declaration describes a job (a recurring record with a schedule ID) as its producer sent it.
// Brokers exchange it as JSON. timer/DESIGN.md explains how a repeated declaration is handled.
type Declaration struct {
	// Rule is a digest of the interval or cron, the zone, the count, the start and the end.
	Rule string `json:"rule"`
	// First is the time of chronos-schedule-ts, or entry.Never.
	First UnixMs `json:"first"`
	// Content is a digest of the key, the value, the headers that are delivered, the overlap policy,
	// the jitter window and the maximum lateness. It is empty if a batch declares the ID with
	// different contents.
	Content string `json:"content"`
	// Untraced is like Content without the headers that describe only one request, and is empty if the
	// record has none. Content keeps them, as do the digests that are stored.
	Untraced string `json:"untraced,omitempty"`
	// These fields spell out what Rule covers.
	Times      Timetable `json:"times,omitzero"`
	Count      int32     `json:"count,omitempty"`
	Until      UnixMs    `json:"until,omitempty"`       // or entry.Never
	LocalFirst UnixMs    `json:"local_first,omitempty"` // see batch.Control.LocalDue
	// WantsState is set if a batch has different records with the ID. The lookup then returns
	// Running.Of.
	WantsState bool `json:"wants_state,omitempty"`
	// Key is a digest of the key, and is empty without one.
	Key string `json:"key,omitempty"`
	// Adopts asks for the state of the same record, if that waits for another partition. Any other
	// pending record counts as unchanged.
	Adopts bool `json:"adopts,omitempty"`
}

// HasContentOf reports whether two declarations have the same content, apart from trace headers and
// message IDs.
func (d Declaration) HasContentOf(other Declaration) bool {
	return cmp.Or(d.Untraced, d.Content) == cmp.Or(other.Untraced, other.Content)
}

// These are the names, and the prefixes of the names, of the headers that tracing libraries add.
// Brokers that differ in them can only take an unchanged declaration for a changed one.
var (
	traceHeaders = []string{
		"traceparent", "tracestate", "baggage", "b3", "uber-trace-id", "x-amzn-trace-id",
		"x-cloud-trace-context", "grpc-trace-bin", "sentry-trace", "newrelic", "elasticapmtraceparent",
		"elastic-apm-traceparent", "sw8", "x-dynatrace", "dtdtracetaginfo",
	}
	tracePrefixes = []string{
		"x-b3-", "uberctx-", "ot-tracer-", "ot-baggage-", "x-datadog-", "dd-pathway-ctx", "sw8-",
		"x-instana-", "x_instana_",
	}
)

// isRequestHeader reports whether a header differs between two requests with the same declaration.
func isRequestHeader(name []byte) bool {
	isMessageID := batch.ControlNames{NoSchedules: true}.Match(name) || batch.IsAcceptedHeader(name)
	return isMessageID || isTraceHeader(name)
}

func isTraceHeader(name []byte) bool {
	lower := strings.ToLower(string(name))
	return slices.Contains(traceHeaders, lower) ||
		slices.ContainsFunc(tracePrefixes, func(p string) bool { return strings.HasPrefix(lower, p) })
}

// Continues reports whether d continues the job of an earlier declaration, which means that the job
// keeps its run times. The rule must be the same, and the first time must be absent or the same.
func (d Declaration) Continues(earlier Declaration) bool {
	return d.Rule == earlier.Rule && d.keepsFirst(earlier)
}

// ruleDigest computes Declaration.Rule. Brokers of different versions compare the digests of a
// declaration, so the bytes that they cover must never change.
func ruleDigest(c *batch.Control) string {
	p := append(strconv.AppendInt(make([]byte, 0, 128), int64(c.Every), 10), ' ')
	p = append(appendQuoted(p, c.Cron), ' ')
	p = append(appendQuoted(p, c.Tz), ' ')
	p = append(strconv.AppendInt(p, int64(c.Count), 10), ' ')
	p = append(strconv.AppendBool(p, c.HasUntil), ' ')
	if p = strconv.AppendInt(p, int64(c.Until), 10); c.Start != 0 {
		p = strconv.AppendInt(append(p, ' '), int64(c.Start), 10)
	}
	return hexOf(sha256.Sum256(p))
}

// appendQuoted is like strconv.AppendQuote, but faster for text that needs no escapes.
func appendQuoted(dst, text []byte) []byte {
	for _, c := range text {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return strconv.AppendQuote(dst, string(text))
		}
	}
	return append(append(append(dst, '"'), text...), '"')
}

func hexOf(sum [sha256.Size]byte) string {
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], sum[:])
	return string(text[:])
}

func declarationOf(rec batch.Record, c *batch.Control, timeHeader string) (Declaration, error) {
	d := Declaration{
		Rule: ruleDigest(c), First: entry.Never, Count: c.Count, Until: entry.Never,
		Times: Timetable{Every: c.Every, Cron: string(c.Cron), Tz: string(c.Tz), Start: c.Start},
	}
	if c.HasTs {
		d.First, d.LocalFirst = c.Due, c.LocalDue
	}
	if c.HasUntil {
		d.Until = c.Until
	}
	if rec.Key != nil {
		d.Key = hexOf(sha256.Sum256(rec.Key))
	}
	var err error
	isTraced := false
	d.Content, err = contentDigest(rec, c, timeHeader, func(name []byte) bool {
		isTraced = isTraced || isRequestHeader(name)
		return false
	})
	if err == nil && isTraced {
		d.Untraced, err = contentDigest(rec, c, timeHeader, isRequestHeader)
	}
	return d, err
}

// contentDigest computes Declaration.Content without the headers that omits selects.
func contentDigest(
	rec batch.Record, c *batch.Control, timeHeader string, omits func(name []byte) bool,
) (string, error) {
	var scratch [sha256.Size]byte
	content := sha256.New()
	add := func(key, value []byte) {
		for _, p := range [...][]byte{key, value} {
			prefix := append(strconv.AppendBool(scratch[:0], p == nil), ' ')
			content.Write(append(strconv.AppendInt(prefix, int64(len(p)), 10), ' '))
			content.Write(p)
		}
	}
	add(rec.Key, rec.Value)
	err := rec.EachHeader(func(name, value []byte) bool {
		if !dropHeader(name, true) && (timeHeader == "" || string(name) != timeHeader) && !omits(name) {
			add(name, value)
		}
		return true
	})
	// Absent options add nothing, as in the digest that version 0.6.0 computes.
	if c.Overlap != batch.OverlapAllow || c.Jitter != 0 {
		content.Write(fmt.Appendf(nil, "%s %d", c.Overlap, c.Jitter))
	}
	if c.MaxLateness != 0 {
		content.Write(fmt.Appendf(nil, " late %d", c.MaxLateness))
	}
	return hexOf([sha256.Size]byte(content.Sum(scratch[:0]))), err
}

// Declaration returns the declaration of a staged recurring record with the given options.
func (r *Record) Declaration(options *ScheduleOptions) (Declaration, error) {
	rec := withoutDecision(r.Record, &r.Decision)
	c, err := ParseControl(rec, options.controlNames())
	if err != nil {
		return Declaration{}, err
	}
	return declarationOf(rec, &c, string(options.TimeHeader))
}

// controlNames are the names under which the record's schedule headers were read.
func (opts *ScheduleOptions) controlNames() batch.ControlNames {
	return batch.ControlNames{Ts: string(opts.TimeHeader), NoMessageIDs: true}
}

// withoutDecision returns a staged record as its producer sent it.
func withoutDecision(rec batch.Record, d *Decision) batch.Record {
	rec.Headers.Count--
	rec.Headers.Bytes = rec.Headers.Bytes[:len(rec.Headers.Bytes)-d.headerBytes()]
	return rec
}

// Declarations maps the schedule IDs of one batch to their declarations. That of an ID has no Rule
// if the batch has a cancellation or a single record for it.
type Declarations map[string]Declaration

// Changed returns d with a content that no pending record has, so that it always replaces one.
func (d Declaration) Changed() Declaration {
	d.Content, d.Untraced = "", ""
	return d
}

// Add adds the next record of the batch.
func (all Declarations) Add(rec batch.Record, c *batch.Control, timeHeader string) (err error) {
	id, d := c.ID, Declaration{}
	switch {
	case c.Cancel != nil:
		id = c.Cancel
	case c.ID == nil:
		return nil
	case c.Recurs():
		if d, err = declarationOf(rec, c, timeHeader); err != nil {
			return err
		}
	}
	if before, ok := all[string(id)]; ok {
		d = before.then(d)
	}
	all[string(id)] = d
	return nil
}

// then returns the form in which d and the next record with its ID are looked up together.
func (d Declaration) then(next Declaration) Declaration {
	switch isRepeated := d.Rule == next.Rule && d.First == next.First && d.HasContentOf(next); {
	case isRepeated && !d.WantsState:
		return next
	case d.Rule == "" || next.Rule == "":
		next = Declaration{}
	}
	next.WantsState = true
	return next.Changed()
}

// DeclarationsOf returns the declarations of a staged batch.
func DeclarationsOf(b batch.Batch) (Declarations, error) {
	all := Declarations{}
	for w := Walk(b); ; {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return all, err
		}
		options, err := d.Options()
		if err != nil {
			return nil, err
		}
		rec, _, err := batch.ParseRecord(b[e.At : e.At+e.Length])
		if err != nil {
			return nil, err
		}
		rec = withoutDecision(rec, &d)
		c := batch.Control{ID: options.ID, Cancel: options.Cancel}
		if e.Flags.Has(entry.Recurs) {
			// A record with headers that only an earlier version accepted just replaces the job.
			if parsed, err := ParseControl(rec, options.controlNames()); err == nil {
				c = parsed
			}
		}
		if err := all.Add(rec, &c, string(options.TimeHeader)); err != nil {
			return nil, err
		}
	}
}

// Running is the state of the pending job that a declaration continues. Brokers exchange it as
// JSON.
type Running struct {
	// IsSame is set if the declaration changes nothing. It is dropped unless Ends is set too.
	IsSame bool `json:"same,omitempty"`
	// Due is the time of the next run.
	Due UnixMs `json:"due,omitempty"`
	// Left is the number of remaining runs, or 0 if there is no count.
	Left int32 `json:"left,omitempty"`
	// Cron and Tz are copied from the job's Recurrence, which preserves the origin of an interval of
	// calendar days.
	Cron string `json:"cron,omitempty"`
	Tz   string `json:"tz,omitempty"`
	// Jitter is the job's jitter. Due includes its offset, unless an operator has set Due (IsMoved).
	Jitter  Jitter `json:"jitter,omitzero"`
	IsMoved bool   `json:"moved,omitempty"`
	// Scheduled is the time by the rule of a run that IsMoved.
	Scheduled UnixMs `json:"scheduled,omitempty"`
	// Home is the partition of the series, which the new record keeps unless it ChangesKey. The
	// accepting partition clears it if that is its own.
	Home       *int32 `json:"home,omitempty"`
	ChangesKey bool   `json:"changes_key,omitempty"`
	// IsPaused is set if an operator has paused the job.
	IsPaused bool `json:"paused,omitempty"`
	// Restarts is set if the ID has no series to continue, so that at most a pause is inherited.
	Restarts bool `json:"restarts,omitempty"`
	// IsRetimed is set if the declaration has another timetable. With HasOwnTime, its next run is that
	// of a new record without a delay, and it inherits only Left and the pause.
	IsRetimed  bool `json:"retimed,omitempty"`
	HasOwnTime bool `json:"own_time,omitempty"`
	// Ends is set if the declaration's count or end time leaves no run. Memory, unless it is nil, then
	// takes the place of the record.
	Ends   bool   `json:"ends,omitempty"`
	Memory *Ended `json:"memory,omitempty"`
	// HasEnded is set if the record has had its last run before the declaration.
	HasEnded bool `json:"ended,omitempty"`
	// Appended is the append time of a recurring record that the declaration changes, or 0.
	Appended UnixMs `json:"appended,omitempty"`
	// Of, in response to WantsState, is the declaration of the record that was found. The other fields
	// are then that record's own, or its Memory if it HasEnded.
	Of *Declaration `json:"of,omitempty"`
}

// IsHeld reports whether the lookup has stopped the runs of the record that is replaced.
func (r *Running) IsHeld() bool { return !r.IsSame && !r.Restarts && !r.HasEnded }

// inheritPause keeps a paused job paused when a declaration replaces it.
func (d *Decision) inheritPause(job *Running, options *ScheduleOptions) {
	if job.IsPaused && options.Recur.recurs() {
		d.Flags |= FlagPaused
	}
}

// Check validates a Running that another broker has sent.
func (r Running) Check() error {
	if r.Left < 0 || r.Due < 0 || r.Due == entry.Never || len(r.Cron)+len(r.Tz) > optionBytesMax {
		return fmt.Errorf("a recurring job is out of range: due at %d, %d runs left", r.Due, r.Left)
	}
	if r.Home != nil && (*r.Home < 0 || *r.Home == math.MaxInt32) {
		return fmt.Errorf("a recurring job is in the partition %d", *r.Home)
	}
	if m := r.Memory; m != nil && len(m.Times.Cron)+len(m.Times.Tz) > optionBytesMax {
		return fmt.Errorf("an ended recurring record has a rule of %d bytes", len(m.Times.Cron))
	}
	if r.Of != nil && r.HasEnded && r.Memory == nil {
		return errors.New("an ended recurring record has no rule")
	}
	if !r.Jitter.isValid() {
		return fmt.Errorf("a recurring job has the offset %v in a jitter window of %v", r.Jitter.Offset,
			r.Jitter.Window)
	}
	if r.Cron == "" {
		return nil
	}
	_, err := recur.Parse(r.Cron, r.Tz)
	return err
}

// onlyMessageID returns the options of a record that has no effect, but uses up its message ID.
func onlyMessageID(id []byte) ScheduleOptions {
	options := noOptions
	options.MessageID = id
	return options
}

// continueJob adjusts a declaration's decision and options to continue a running job. An unchanged
// declaration is dropped. A changed one inherits the next due time and the remaining count. If its
// jitter window has changed, its own offset replaces the job's.
func (d *Decision) continueJob(job Running, options *ScheduleOptions) error {
	if job.HasOwnTime && !job.Ends {
		options.Recur.Count = job.Left
		d.stayHome(&job, options)
		return d.setOptions(*options)
	}
	d.Flags &^= flagsClockEpoch | FlagDueNow
	if job.Ends {
		return d.end(&job, options)
	}
	if job.IsSame {
		*options = onlyMessageID(options.MessageID)
		d.Action, d.Due, d.options, d.unchanged = ActionDrop, d.Appended, nil, true
		d.id = nil
		return d.setOptions(*options)
	}
	d.Due, options.Recur.Count = job.Due, job.Left
	d.stayHome(&job, options)
	if jitter := &options.Recur.Jitter; jitter.Window == job.Jitter.Window {
		*jitter = job.Jitter
	} else if !job.IsMoved {
		d.Due = d.Due.Add(jitter.Offset - job.Jitter.Offset)
	}
	if job.IsMoved && job.Scheduled != 0 {
		options.Scheduled = job.Scheduled.Add(options.Recur.Jitter.Offset - job.Jitter.Offset)
	}
	if job.Cron != "" {
		options.Recur.Cron, options.Recur.Tz, options.Recur.Every = job.Cron, job.Tz, 0
	}
	return d.setOptions(*options)
}
