package staging

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// ScheduleOptions holds the optional parts of a Decision, which most records lack. They are copied
// from the record's headers when it is accepted, so that replay never parses headers.
type ScheduleOptions struct {
	// ID is the schedule ID by which the pending record can be replaced or cancelled. It may be empty.
	ID []byte
	// Cancel is the schedule ID to cancel. It is only set with ActionCancel.
	Cancel []byte
	// Expire is the time after which the record is dropped instead of delivered, or entry.Never.
	Expire UnixMs
	// Recur is the rule of a recurring record.
	Recur Recurrence
	// TimeHeader is the name of the topic's custom due-time header, if the record used it. Delivery
	// removes that header like a control header.
	TimeHeader []byte
	// MessageID is the ID used for deduplication. It may be empty.
	MessageID []byte
	// Superseded lists the other partitions in which this record replaces or cancels a record.
	Superseded []SupersededRef
	// Owner is set by decoding, if the record recurs and its decision names the producer.
	Owner StoredOwner
	// ExtraRunOf is the schedule ID of the recurring record of which this single record is an extra
	// run. Recur then has only that record's overlap policy, and ID is empty. A detached record has
	// its own ID here; see KeepDue.
	ExtraRunOf []byte
	// Voids says where the record also ends the jobs that were delivered with its ID.
	Voids Voids
	// Home is the partition of the record's series, if an edit was sent to another one. The record
	// never runs here, and waits until Home has adopted it.
	Home *int32
	// Scheduled, unless it is 0, is the time by the rule of a first run that an operator had moved
	// before an edit.
	Scheduled UnixMs
}

// Recurrence specifies when a recurring record is delivered. The zero value means that the record
// does not recur.
type Recurrence struct {
	Cron  string        // cron expression or recur.EveryDays text; empty if Every is set
	Tz    string        // time zone of Cron; empty means UTC
	Every time.Duration // interval in whole milliseconds; 0 if Cron is set
	Count int32         // maximum number of deliveries; 0 means no limit
	Until UnixMs        // latest allowed due time without the jitter, or entry.Never

	Overlap batch.Overlap
	Jitter  Jitter
	// MaxLateness is the delay beyond which a run is skipped, in whole milliseconds; 0 means no limit.
	MaxLateness time.Duration
}

// recurs reports whether r is the rule of a recurring record.
func (r *Recurrence) recurs() bool { return r.Cron != "" || r.Every != 0 }

// isExtended reports whether the recurrence needs a decision of version 3.
func (r *Recurrence) isExtended() bool {
	return r.Overlap != batch.OverlapAllow || r.Jitter.Window != 0 ||
		r.Cron != "" && recur.IsExtended(r.Cron)
}

// HasUntil reports whether the recurrence has an end time.
func (r *Recurrence) HasUntil() bool { return r.Until != entry.Never }

// rule computes the next occurrence from the previous one.
type rule interface {
	NextAfterDelivery(prev, now UnixMs) (next UnixMs, ok bool)
}

// rule returns the rule by which the next time is computed.
func (r Recurrence) rule() (rule, error) {
	if r.Cron == "" {
		return recur.Every(r.Every), nil
	}
	return recur.Parse(r.Cron, r.Tz)
}

// Next returns the due time of occurrence n, given that occurrence n-1 was scheduled at before and
// delivered at now. Occurrences between these times are skipped, so an outage causes only one late
// delivery. ok is false if the recurrence has ended. before and due include the jitter.
func (r Recurrence) Next(n entry.Occurrence, before, now UnixMs) (due UnixMs, ok bool, err error) {
	if r.Count > 0 && int64(n) >= int64(r.Count) || n == math.MaxInt32 {
		return 0, false, nil
	}
	rule, err := r.rule()
	if err != nil {
		return 0, false, err
	}
	// The rule and the end time apply to times without the jitter.
	offset := UnixMs(r.Jitter.Offset.Milliseconds())
	due, ok = rule.NextAfterDelivery(before-offset, now-offset)
	return due + offset, ok && due <= r.Until, nil
}

// CountRuns counts the run that is due at from, and the later ones before a time. Each run of a
// cron expression takes one from budget. It returns 0 if it cannot tell.
func (r Recurrence) CountRuns(from, before UnixMs, budget *int) (n int) {
	rule, err := r.rule()
	if err != nil || !r.recurs() || before <= from {
		return 0
	}
	if r.Cron == "" {
		return int((before-from-1)/UnixMs(r.Every.Milliseconds())) + 1
	}
	offset := UnixMs(r.Jitter.Offset.Milliseconds())
	for due, ok := from-offset, true; ok && due < before-offset; n++ {
		*budget--
		if *budget < 0 {
			return 0
		}
		due, ok = rule.NextAfterDelivery(due, due)
	}
	return n
}

// runsMax is the number of due times that Runs returns at most.
const runsMax = 5

// Runs returns the next due times of a record, if each run is delivered on time but not before now.
// The first is occurrence n, which is due at due and was scheduled for scheduled. A later run that
// is due after expire is left out.
func (r Recurrence) Runs(n entry.Occurrence, due, scheduled, now, expire UnixMs) []UnixMs {
	runs := []UnixMs{due}
	for r.recurs() && len(runs) < runsMax {
		n++
		next, ok, err := r.Next(n, scheduled, max(due, now))
		if err != nil || !ok || next > expire { // A schedule also ends the recurrence after an error.
			break
		}
		runs, due, scheduled = append(runs, next), next, next
	}
	return runs
}

// These bits in the first byte of the encoded options indicate which fields follow, in this order.
const (
	optID byte = 1 << iota
	optCancel
	optExpire
	optCron
	optEvery
	optTimeHeader
	optMessageID
	optSuperseded
)

// noOptions is the value for a record without schedule options.
var noOptions = ScheduleOptions{Expire: entry.Never, Recur: Recurrence{Until: entry.Never}}

// HasExpire reports whether the record expires.
func (opts *ScheduleOptions) HasExpire() bool { return opts.Expire != entry.Never }

// isNone reports whether no option is set.
func (opts *ScheduleOptions) isNone() bool {
	return opts.ID == nil && opts.Cancel == nil && opts.Expire == entry.Never &&
		!opts.Recur.recurs() && opts.TimeHeader == nil && opts.MessageID == nil &&
		opts.ExtraRunOf == nil
}

// optionBytesMax limits the size of the encoded options, and so of each string in them.
const optionBytesMax = math.MaxUint16

var errOptionsTooLong = fmt.Errorf(
	"%w: its control headers exceed the combined limit of 65,535 bytes", batch.ErrInvalid)

// append appends the encoded options. It appends nothing if no option is set.
func (opts *ScheduleOptions) append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0)
	text := func(bit byte, p []byte) {
		dst[at] |= bit
		dst = binary.AppendUvarint(dst, uint64(len(p)))
		dst = append(dst, p...)
	}
	if len(opts.ID) > 0 {
		text(optID, opts.ID)
	}
	if len(opts.Cancel) > 0 {
		text(optCancel, opts.Cancel)
	}
	if opts.Expire != entry.Never {
		dst[at] |= optExpire
		dst = binary.AppendVarint(dst, int64(opts.Expire))
	}
	switch r := &opts.Recur; {
	case r.Cron != "":
		text(optCron, []byte(r.Cron))
		text(optCron, []byte(r.Tz))
	case r.Every > 0:
		dst[at] |= optEvery
		dst = binary.AppendUvarint(dst, uint64(r.Every.Milliseconds()))
	}
	if dst[at]&(optCron|optEvery) != 0 {
		dst = binary.AppendUvarint(dst, uint64(opts.Recur.Count))
		dst = binary.AppendVarint(dst, int64(opts.Recur.Until))
	}
	if len(opts.TimeHeader) > 0 {
		text(optTimeHeader, opts.TimeHeader)
	}
	if len(opts.MessageID) > 0 {
		text(optMessageID, opts.MessageID)
	}
	if len(opts.Superseded) > 0 {
		dst[at] |= optSuperseded
		dst = appendSuperseded(dst, opts.Superseded)
	}
	if dst[at] == 0 {
		return dst[:at]
	}
	return dst
}

// appendExtension appends the fields that follow the other options in a decision of version 3.
func (r *Recurrence) appendExtension(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(r.Overlap))
	dst = binary.AppendUvarint(dst, uint64(r.Jitter.Window.Milliseconds()))
	return binary.AppendUvarint(dst, uint64(r.Jitter.Offset.Milliseconds()))
}

func (r *Recurrence) readExtension(d *varint.Reader) (ok bool) {
	r.Overlap = batch.Overlap(d.Unsigned(uint64(batch.OverlapSkip)))
	r.Jitter.Window = time.Duration(d.Unsigned(everyMsMax)) * time.Millisecond
	r.Jitter.Offset = time.Duration(d.Unsigned(everyMsMax)) * time.Millisecond
	return r.Jitter.isValid()
}

// decodeOptions decodes the output of ScheduleOptions.append, followed by that of appendExtension
// from version 3 on, by the owner from version 4 on, by that of appendRunControls from version 5
// on, by that of appendInherited in version 7, and by Voids from version 6 on. The byte slices in
// the result alias p.
func decodeOptions(p []byte, version byte) (ScheduleOptions, error) {
	opts := noOptions
	if len(p) == 0 {
		return opts, nil
	}
	d := varint.NewReader(p)
	has := d.Byte()
	if has&optID != 0 {
		opts.ID = d.Text(optionBytesMax)
	}
	if has&optCancel != 0 {
		opts.Cancel = d.Text(optionBytesMax)
	}
	if has&optExpire != 0 {
		opts.Expire = UnixMs(d.Signed())
	}
	if has&optCron != 0 {
		opts.Recur.Cron = string(d.Text(optionBytesMax))
		opts.Recur.Tz = string(d.Text(optionBytesMax))
	}
	if has&optEvery != 0 {
		opts.Recur.Every = time.Duration(d.Unsigned(everyMsMax)) * time.Millisecond
	}
	if has&(optCron|optEvery) != 0 {
		opts.Recur.Count = int32(d.Unsigned(math.MaxInt32))
		opts.Recur.Until = UnixMs(d.Signed())
	}
	if has&optTimeHeader != 0 {
		opts.TimeHeader = d.Text(optionBytesMax)
	}
	if has&optMessageID != 0 {
		opts.MessageID = d.Text(optionBytesMax)
	}
	if has&optSuperseded != 0 {
		opts.Superseded = readSuperseded(&d)
	}
	isValid := version < decisionVersionExtended || opts.Recur.readExtension(&d)
	if version >= decisionVersionOwned {
		opts.Owner = readOwner(&d)
	}
	if version >= decisionVersionControls {
		opts.readRunControls(&d)
	}
	if version == decisionVersionInherited {
		opts.readInherited(&d)
	}
	if version >= decisionVersionVoids {
		opts.Voids = Voids(d.Unsigned(uint64(VoidsHere | VoidsElsewhere)))
		isDetached := opts.ExtraRunOf != nil && opts.Voids == VoidsHere
		isValid = isValid && (has&(optID|optCancel) != 0 || isDetached)
	} else if version >= decisionVersionExtended {
		isValid = isValid && opts.Recur.recurs() == (opts.ExtraRunOf == nil)
	}
	both := optCron | optEvery
	if !isValid || !d.IsDone() || has&both == both {
		return noOptions, fmt.Errorf("%w: corrupt or unsupported schedule options %x; start the version "+
			"that wrote it, or a newer one",
			ErrBadDecision, p[:min(len(p), 32)])
	}
	return opts, nil
}

// everyMsMax keeps a recurrence's period within a time.Duration.
const everyMsMax = math.MaxInt64 / uint64(time.Millisecond)

// optionsFrom extracts the schedule options from parsed control headers. find is
// Plan.FindSuperseded.
func optionsFrom(c *batch.Control, find func(id string) []SupersededRef) ScheduleOptions {
	opts := noOptions
	opts.ID, opts.Cancel, opts.MessageID = c.ID, c.Cancel, c.MessageID
	opts.findSuperseded(find)
	if c.HasExpire {
		opts.Expire = c.Expire
	}
	opts.Recur.Cron = recur.Normalize(string(c.Cron))
	opts.Recur.Tz, opts.Recur.Every = string(c.Tz), c.Every
	opts.Recur.Count, opts.Recur.Overlap, opts.Recur.MaxLateness = c.Count, c.Overlap, c.MaxLateness
	if c.HasUntil {
		opts.Recur.Until = c.Until
	}
	return opts
}
