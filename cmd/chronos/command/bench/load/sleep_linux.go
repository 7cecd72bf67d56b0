package load

import (
	"errors"
	"fmt"
	"syscall"
	"time"
)

// Sleep blocks for d with nanosleep. An idle Go runtime rounds timers to milliseconds, which would
// add up to 1 ms to the measurements. A signal ends the sleep early, so callers check the time.
func Sleep(d time.Duration) error {
	ts := syscall.NsecToTimespec(d.Nanoseconds())
	if err := syscall.Nanosleep(&ts, nil); err != nil && !errors.Is(err, syscall.EINTR) {
		return fmt.Errorf("sleep: %w", err)
	}
	return nil
}
