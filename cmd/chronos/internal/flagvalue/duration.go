package flagvalue

import (
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// parseDuration parses a Go duration, or one that timetext.ParseDelay accepts.
func parseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil // A Go duration may be finer than a millisecond.
	}
	return timetext.ParseDelay(text)
}

var unitM = regexp.MustCompile(`([0-9/]|per) *M([^A-Za-z]|$)`)

// HasUnitM reports whether text has the unit M, as in 6M, 1H30M or 100/M. Many people write that
// for months, so it is never read as m.
func HasUnitM(text string) bool { return unitM.MatchString(text) }
