package harness

import (
	"fmt"
	"testing"
	"time"
)

// stretchMax is the largest factor by which Stretched scales a test's delays on a busy machine.
const stretchMax = 8

// Stretched runs a test that must act before or between due times. If the machine was too slow, run
// returns tooLate and is repeated with twice the stretch factor. A run that fails the test is never
// repeated.
func Stretched(t *testing.T, run func(t *testing.T, stretch time.Duration) (tooLate error)) {
	t.Helper()
	var tooLate error
	for stretch := time.Duration(1); stretch <= stretchMax; stretch *= 2 {
		hasRun := false // The -run flag may exclude this subtest.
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

// AcceptedBefore returns an error if firstDue has passed, because the records that were just
// acknowledged may then not all have been pending.
func AcceptedBefore(firstDue time.Time) (tooLate error) {
	if late := time.Since(firstDue); late >= 0 {
		return fmt.Errorf("the records were accepted %s after the first due time", late)
	}
	return nil
}
