package httpapi

import (
	"encoding/json"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
)

// momentMax is the last point in time that has an RFC 3339 form: the end of the year 9999.
const momentMax = 253_402_300_799_999

// textTime is how times are shown: RFC 3339 in UTC, to the millisecond.
const textTime = "2006-01-02T15:04:05.000Z"

// ParseMoment reads a point in time as a record's header has it: Unix milliseconds in decimal, or a
// date and time with its offset.
func ParseMoment(text string) (timer.UnixMs, error) {
	ms, err := batch.ParseTime(text)
	switch {
	case err != nil:
		return 0, invalidf("%v", err)
	case ms > momentMax:
		return 0, invalidf("%.40q is after the year 9999; write a time before its end", text)
	}
	return ms, nil
}

// FormatMoment writes what ParseMoment reads; empty beyond the year 9999, which a record may be due
// in, but has no such text.
func FormatMoment(ms timer.UnixMs) string {
	if ms > momentMax {
		return ""
	}
	return ms.Time().Format(textTime)
}

// moment is a point in time in a body: a number of Unix milliseconds or a text.
type moment timer.UnixMs

// UnmarshalJSON takes both forms.
func (m *moment) UnmarshalJSON(data []byte) error {
	text := string(data)
	if len(data) > 0 && data[0] == '"' {
		if err := json.Unmarshal(data, &text); err != nil {
			return err
		}
	}
	ms, err := ParseMoment(text)
	*m = moment(ms)
	return err
}
