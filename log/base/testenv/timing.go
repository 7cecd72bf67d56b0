package testenv

import (
	"strings"
	"testing"
	"time"
)

// Patience bounds every wait for an event in real time. It only ends a test that would hang, so it
// is far longer than any step takes on a busy machine.
const Patience = 3 * time.Minute

// IsMeasured reports whether a test asserts a time, a rate, CPU time or memory. Its name then
// begins with TestMeasured, and CI runs it alone.
func IsMeasured(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestMeasured") }

// Limit returns limit in a measured test, and Patience in any other. It lets an ordinary test check
// a behavior, and a measured one with the same body also check how long that takes.
func Limit(t testing.TB, limit time.Duration) time.Duration {
	if IsMeasured(t) {
		return limit
	}
	return max(limit, Patience)
}
