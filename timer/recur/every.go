package recur

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Every is a fixed interval. Each occurrence is a whole number of intervals after the first.
// Fractions of a millisecond are ignored.
type Every time.Duration

// Next returns the occurrence after the occurrence prev. ok is false beyond the year 9999, or if
// the interval is less than a millisecond.
func (e Every) Next(prev UnixMs) (next UnixMs, ok bool) { return e.NextAfterDelivery(prev, prev) }

// NextAfterDelivery returns the first occurrence after both prev, the delivered occurrence, and
// now, its delivery time. Occurrences in between are skipped, so an outage causes only one late
// delivery. ok is as in Next.
func (e Every) NextAfterDelivery(prev, now UnixMs) (next UnixMs, ok bool) {
	step := UnixMs(time.Duration(e).Milliseconds())
	if step <= 0 || prev < firstMs || max(prev, now) > lastMs-step {
		return 0, false // These checks also rule out an overflow below.
	}
	return prev + (max(prev, now)-prev)/step*step + step, true
}
