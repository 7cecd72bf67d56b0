//go:build !linux

package clock

import "time"

// Elapsed counts from the start of the process. Whether it includes suspension depends on the
// system. If it does not, resuming looks like a forward jump of the wall clock.
func (realClock) Elapsed() time.Duration { return time.Since(processStart) }
