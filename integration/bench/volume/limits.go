package volume

import (
	"errors"
	"time"
)

// Argument is the first argument with which Mount starts the running program as the helper. The
// program must then call Serve with the remaining arguments.
const Argument = "volume"

// ErrUnavailable means that this machine or user cannot mount a volume.
var ErrUnavailable = errors.New(
	"the emulated volume needs Linux, root, FUSE, a loop device and mkfs.ext4")

// BytesPerSecond is the bandwidth of a volume.
const BytesPerSecond = 125_000_000

const (
	operationsPerSecond = 3000
	latency             = time.Millisecond
	operationBytesMax   = 256 << 10             // a larger request counts as several operations
	creditMax           = 10 * time.Millisecond // the unused capacity that an idle volume saves
)

// limiter holds the times up to which each of the two capacities is used.
type limiter struct{ operations, bytes time.Duration }

// admit returns when a request that arrives now completes. The results never decrease.
func (l *limiter) admit(now time.Duration, size int) time.Duration {
	operations := time.Duration((size + operationBytesMax - 1) / operationBytesMax)
	l.operations = max(l.operations, now-creditMax) + operations*time.Second/operationsPerSecond
	l.bytes = max(l.bytes, now-creditMax) + time.Duration(size)*time.Second/BytesPerSecond
	return max(now, l.operations, l.bytes) + latency
}
