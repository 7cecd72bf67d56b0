package timetext

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// minPlausibleMs is 26 April 1970. Any number below it is taken for a mistake:
	// Unix seconds have ten digits until the year 2286, and an unset time is 0.
	minPlausibleMs = 10_000_000_000
	// maxPlausibleMs is the year 33658. Unix microseconds are above it since 2001.
	maxPlausibleMs = 1_000_000_000_000_000
	// maxDecimalDigits keeps a decimal within int64.
	maxDecimalDigits = 18
	// bigEndianBytes is the size of a binary time.
	bigEndianBytes = 8

	wantTime = "milliseconds (like 1767225600000), or RFC 3339 with a zone " +
		"(like 2026-01-01T00:00:00Z)"
)

// ParseTime parses a time that does not come from a header, with the syntax of chronos-schedule-ts.
// The error text is suitable for users.
func ParseTime(text string) (clock.UnixMs, error) {
	at, reason := End([]byte(text))
	if reason == "" {
		return at, nil
	}
	if at, ok := FinerTime([]byte(text)); ok {
		return at, nil
	}
	return 0, errors.New(reason)
}

// Due parses decimal Unix milliseconds, a date and time with a UTC offset, or 8-byte
// big-endian milliseconds. It rounds up to whole milliseconds. reason is the rejection reason, or
// "" on success.
//
// The formats do not overlap. A value of only digits is decimal, so 8 digits are rejected as a time
// in 1970. isBinary identifies big-endian values.
func Due(v []byte) (due clock.UnixMs, reason string) {
	v = Unwrap(v)
	switch {
	case len(v) == 0:
		return 0, "has no value; write " + wantTime
	case allDigits(v):
		return parseDecimalTime(v)
	case isBinary(v):
		ms := int64(binary.BigEndian.Uint64(v))
		if isPlausible(ms) {
			return clock.UnixMs(ms), ""
		}
		return 0, implausible(ms, fmt.Sprintf("8 bytes big-endian, read as %d,", ms))
	default:
		return parseDateTime(v)
	}
}

// End parses chronos-schedule-expire-ts and -until. Unlike Due, it does not suggest
// chronos-schedule-delay when the value is a duration.
func End(v []byte) (clock.UnixMs, string) {
	end, reason := Due(v)
	v = Unwrap(v)
	if reason == "" || len(v) > maxDelayBytes || allDigits(v) {
		return end, reason
	}
	if _, ok := durationOf(string(v)); ok {
		reason = Quoted(v) + " is a duration, and this is a point in time; write " + wantTime
	}
	return 0, reason
}

func parseDecimalTime(v []byte) (clock.UnixMs, string) {
	digits := bytes.TrimLeft(v, "0")
	if len(digits) > maxDecimalDigits {
		return 0, Quoted(v) + tooLargeReason
	}
	if ms := decimal(digits); !isPlausible(ms) {
		return 0, implausible(ms, Quoted(v))
	}
	return clock.UnixMs(decimal(digits)), ""
}

func isPlausible(ms int64) bool { return ms >= minPlausibleMs && ms < maxPlausibleMs }

// IsUnixSeconds reports whether n has the ten digits of a current time in Unix seconds.
func IsUnixSeconds(n int64) bool { return n >= minPlausibleMs/10 && n < minPlausibleMs }

// implausible says why ms cannot have been meant as Unix milliseconds.
func implausible(ms int64, shown string) string {
	switch {
	case ms < 0:
		return shown + " is negative; write " + wantTime
	case IsUnixSeconds(ms):
		return fmt.Sprintf("%s looks like Unix seconds; write milliseconds (%d000), "+
			"or RFC 3339 with a zone", shown, ms)
	case ms < minPlausibleMs:
		return shown + " would be a time in early 1970 and is not plausible; write " + wantTime
	default:
		return shown + tooLargeReason
	}
}

// tooLargeReason ends the rejection reason for a number that FinerTime does not accept either.
const tooLargeReason = " is too large for Unix milliseconds, and is not plausible as " +
	"microseconds or nanoseconds; write " + wantTime

// parseDateTime reads a date and time with its offset.
func parseDateTime(v []byte) (clock.UnixMs, string) {
	t, ok := rfc3339(v)
	if !ok {
		var mistake string
		if t, mistake = printedTime(string(v)); mistake != "" {
			return 0, Quoted(v) + mistake + "; write " + wantTime
		}
	}
	ms := t.UnixMilli()
	if t.Nanosecond()%int(time.Millisecond) != 0 {
		ms++ // Round up, so that delivery is never early.
	}
	if ms < minPlausibleMs {
		return 0, Quoted(v) + " is before May 1970, as if the time were not set; write " + wantTime
	}
	return clock.UnixMs(ms), ""
}

// rfc3339 is the fast path for the most common format. It adds checks, because package time is
// lenient. printedTime handles all other input.
func rfc3339(v []byte) (time.Time, bool) {
	const dateTime, zone = "2006-01-02T15:04:05", "+01:00"
	n := len(v)
	if n <= len(dateTime) || v[13] != ':' || bytes.IndexByte(v, ',') >= 0 {
		return time.Time{}, false
	}
	if v[n-1] != 'Z' {
		z := v[max(n-len(zone), len(dateTime)):]
		if len(z) != len(zone) || z[1] > '2' || z[1] == '2' && z[2] > '3' || z[4] > '5' {
			return time.Time{}, false
		}
	}
	var t time.Time
	err := t.UnmarshalText(v)
	return t, err == nil
}

// allDigits reports whether v is one or more ASCII digits.
func allDigits(v []byte) bool {
	for _, c := range v {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(v) > 0
}

func isDigits(s string) bool { return allDigits([]byte(s)) }

// isPrintable reports whether v is printable ASCII.
func isPrintable(v []byte) bool {
	for _, c := range v {
		if c < ' ' || c >= 0x7f {
			return false
		}
	}
	return true
}

// decimal returns the value of at most maxDecimalDigits digits.
func decimal(digits []byte) int64 {
	var n int64
	for _, c := range digits {
		n = n*10 + int64(c-'0')
	}
	return n
}

// A number is a time in a finer unit only within these bounds, which start in the year 2001 and end
// in 2286 and 2255. That leaves out .NET's ticks, Windows' file times, and the numbers near the
// largest int64, which stand for "never".
const (
	minUnixMicros, maxUnixMicros = maxPlausibleMs, 10 * maxPlausibleMs
	minUnixNanos, maxUnixNanos   = 1000 * maxPlausibleMs, 9000 * maxPlausibleMs
)

// FinerTime parses Unix microseconds or nanoseconds, decimal or big-endian. It rounds up.
func FinerTime(v []byte) (at clock.UnixMs, ok bool) {
	var n int64
	if v = Unwrap(v); allDigits(v) {
		n, _ = strconv.ParseInt(string(v), 10, 64) // An overflow gives the largest int64.
	} else if isBinary(v) {
		n = int64(binary.BigEndian.Uint64(v))
	}
	switch {
	case n >= minUnixMicros && n < maxUnixMicros:
		return clock.UnixMs((n + 999) / 1000), true
	case n >= minUnixNanos && n < maxUnixNanos:
		return clock.UnixMs((n + 999_999) / 1_000_000), true
	default:
		return 0, false
	}
}

// Local parses a date and a time of day without a UTC offset, as if they were in UTC.
func Local(v []byte) (wall clock.UnixMs, ok bool) {
	text := string(Unwrap(v))
	if text == "" {
		return 0, false
	}
	if _, mistake := printedTime(text); mistake != noZoneMistake {
		return 0, false
	}
	wall, reason := parseDateTime([]byte(text + "Z"))
	return wall, reason == ""
}
