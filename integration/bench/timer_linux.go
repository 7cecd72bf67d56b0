package main

import (
	"errors"
	"fmt"
	"syscall"
	"time"
)

// sleepUntil sleeps with nanosleep. An idle Go runtime rounds timers to milliseconds, which would
// add up to 1 ms to the measurements.
func sleepUntil(t time.Time) error {
	for d := time.Until(t); d > 0; d = time.Until(t) {
		ts := syscall.NsecToTimespec(d.Nanoseconds())
		if err := syscall.Nanosleep(&ts, nil); err != nil && !errors.Is(err, syscall.EINTR) {
			return fmt.Errorf("sleep: %w", err)
		}
	}
	return nil
}
