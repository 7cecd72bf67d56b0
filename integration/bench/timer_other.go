//go:build !linux

package main

import "time"

// sleepUntil sleeps with the precision of Go's timers.
func sleepUntil(t time.Time) error {
	time.Sleep(time.Until(t))
	return nil
}
