//go:build (race || invariants || locks) && !amd64 && !arm64

package lockorder

import (
	"runtime"
	"strings"
)

// goroutine returns the number of the goroutine that calls. It is slow, and each number costs a
// holder for good: enough for tests on a processor for which no server is released.
func goroutine() string {
	var trace [32]byte // "goroutine 17 [running]:"
	return strings.Fields(string(trace[:runtime.Stack(trace[:], false)]))[1]
}
