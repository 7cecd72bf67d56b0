package integration

import (
	"fmt"
	"testing"
	"time"
)

// stretchMax bounds how many times as long a test's due times are made for a busy machine.
const stretchMax = 4

// stretched runs a test that has to act before, or between, due times. A run that came too late says why, and the next
// has all of them twice as far away. A run that finds a fault fails the test, and is the last.
func stretched(t *testing.T, run func(t *testing.T, stretch time.Duration) (tooLate error)) {
	t.Helper()
	var tooLate error
	for stretch := time.Duration(1); stretch <= stretchMax; stretch *= 2 {
		hasRun := false // The flag -run may name another one.
		hasPassed := t.Run(fmt.Sprintf("x%d", stretch), func(t *testing.T) {
			hasRun = true
			if tooLate = run(t, stretch); tooLate != nil {
				t.Logf("too late: %v", tooLate)
			}
		})
		if !hasPassed || hasRun && tooLate == nil {
			return
		}
	}
	if tooLate != nil {
		t.Fatalf("invalid run: %v", tooLate)
	}
}

// acceptedBefore tells whether the records that were just acknowledged can all have waited.
func acceptedBefore(firstDue time.Time) (tooLate error) {
	if late := time.Since(firstDue); late >= 0 {
		return fmt.Errorf("the records were accepted %s after the first due time", late)
	}
	return nil
}
