package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// This file has the header values that data pipelines send, and that brokers before version 0.4.0
// refuse: nulls, negative delays, and times in microseconds or nanoseconds. Such a broker may read
// what this one stores, so a staged record has the plain equivalent of each; see Control.Normalize.

// A number is a time in a finer unit only within these bounds, which start in the year 2001 and end
// in 2286 and 2255. That leaves out .NET's ticks, Windows' file times, and the numbers near the
// largest int64, which stand for "never".
const (
	minUnixMicros, maxUnixMicros = maxPlausibleMs, 10 * maxPlausibleMs
	minUnixNanos, maxUnixNanos   = 1000 * maxPlausibleMs, 9000 * maxPlausibleMs
)

// finerTime parses Unix microseconds or nanoseconds, decimal or big-endian. It rounds up.
func finerTime(v []byte) (at UnixMs, ok bool) {
	var n int64
	if v = valueOf(v); allDigits(v) {
		n, _ = strconv.ParseInt(string(v), 10, 64) // An overflow gives the largest int64.
	} else if isBinary(v) {
		n = int64(binary.BigEndian.Uint64(v))
	}
	switch {
	case n >= minUnixMicros && n < maxUnixMicros:
		return UnixMs((n + 999) / 1000), true
	case n >= minUnixNanos && n < maxUnixNanos:
		return UnixMs((n + 999_999) / 1_000_000), true
	default:
		return 0, false
	}
}

// timeOf parses the value of a header of the given kind, with parse or else as a finer time.
func (c *Control) timeOf(
	kind controlKind, v []byte, parse func([]byte) (UnixMs, string),
) (UnixMs, string) {
	at, reason := parse(v)
	if reason == "" {
		return at, ""
	}
	at, ok := finerTime(v)
	if !ok {
		return 0, reason
	}
	c.lenient |= kind
	return at, ""
}

// negativeISO matches an ISO 8601 duration in which each number is negative or zero, as Java and
// Debezium print it: PT-1M-30S.
var negativeISO = regexp.MustCompile(`^(?i)P(T?(-[0-9.,]+|0+([.,]0+)?)[A-Z])+$`)

// negativeDelay reports whether a delay has a minus sign. If so, reason is the rejection reason, or
// "" if the delay would be valid without the sign. A program that subtracts the current time from
// an unset time therefore still gets an error.
func negativeDelay(v []byte) (hasSign bool, reason string) {
	var magnitude string
	switch v = valueOf(v); {
	case isBinary(v):
		ms := int64(binary.BigEndian.Uint64(v))
		if ms >= 0 {
			return false, ""
		}
		magnitude = strconv.FormatUint(-uint64(ms), 10)
	case len(v) > maxDelayBytes || !isText(v):
		return false, ""
	case bytes.HasPrefix(v, []byte("-")):
		magnitude = strings.ReplaceAll(string(v[1:]), " -", " ") // PostgreSQL: -1 days -02:00:00
	case !isISODuration(string(v)) || !bytes.Contains(v, []byte("-")):
		return false, ""
	case negativeISO.Match(v):
		magnitude = strings.ReplaceAll(string(v), "-", "")
	}
	if _, _, reason := parseDelay([]byte(magnitude)); reason != "" {
		return true, quoted(v) + " is malformed, or too far below zero; write " + wantDelay
	}
	return true, ""
}

// ParseDueDelay is like ParseDelay, for the delay until a due time. A negative delay counts as 0.
func ParseDueDelay(text string, now UnixMs) (time.Duration, error) {
	d, err := ParseDelay(text, now)
	if err == nil {
		return d, nil
	}
	switch hasSign, reason := negativeDelay([]byte(text)); {
	case !hasSign:
		return 0, err
	case reason != "":
		return 0, errors.New(reason)
	}
	return 0, nil
}

// setDelay parses the value of chronos-schedule-delay into c, and returns the rejection reason.
func (c *Control) setDelay(v []byte) (reason string) {
	c.HasDelay = true
	if c.Delay, c.delayIsPlain, reason = parseDelay(v); reason != "" {
		if hasSign, why := negativeDelay(v); hasSign {
			c.lenient, reason = c.lenient|kindDelay, why
		}
	}
	ms := c.Delay.Milliseconds()
	c.delayIsPlain = c.delayIsPlain && ms >= minPlausibleMs/10 && ms < minPlausibleMs
	return reason
}

// isAbsentIfNull reports whether a null header of this kind counts as absent. A cancellation that
// has lost its ID must not reach consumers as an ordinary record, so it is rejected.
func (k controlKind) isAbsentIfNull() bool { return k != 0 && k != kindCancel }

const nullCancelReason = "is null; write the schedule ID to cancel, or leave the header out"

// Normalize returns the headers h, from which c was parsed with names, in the form that every
// version reads as c. It removes null control headers and a zone that only local times needed, and
// writes times and delays that only this version accepts as decimal milliseconds. It returns h
// itself if there is nothing to change.
func (c *Control) Normalize(h RawHeaders, names ControlNames) RawHeaders {
	if c.lenient|c.nulls == 0 {
		return h
	}
	out := RawHeaders{Bytes: make([]byte, 0, len(h.Bytes))}
	_ = h.Each(func(name, value []byte) bool { // ParseControl has checked the framing.
		if names.Match(name) {
			kind := names.kindOf(name)
			if value == nil || kind&c.lenient == kindTz {
				return true
			}
			if kind&c.lenient != 0 {
				value = strconv.AppendInt(nil, c.millisecondsOf(kind), 10)
			}
		}
		out.Bytes = appendBytes(appendBytes(out.Bytes, name), value)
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
