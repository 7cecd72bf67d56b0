package jobs

import "time"

// Charge charges redriven bytes to the caller's produce quota, and returns how long the caller must
// wait before it sends more. It may be nil.
type Charge func(bytes int) time.Duration

// add charges bytes, and reports whether the quota allows more.
func (c Charge) add(bytes int) (hasRoom bool) { return c == nil || c(bytes) <= 0 }
