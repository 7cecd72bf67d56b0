package batch

import (
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// This file has the header values that data pipelines send: nulls, negative delays, and times in
// microseconds or nanoseconds. A staged record has the plain equivalent of each, with which a
// repeated declaration is compared; see Control.Normalize.

// timeOf parses the value of a header of the given kind, with parse or else as a finer time.
func (c *Control) timeOf(
	kind controlKind, v []byte, parse func([]byte) (UnixMs, string),
) (UnixMs, string) {
	at, reason := parse(v)
	if reason == "" {
		return at, ""
	}
	at, ok := timetext.FinerTime(v)
	if !ok {
		return 0, reason
	}
	c.lenient |= kind
	return at, ""
}

// setDelay parses the value of chronos-schedule-delay into c, and returns the rejection reason.
func (c *Control) setDelay(v []byte) (reason string) {
	c.HasDelay = true
	c.Delay, c.delayIsPlain, reason = timetext.Delay(v)
	if reason != "" {
		if hasSign, why := timetext.NegativeDelay(v); hasSign {
			c.lenient, reason = c.lenient|kindDelay, why
		}
	}
	c.delayIsPlain = c.delayIsPlain && timetext.IsUnixSeconds(c.Delay.Milliseconds())
	return reason
}

// isAbsentIfNull reports whether a null header of this kind counts as absent. A cancellation that
// has lost its ID must not reach consumers as an ordinary record, so it is rejected.
func (k controlKind) isAbsentIfNull() bool { return k != 0 && k != kindCancel }

const nullCancelReason = "is null; write the schedule ID to cancel, or leave the header out"

// Normalize returns the headers h, from which c was parsed with names, in the form that every
// version reads as c. It removes null control headers, the parent and a zone that only local times
// needed, and writes times and delays that only this version accepts as decimal milliseconds. It
// returns h itself if there is nothing to change.
func (c *Control) Normalize(h RawHeaders, names ControlNames) RawHeaders {
	if c.lenient|c.nulls == 0 {
		return h
	}
	out := RawHeaders{Bytes: make([]byte, 0, len(h.Bytes))}
	_ = h.Each(func(name, value []byte) bool { // ParseControl has checked the framing.
		if names.Match(name) {
			kind := names.kindOf(name)
			if value == nil || kind&c.lenient&(kindTz|kindParent) != 0 {
				return true
			}
			if kind&c.lenient != 0 {
				value = strconv.AppendInt(nil, c.millisecondsOf(kind), 10)
			}
		}
		out.Bytes = AppendBytes(AppendBytes(out.Bytes, name), value)
		out.Count++
		return true
	})
	return out
}

// millisecondsOf returns the value of a header that holds a time or the delay.
func (c *Control) millisecondsOf(kind controlKind) int64 {
	if kind == kindDelay {
		return c.Delay.Milliseconds()
	}
	return int64(*c.instant(kind))
}
