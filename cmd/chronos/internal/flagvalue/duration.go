package flagvalue

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// parseDuration parses a Go duration, or a delay in the syntax of the schedule headers. It rejects
// a number without a unit: in a header that means milliseconds, but in a flag the user could mean
// seconds.
func parseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil // A Go duration may be finer than a millisecond.
	}
	if strings.Trim(text, "0123456789") == "" {
		return 0, errors.New("a duration requires a unit")
	}
	return timetext.ParseDelay(text, math.MinInt32)
}
