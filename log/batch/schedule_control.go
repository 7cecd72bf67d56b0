package batch

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// maxIDBytes is the maximum length of a schedule ID or message ID. It is bounded because an index
// holds the IDs of all pending records. A producer can hash a longer ID.
const maxIDBytes = 255

// Control holds the parsed control headers of a record. Its slices alias the record.
//
// ParseControl returns only valid combinations:
//
//   - At most one of HasTs, HasDelay and Cron is set.
//   - Every and Cron exclude each other.
//   - Tz requires Cron, or an Every of whole days, which then are calendar days, or a local time.
//   - Count, Until, Overlap and MaxLateness require Cron or Every. Expire excludes both.
//   - Start requires Cron, and Parent requires ID.
//   - Cancel excludes everything but MessageID.
type Control struct {
	// These flags report whether Due, Delay, Expire, Count, Until and Jitter are set. Due comes from
	// chronos-schedule-ts or the topic's custom header. A Due in the past is valid and means due now.
	HasTs, HasDelay, HasExpire, HasCount, HasUntil, HasJitter bool
	// Due is the time of chronos-schedule-ts.
	Due UnixMs
	// LocalDue is that time as if it were in UTC if it was a local time, and otherwise 0.
	LocalDue UnixMs
	// Delay is the duration of chronos-schedule-delay: not negative, and in whole
	// milliseconds, rounded up, because nothing may be delivered early. A negative value gives 0.
	Delay time.Duration
	// delayIsPlain is true if Delay was a ten-digit number without a unit, and so may be a Unix time
	// in seconds.
	delayIsPlain bool
	// Expire is the time after which the record must not be delivered.
	Expire UnixMs
	// Jitter is the length of the window after the due time in which the record is delivered, in whole
	// milliseconds. 0 is none.
	Jitter time.Duration

	// Every is the interval of a recurring record, in whole milliseconds, rounded up, and
	// at least MinEvery; 0 is none. The first occurrence is at DueAt.
	Every time.Duration
	// Until is the time after which a recurring record has no more occurrences.
	Until UnixMs
	// Start is the time before which a cron has no occurrences; 0 is none.
	Start UnixMs
	// MaxLateness is the delay beyond which a run is skipped, in whole milliseconds; 0 is none.
	MaxLateness time.Duration
	// Count is the number of occurrences of a recurring record, at least 1.
	Count int32
	// Overlap is the overlap policy of a recurring record.
	Overlap Overlap
	// Cron is the unparsed, non-empty value of chronos-schedule-cron, or nil. Tz is the unparsed name
	// of the time zone for Cron or for the days of Every; nil means UTC.
	Cron, Tz []byte

	// ID is the record's schedule ID, and Cancel is the schedule ID of the pending record to cancel.
	// Each is nil or 1 to 255 bytes, without JSON quotes.
	ID, Cancel []byte
	// Parent is the unparsed value of chronos-schedule-parent, or nil.
	Parent []byte
	// MessageID is the deduplication ID, in the same format. It is nil if the ID was copied from an
	// accepted record; see HeaderMessageAccepted.
	MessageID []byte

	// nulls are the kinds of the null headers, which count as absent. lenient are those of the other
	// values that Normalize rewrites.
	nulls, lenient controlKind
	// halfPairs are the kinds of the IDs that CheckNewIDs refuses.
	halfPairs controlKind
	// local are the kinds of the times that ResolveLocal has yet to convert.
	local controlKind
}

// Overlap says what a share group does with a run of a recurring job while an earlier run is
// unfinished.
type Overlap uint8

// The overlap policies. Their numbers are part of the on-disk format.
const (
	OverlapAllow Overlap = iota // deliver the run
	OverlapWait                 // deliver the run after the earlier runs have finished
	OverlapSkip                 // drop the run
)

// String returns the policy as headers spell it.
func (o Overlap) String() string {
	if o > OverlapSkip {
		return "unknown"
	}
	return [...]string{"allow", "wait", "skip"}[o]
}

// Recurs reports whether the record is delivered more than once.
func (c *Control) Recurs() bool { return c.Every > 0 || c.Cron != nil }

// Schedules reports whether the record has a control header other than the message ID.
func (c *Control) Schedules() bool {
	return c.HasTs || c.HasDelay || c.HasExpire || c.HasCount || c.HasUntil || c.Recurs() ||
		c.HasJitter || c.Tz != nil || c.ID != nil || c.Cancel != nil
}

// DueAt returns the record's first due time if the leader appends it at now. With Every but no ts
// or delay, that is one interval from now; a delay of 0 starts immediately. The caller must compute
// the first due time of a Cron, and of an interval that has a Tz but no ts or delay. The result
// does not include the jitter.
func (c *Control) DueAt(now UnixMs) UnixMs {
	switch {
	case c.HasTs:
		return c.Due
	case c.HasDelay:
		return now.Add(c.Delay)
	default:
		return now.Add(c.Every)
	}
}

// Check rejects a record that could never be delivered if the leader appended it at now: Expire is
// not after the first due time, or Until is before it. It also rejects an Expire within the jitter
// window, because chance would then decide whether the record is delivered.
//
// An end time that has already passed is rejected only if it conflicts with an explicit ts, because
// a producer's retry may arrive late. The caller settles such a record as expired. If the first due
// time depends on a time zone, the caller must compare it with Until.
//
// Check also rejects a delay that looks like a Unix time in seconds, because that test needs the
// current time. The error is a *ControlError.
func (c *Control) Check(now UnixMs) error {
	if c.delayIsPlain {
		if reason := timetext.SecondsReason(c.Delay, now); reason != "" {
			return reject([]byte(HeaderScheduleDelay), reason)
		}
	}
	due := c.DueAt(now)
	cutoff := now // End times up to cutoff are late, not invalid.
	if c.HasTs {
		cutoff = math.MinInt64 // An end before the ts is invalid whenever it arrives.
	}
	if c.HasExpire && c.Expire <= due && c.Expire > cutoff {
		return reject([]byte(HeaderScheduleExpireTs), endReason(c.Expire, due))
	}
	if end := due.Add(c.Jitter); c.HasExpire && c.Expire < end && c.Expire > cutoff {
		return reject([]byte(HeaderScheduleExpireTs), fmt.Sprintf("%d is before the end of the jitter "+
			"window, %d; write a later one, or a shorter %s", c.Expire, end, HeaderScheduleJitter))
	}
	byZone := c.Cron != nil || c.Tz != nil && !c.HasTs && !c.HasDelay
	if c.HasUntil && c.Until < due && c.Until > cutoff && !byZone {
		return reject([]byte(HeaderScheduleUntil), endReason(c.Until, due))
	}
	return nil
}

// endReason returns the rejection reason for an end time that is not after the due time.
func endReason(end, due UnixMs) string {
	return strconv.FormatInt(int64(end), 10) + " is not after the time at which the record is due, " +
		strconv.FormatInt(int64(due), 10) + "; write a later one, or leave it out"
}

// ParseControl parses the control headers of a record. present reports whether there are any. The
// error is a *ControlError for a rejected header, or ErrInvalid for malformed framing. ParseControl
// does not limit how far ahead a due time is, and does not interpret cron expressions or time
// zones. A known header with a null value counts as absent, except for a cancellation. The times
// are valid only after ResolveLocal.
func ParseControl(r Record, names ControlNames) (c Control, present bool, err error) {
	at := 0
	first := names.firstByte()
	var seen seenHeaders
	var accepted acceptedIDs
	for i := range r.Headers.Count {
		var name, value []byte
		if name, value, at = headerAt(r.Headers.Bytes, at); at < 0 {
			return Control{}, present, invalid("header %d of %d is malformed", i, r.Headers.Count)
		}
		if len(name) == 0 || name[0]|caseBit != controlFirstByte && name[0] != first {
			continue
		}
		kind := names.usualKind(name)
		if kind == 0 {
			if !names.Match(name) {
				continue
			}
			kind = names.kindOf(name)
		}
		if value == nil && kind.isAbsentIfNull() {
			c.nulls |= kind
			continue
		}
		if value == nil && kind == kindCancel {
			return Control{}, true, reject(name, nullCancelReason)
		}
		if kind == kindMessageID && accepted.isCopy(r, value) {
			continue
		}
		present = true
		if err := c.apply(kind, name, value, &seen); err != nil {
			return Control{}, true, err
		}
	}
	if c.local != 0 {
		if c.Tz == nil {
			return Control{}, true, seen.noZone
		}
		seen.kinds &^= kindTz // The zone needs no recurrence.
	}
	if err := seen.check(); err != nil {
		return Control{}, true, err
	}
	if c.Tz != nil && c.Every%day != 0 && c.local == 0 {
		return Control{}, true, reject([]byte(HeaderScheduleTz), "has no effect on an interval that is "+
			"not a whole number of days; write days, like P1D, or leave the zone out")
	}
	return c, present, nil
}

// apply parses one control header into c.
func (c *Control) apply(kind controlKind, name, value []byte, seen *seenHeaders) error {
	if kind == 0 {
		return reject(name, unknownReason(string(name)))
	}
	if err := seen.add(kind, name); err != nil {
		return err
	}
	switch reason := c.set(kind, value); {
	case reason == "":
	case !c.setLocal(kind, value):
		return reject(name, reason)
	case seen.noZone == nil:
		seen.noZone = reject(name, reason+", or name the zone in "+HeaderScheduleTz)
	}
	return nil
}

// set parses a header value into c. It returns the rejection reason, or "" on success.
func (c *Control) set(kind controlKind, v []byte) (reason string) {
	switch kind {
	case kindTs:
		c.HasTs = true
		c.Due, reason = c.timeOf(kind, v, timetext.Due)
	case kindDelay:
		reason = c.setDelay(v)
	case kindExpire:
		c.HasExpire = true
		c.Expire, reason = c.timeOf(kind, v, timetext.End)
	case kindUntil:
		c.HasUntil = true
		c.Until, reason = c.timeOf(kind, v, timetext.End)
	case kindStart:
		c.Start, reason = c.timeOf(kind, v, timetext.End)
	case kindLateness:
		c.MaxLateness, reason = parseLateness(v)
	case kindCount:
		c.HasCount = true
		c.Count, reason = timetext.Count(v)
	case kindEvery:
		c.Every, reason = parseEvery(v)
	case kindOverlap:
		c.Overlap, reason = parseOverlap(v)
	case kindJitter:
		c.HasJitter = true
		c.Jitter, _, reason = timetext.Delay(v)
	case kindCron:
		c.Cron, reason = parseText(v, "a cron like 30 9 * * MON-FRI")
	case kindTz:
		c.Tz, reason = parseText(v, "an IANA zone like Europe/Berlin")
	case kindParent:
		c.lenient |= kindParent
		c.Parent, reason = parseText(v, "a job's partition and position, like 2:3.1042.0")
	case kindID:
		c.ID, reason = parseID(v)
	case kindCancel:
		c.Cancel, reason = parseID(v)
	default: // kindMessageID
		c.MessageID, reason = parseID(v)
	}
	if kind&(kindID|kindCancel|kindMessageID) != 0 && timetext.HasHalfPair(v) {
		c.halfPairs |= kind
	}
	return reason
}

// CheckNewIDs refuses an ID in JSON quotes that is not valid Unicode, because it would equal other
// IDs. ParseControl accepts one, because stored records may have it.
func (c *Control) CheckNewIDs() error {
	header := HeaderMessageID
	switch {
	case c.halfPairs == 0:
		return nil
	case c.halfPairs&kindID != 0:
		header = HeaderScheduleID
	case c.halfPairs&kindCancel != 0:
		header = HeaderScheduleCancel
	}
	return reject([]byte(header), `is a JSON string with an escape from \ud800 to \udfff that lacks `+
		"its other half; cut text only between characters, or send the ID without quotes")
}

// parseText accepts any non-empty text. want describes the expected value in the rejection reason.
func parseText(v []byte, want string) ([]byte, string) {
	if v = timetext.Unwrap(v); len(v) == 0 {
		return nil, "has no value; write " + want
	}
	return v, ""
}

// parseOverlap reads a policy in any letter case.
func parseOverlap(v []byte) (Overlap, string) {
	const want = "allow, wait or skip"
	v, reason := parseText(v, want)
	if reason != "" {
		return OverlapAllow, reason
	}
	for policy := range OverlapSkip + 1 {
		if bytes.EqualFold(v, []byte(policy.String())) {
			return policy, ""
		}
	}
	return OverlapAllow, timetext.Quoted(v) + " is not an overlap policy; write " + want
}

// parseID accepts 1 to maxIDBytes arbitrary bytes, with or without JSON quotes.
func parseID(v []byte) ([]byte, string) {
	switch v = WithoutQuotes(v); {
	case len(v) == 0:
		return nil, "has no value; write 1 to 255 bytes"
	case len(v) > maxIDBytes:
		return nil, "has " + strconv.Itoa(len(v)) +
			" bytes; write 1 to 255 bytes, such as a hash of the longer ID"
	default:
		return v, ""
	}
}

// MinLateness is the smallest value of chronos-schedule-max-lateness. Every delivery is a little
// late, so a smaller limit would skip runs by chance.
const MinLateness = time.Second

// parseLateness reads the value of chronos-schedule-max-lateness.
func parseLateness(v []byte) (time.Duration, string) {
	d, _, reason := timetext.Delay(v)
	if reason == "" && d < MinLateness {
		return 0, timetext.Quoted(timetext.Unwrap(v)) + " is less than a second (a number without " +
			"a unit is in milliseconds); write a duration like 30s or 10m"
	}
	return d, reason
}

// MinEvery is the shortest interval of chronos-schedule-every. Each occurrence appends a record to
// the log, indefinitely by default, and one typo (60 for 60s) must not fill a disk. Other
// schedulers have a minimum of a second or a minute. A producer that needs more than ten records a
// second can send them itself.
const MinEvery = 100 * time.Millisecond

// parseEvery reads the value of chronos-schedule-every, which is written as a delay is.
func parseEvery(v []byte) (time.Duration, string) {
	d, _, reason := timetext.Delay(v)
	if reason == "" && d < MinEvery {
		reason = timetext.Quoted(timetext.Unwrap(v)) + " is below the shortest interval; write " +
			MinEvery.String() + " or more"
	}
	return d, reason
}
