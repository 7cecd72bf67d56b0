package seeds

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// shortFactor is how much less work a test does with -short. It is a prime, so that a stride falls
// on every bit of a byte and on every byte of a block.
const shortFactor = 13

// Stride returns the distance between the positions that an exhaustive test tries: 1, or more with
// -short.
func Stride() int {
	if testenv.Short() {
		return shortFactor
	}
	return 1
}

// Count returns how many of its n histories or steps a test runs: all, or a part with -short.
func Count(n int) int { return (n + Stride() - 1) / Stride() }

// Long skips a test with -short. It is for tests that assert a speed, and for tests that take
// seconds and have no smaller form.
func Long(t testing.TB) {
	t.Helper()
	if testenv.Short() {
		t.Skip("this long test runs with -short=false")
	}
}
