//go:build (race || assertions) && !amd64 && !arm64

package lockorder

import (
	"runtime"
	"strings"
)

// goroutine returns the number of the calling goroutine. It is slow, and leaks one holder for each
// goroutine. That is acceptable for tests on an architecture that has no release.
func goroutine() string {
	var trace [32]byte // "goroutine 17 [running]:"
	return strings.Fields(string(trace[:runtime.Stack(trace[:], false)]))[1]
}
