package httpapi

import (
	"encoding/json"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/timer"
)

// timestampMax is the last Unix millisecond that RFC 3339 can represent, the end of the year 9999.
const timestampMax = 253_402_300_799_999

// timeLayout is RFC 3339 in UTC with milliseconds.
const timeLayout = "2006-01-02T15:04:05.000Z"

// ParseTimestamp parses a time in the formats of the schedule headers: decimal Unix milliseconds,
// or a date and time with a UTC offset.
func ParseTimestamp(text string) (timer.UnixMs, error) {
	ms, err := timetext.ParseTime(text)
	switch {
	case err != nil:
		return 0, invalidf("%v", err)
	case ms > timestampMax:
		return 0, invalidf("%.40q is after the year 9999; use an earlier time", text)
	}
	return ms, nil
}

// FormatTimestamp formats a time as RFC 3339. It returns "" after the year 9999, which is valid for
// a due time but has no RFC 3339 form.
func FormatTimestamp(ms timer.UnixMs) string {
	if ms > timestampMax {
		return ""
	}
	return ms.Time().Format(timeLayout)
}

// timestamp is a time in a request body, given as a number of Unix milliseconds or as a string.
type timestamp timer.UnixMs

// UnmarshalJSON accepts a number or a string.
func (m *timestamp) UnmarshalJSON(data []byte) error {
	text := string(data)
	if len(data) > 0 && data[0] == '"' {
		if err := json.Unmarshal(data, &text); err != nil {
			return err
		}
	}
	ms, err := ParseTimestamp(text)
	*m = timestamp(ms)
	return err
}

// Timestamp is a time in a request body that a command builds.
type Timestamp = timestamp
