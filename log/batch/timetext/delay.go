package timetext

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// minUnixDelayMs is about 31 years. A unitless delay of at least this size is rejected as a Unix
	// timestamp.
	minUnixDelayMs = 1_000_000_000_000
	// maxDelayBytes exceeds the length of any meaningful duration text.
	maxDelayBytes = 64

	wantDelay = "a duration (like 1500ms, 90s or 1h30m), or ISO 8601 (like PT15M)"
)

// ParseDelay parses a duration that does not come from a header. It has the syntax of
// chronos-schedule-delay, but needs a unit, and cannot be negative. The error text is suitable for
// users.
func ParseDelay(text string) (time.Duration, error) {
	if err := CheckUnit(text); err != nil {
		return 0, err
	}
	d, _, reason := Delay([]byte(text))
	if reason != "" {
		return 0, errors.New(reason)
	}
	return d, nil
}

// CheckUnit refuses a number other than 0 without a unit. In a header that means milliseconds,
// because programs compute it, but a person often means seconds.
func CheckUnit(text string) error {
	v := Unwrap([]byte(text))
	switch d, plain, reason := Delay(bytes.TrimPrefix(v, []byte("-"))); {
	case !isBinary(v) && (!plain || d == 0 && reason == ""):
		return nil
	case isBinary(v) || reason != "" || IsUnixSeconds(d.Milliseconds()):
		return errors.New(Quoted(v) + " has no unit, and may be a point in time; write " + wantDelay)
	default:
		return fmt.Errorf("%s has no unit; write one, as in %[2]ss or %[2]sms", Quoted(v), v)
	}
}

// Delay parses decimal milliseconds, 8-byte big-endian milliseconds, or a common textual
// duration. It rounds up to whole milliseconds. plain reports a number without a unit. reason is
// the rejection reason, or "" on success.
func Delay(v []byte) (d time.Duration, plain bool, reason string) {
	v = Unwrap(v)
	switch {
	case len(v) == 0:
		return 0, false, "has no value; write " + wantDelay
	case isBinary(v):
		ms := int64(binary.BigEndian.Uint64(v))
		if reason = delayMsMistake(ms); reason != "" {
			return 0, true, fmt.Sprintf("8 bytes big-endian, read as %d,%s", ms, reason)
		}
		return time.Duration(ms) * time.Millisecond, true, ""
	case allDigits(v):
		digits := bytes.TrimLeft(v, "0")
		if len(digits) > maxDecimalDigits {
			return 0, true, Quoted(v) + " is too long; write " + wantDelay
		}
		ms := decimal(digits)
		if reason = delayMsMistake(ms); reason != "" {
			return 0, true, Quoted(v) + reason
		}
		return time.Duration(ms) * time.Millisecond, true, ""
	case len(v) > maxDelayBytes || !isText(v):
		return 0, false, Quoted(v) + " is not a duration; write " + wantDelay
	}
	s := string(v)
	d, ok := durationOf(s)
	if !ok {
		return 0, false, Quoted(v) + delayMistake(s) + "; write " + wantDelay
	}
	if d < 0 {
		return 0, false, Quoted(v) + " is negative; write " + wantDelay
	}
	if rest := d % time.Millisecond; rest > 0 {
		if d-rest > math.MaxInt64-time.Millisecond {
			return 0, false, Quoted(v) + " is too long; write " + wantDelay
		}
		d += time.Millisecond - rest // Round up, so that delivery is never early.
	}
	return d, false, ""
}

// durationOf parses an ISO 8601 duration, a Go duration, or a format of printedDuration.
func durationOf(s string) (time.Duration, bool) {
	if isISODuration(s) {
		return parseISODuration(s)
	}
	if d, err := time.ParseDuration(s); err == nil {
		return d, true
	}
	return printedDuration(s)
}

// delayMsMistake returns the reason why ms is not a valid delay, or "".
func delayMsMistake(ms int64) string {
	switch {
	case ms < 0:
		return " is negative; write " + wantDelay
	case ms >= minUnixDelayMs:
		return " looks like a point in time, which belongs in chronos-schedule-ts" +
			"; write " + wantDelay
	default:
		return ""
	}
}

const (
	// A Unix time that is mistakenly sent as a delay is usually within this window around now.
	secondsBehind, secondsAhead = 24 * time.Hour, 7 * 24 * time.Hour
	// aboutDays is the tolerance within which a delay counts as a whole number of days. A program that
	// subtracts two clock readings is off by its own running time.
	aboutDays = time.Minute
)

// SecondsReason returns a rejection reason if a unitless delay, read as Unix seconds, is close to
// now. As milliseconds, such a number is about 20 days. Whole days are exempt. An intended delay
// can fall into the rejected range, which is less than 15 minutes wide; it is accepted when written
// with a unit.
func SecondsReason(d time.Duration, now clock.UnixMs) string {
	n := d.Milliseconds()
	at := clock.UnixMs(n * 1000)
	if at < now.Add(-secondsBehind) || at > now.Add(secondsAhead) ||
		(d+aboutDays)%(24*time.Hour) <= 2*aboutDays {
		return ""
	}
	return fmt.Sprintf("\"%d\" looks like Unix seconds, and as milliseconds it is a delay of %d "+
		"days; write the time as chronos-schedule-ts: %d, or %dms if so long a delay is meant",
		n, d/day, at, n)
}

// delayMistake describes why s is not a valid delay, recognizing the most common mistakes.
func delayMistake(s string) string {
	if s == "null" {
		return nullTextMistake
	}
	if whole, fraction, ok := strings.Cut(s, "."); ok && isDigits(whole) && isDigits(fraction) {
		return " has a fraction and no unit"
	}
	if s[0] == '-' && (isDigits(s[1:]) || isISODuration(s[1:])) {
		return " is negative"
	}
	if isISODuration(s) {
		date, _, _ := strings.Cut(s, "T")
		switch {
		case strings.ContainsAny(date, "YMym"):
			return " has years or months, whose length varies"
		case strings.Contains(s, "-"):
			return " is negative"
		}
		return " is not an ISO 8601 duration that is supported"
	}
	if one, two, ok := strings.Cut(s, ":"); ok && isDigits(one) && isDigits(two) {
		return " could be hours and minutes, or minutes and seconds"
	}
	if _, mistake := parseDateTime([]byte(s)); mistake == "" {
		return " is a point in time, which belongs in chronos-schedule-ts"
	}
	return unitMistake(s)
}

// isISODuration reports whether s is meant as an ISO 8601 duration.
func isISODuration(s string) bool {
	return strings.HasPrefix(s, "P") || strings.HasPrefix(s, "p")
}

// isoUnit is one component of an ISO 8601 duration.
type isoUnit struct {
	letter byte
	length time.Duration
}

// A day is always 24 hours, because a delay measures elapsed time and has no time zone.
var (
	isoDateUnits = [...]isoUnit{{'W', 7 * 24 * time.Hour}, {'D', 24 * time.Hour}}
	isoTimeUnits = [...]isoUnit{{'H', time.Hour}, {'M', time.Minute}, {'S', time.Second}}
)

// parseISODuration parses PnW, PnD and PnDTnHnMn.nS. It requires at least one component, in order
// and without repeats. Years and months are allowed only as 0Y and 0M.
func parseISODuration(s string) (time.Duration, bool) {
	s = strings.ToUpper(s)
	date, clock, hasClock := strings.Cut(s[1:], "T")
	date = strings.TrimPrefix(strings.TrimPrefix(date, "0Y"), "0M")
	days, ok := sumISO(date, isoDateUnits[:])
	if !ok || hasClock && clock == "" || date == "" && clock == "" {
		return 0, false
	}
	rest, ok := sumISO(clock, isoTimeUnits[:])
	if !ok || days > math.MaxInt64-rest {
		return 0, false
	}
	return days + rest, true
}

// sumISO adds up components in the order of units; only the last one may have a fraction.
func sumISO(s string, units []isoUnit) (sum time.Duration, ok bool) {
	for _, u := range units {
		end := strings.IndexByte(s, u.letter)
		if end < 0 {
			continue
		}
		number := strings.Replace(s[:end], ",", ".", 1)
		whole, fraction, hasFraction := strings.Cut(number, ".")
		if hasFraction && (s[end+1:] != "" || !isDigits(fraction)) {
			return 0, false
		}
		if hasFraction && u.letter != 'S' {
			part, ok := amountOf(number, u.length)
			return sum + part, ok && isDigits(whole) && sum <= math.MaxInt64-part
		}
		if !isDigits(whole) || len(whole) > maxDecimalDigits {
			return 0, false
		}
		n := decimal([]byte(whole))
		if n > math.MaxInt64/int64(u.length) {
			return 0, false
		}
		part := time.Duration(n)*u.length + secondFraction(fraction)
		if part < 0 || sum > math.MaxInt64-part {
			return 0, false
		}
		sum, s = sum+part, s[end+1:]
	}
	return sum, s == ""
}

// secondFraction converts the digits after the decimal point to nanoseconds, rounding up if there
// are more than nine.
func secondFraction(digits string) time.Duration {
	var n time.Duration
	unit := time.Second
	for i := range len(digits) {
		unit /= 10
		if unit == 0 {
			if strings.Trim(digits[i:], "0") != "" {
				n++
			}
			break
		}
		n += time.Duration(digits[i]-'0') * unit
	}
	return n
}

// negativeISO matches an ISO 8601 duration in which each number is negative or zero, as Java and
// Debezium print it: PT-1M-30S.
var negativeISO = regexp.MustCompile(`^(?i)P(T?(-[0-9.,]+|0+([.,]0+)?)[A-Z])+$`)

// NegativeDelay reports whether a delay has a minus sign. If so, reason is the rejection reason, or
// "" if the delay would be valid without the sign. A program that subtracts the current time from
// an unset time therefore still gets an error.
func NegativeDelay(v []byte) (hasSign bool, reason string) {
	var magnitude string
	switch v = Unwrap(v); {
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
	if _, _, reason := Delay([]byte(magnitude)); reason != "" {
		return true, Quoted(v) + " is malformed, or too far below zero; write " + wantDelay
	}
	return true, ""
}

// ParseDueDelay is like ParseDelay, for the delay until a due time. A negative delay counts as 0.
func ParseDueDelay(text string) (time.Duration, error) {
	d, err := ParseDelay(text)
	if err == nil || CheckUnit(text) != nil {
		return d, err
	}
	switch hasSign, reason := NegativeDelay([]byte(text)); {
	case !hasSign:
		return 0, err
	case reason != "":
		return 0, errors.New(reason)
	}
	return 0, nil
}
