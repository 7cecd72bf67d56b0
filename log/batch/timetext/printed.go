package timetext

import (
	"strings"
	"time"
)

// maxTimeBytes exceeds the length of any language's default time format. JavaScript's, with the
// full zone name, has about 70 bytes.
const maxTimeBytes = 128

// printedTime parses a date and time with a UTC offset in common default formats: Java's
// OffsetDateTime without seconds and ZonedDateTime with [Europe/Berlin], strftime's %z, SQL's space
// in place of T, Go's and Ruby's Time, JavaScript's Date, and e-mail dates. It rejects ambiguous
// input. On failure, mistake is the phrase to append to the quoted value in the error.
func printedTime(s string) (t time.Time, mistake string) {
	if len(s) > maxTimeBytes || !isPrintable([]byte(s)) {
		return t, " is not a time"
	}
	if s[0] >= 'A' && s[0] <= 'Z' {
		return parseWeekdayTime(s)
	}
	date, rest, ok := cutDate(s)
	if !ok {
		return t, timeMistake(s)
	}
	if rest == "" {
		return t, " is a date without a time and a zone"
	}
	if rest[0] != 'T' && rest[0] != 't' && rest[0] != ' ' {
		return t, timeMistake(s)
	}
	end := strings.IndexFunc(rest[1:], func(r rune) bool {
		return (r < '0' || r > '9') && r != ':' && r != '.' && r != ','
	}) + 1
	if end == 0 {
		end = len(rest)
	}
	clock, ok := fullClock(rest[1:end])
	if !ok {
		return t, timeMistake(s)
	}
	offset, mistake := offsetOf(rest[end:])
	if mistake != "" {
		return t, mistake
	}
	if t, ok = rfc3339([]byte(date + "T" + clock + offset)); !ok {
		return t, " is not a valid date and time"
	}
	return t, ""
}

// cutDate splits off a leading date: 2026-01-02, 2026/01/02, or 20260102 before a T. The year must
// come first, because the order of day and month is otherwise ambiguous.
func cutDate(s string) (date, rest string, ok bool) {
	const long, short = len("2006-01-02"), len("20060102")
	if len(s) >= long && (s[4] == '-' || s[4] == '/') && s[7] == s[4] {
		date, rest = s[:4]+"-"+s[5:7]+"-"+s[8:long], s[long:]
		return date, rest, isDigits(s[:4] + s[5:7] + s[8:long])
	}
	if len(s) > short && s[short] == 'T' && isDigits(s[:short]) {
		return s[:4] + "-" + s[4:6] + "-" + s[6:short], s[short:], true
	}
	return "", s, false
}

// fullClock converts a time of day to RFC 3339 form. Java and Python omit zero seconds, and the
// basic format of ISO 8601 has no colons.
func fullClock(s string) (string, bool) {
	s = strings.Replace(s, ",", ".", 1)
	whole, fraction, hasFraction := strings.Cut(s, ".")
	if hasFraction && !isDigits(fraction) {
		return "", false
	}
	if !strings.Contains(whole, ":") && (len(whole) == 4 || len(whole) == 6) {
		whole = strings.TrimSuffix(whole[:2]+":"+whole[2:4]+":"+whole[4:], ":")
	}
	if len(whole) > 1 && whole[1] == ':' {
		whole = "0" + whole
	}
	switch strings.Count(whole, ":") {
	case 1:
		if hasFraction {
			return "", false // A fraction of a minute is not supported.
		}
		whole += ":00"
	case 2:
	default:
		return "", false
	}
	if hasFraction {
		whole += "." + fraction
	}
	return whole, true
}

// offsetOf parses the text after the time of day, and returns the UTC offset in RFC 3339 form. It
// ignores a zone name after the offset, because the offset already determines the instant.
func offsetOf(s string) (offset, mistake string) {
	s = strings.TrimLeft(s, " ")
	suffix := ""
	if i := strings.IndexAny(s, "[ "); i >= 0 {
		s, suffix = s[:i], s[i:]
	}
	number := strings.TrimPrefix(strings.TrimPrefix(s, "GMT"), "UTC")
	switch {
	case !isZoneSuffix(suffix):
		return "", " has extra text after its zone"
	case s == "" && suffix != "":
		return "", " names its zone but has no UTC offset"
	case s == "":
		return "", noZoneMistake
	case s == "Z", s == "z", number == "":
		return "Z", ""
	case isDigits(s[:1]):
		return "", " has no sign before its offset (in a URL, + is written %2B)"
	case number[0] != '+' && number[0] != '-':
		return "", " names its zone but has no UTC offset"
	}
	hours, minutes, hasColon := strings.Cut(number[1:], ":")
	if !hasColon && len(hours) == 4 {
		hours, minutes = hours[:2], hours[2:]
	}
	if minutes == "" && !hasColon {
		minutes = "00"
	}
	if len(hours) != 2 || len(minutes) != 2 || !isDigits(hours+minutes) {
		return "", " has an offset that is not like +01:00"
	}
	return number[:1] + hours + ":" + minutes, ""
}

// isZoneSuffix reports whether s may follow an offset: a zone name in brackets (Java), or a zone
// abbreviation with an optional monotonic clock reading (Go).
func isZoneSuffix(s string) bool {
	if strings.HasPrefix(s, "[") && strings.IndexByte(s, ']') == len(s)-1 {
		return !strings.ContainsAny(s, " \t")
	}
	name, clock, _ := strings.Cut(strings.TrimPrefix(s, " "), " ")
	if clock != "" && !strings.HasPrefix(clock, "m=") {
		return false
	}
	return len(name) <= len("+0330") && name != "AM" && name != "PM" &&
		strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ+-0123456789") == ""
}

// parseWeekdayTime parses a time that starts with a weekday, as in e-mail, HTTP and JavaScript.
func parseWeekdayTime(s string) (t time.Time, mistake string) {
	text, _, _ := strings.Cut(s, " (")
	text = strings.Join(strings.Fields(text), " ")
	for _, greenwich := range []string{"GMT", "UTC"} {
		text = strings.Replace(text, " "+greenwich+"+", " +", 1)
		text = strings.Replace(text, " "+greenwich+"-", " -", 1)
		text = strings.Replace(text+" ", " "+greenwich+" ", " +0000 ", 1)
		text = strings.TrimSuffix(text, " ")
	}
	for _, layout := range []string{
		"Mon, 2 Jan 2006 15:04:05 -0700", "Mon Jan 2 2006 15:04:05 -0700",
		"Mon Jan 2 15:04:05 -0700 2006",
	} {
		t, err := time.Parse(layout, text)
		switch {
		case err != nil:
		case !strings.EqualFold(t.Weekday().String()[:3], s[:3]):
			return t, " has a weekday that does not match its date"
		default:
			return t, ""
		}
	}
	return t, timeMistake(s)
}

// nullTextMistake describes a null that was encoded as JSON. It cannot count as absent: the text is
// a valid schedule ID, so such a record's unused cancel header would make it a cancellation.
const nullTextMistake = " is text, not a null value (Kafka Connect sends it if header.converter " +
	"is JsonConverter)"

// timeMistake describes why s is not a valid time, recognizing the most common mistakes.
func timeMistake(s string) string {
	number := strings.Trim(s, "0123456789")
	switch {
	case s == "null":
		return nullTextMistake
	case strings.HasPrefix(s, "-") && s != "-" && strings.Trim(s[1:], "0123456789.") == "":
		return " is negative"
	case number == "." && len(s[:strings.IndexByte(s, '.')]) == len("1767225600"):
		return " looks like Unix seconds with a fraction"
	case number == ".":
		return " has a fraction"
	case isDayFirst(s):
		return " does not say which number is the month"
	}
	if _, ok := durationOf(s); ok {
		return " is a duration, which belongs in chronos-schedule-delay"
	}
	return " is not a time"
}

// isDayFirst reports whether s starts with a date like 01/02/2026, whose month depends on the
// locale.
func isDayFirst(s string) bool {
	for _, separator := range []string{"/", ".", "-"} {
		one, rest, _ := strings.Cut(s, separator)
		two, year, ok := strings.Cut(rest, separator)
		if ok && len(one) <= 2 && len(two) <= 2 && isDigits(one) && isDigits(two) &&
			len(year) >= 2 && isDigits(year[:2]) {
			return true
		}
	}
	return false
}

// noZoneMistake describes a valid date and time of day without an offset.
const noZoneMistake = " has no time zone"
