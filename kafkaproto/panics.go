package kafkaproto

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// errPanic means that decoding or handling a request panicked.
var errPanic = errors.New("panic while handling a request")

// module is the import path prefix of the server's packages.
const module = "github.com/chronosdb/chronosdb/"

// stackFramesMax limits the stack frames that lowerLayerOnStack examines.
const stackFramesMax = 512

// guard runs f and converts a panic to an error. If the panic passed through a lower layer, guard
// lets it end the process: that layer's state may be partly updated, and recovery from disk is the
// tested way to repair it.
//
// lowerLayerOnStack finds this function by its name, so the two must be changed together.
func guard(f func() error) (err error) {
	returned := false
	defer func() {
		if returned || lowerLayerOnStack() != "" {
			return // Without recover, a panic continues with its original stack.
		}
		err = fmt.Errorf("%w: %v\n%s", errPanic, recover(), debug.Stack())
	}()
	err = f()
	returned = true
	return err
}

// lowerLayerOnStack returns the name of a lower-layer function that the panic passed through, or
// "". A deferred function calls it, so the panicking frames are still on the stack.
func lowerLayerOnStack() string {
	pcs := make([]uintptr, stackFramesMax)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	for {
		f, more := frames.Next()
		if f.Function == module+"kafkaproto.guard" {
			return ""
		}
		if isLowerLayer(f.Function) {
			return f.Function
		}
		if !more {
			return ""
		}
	}
}

// isLowerLayer reports whether function belongs to a package whose state a panic could leave partly
// updated. log/batch is stateless, and log/base/invariant panics only on behalf of its caller.
func isLowerLayer(function string) bool {
	path, ok := strings.CutPrefix(function, module)
	if !ok || strings.HasPrefix(path, "log/batch.") || strings.HasPrefix(path, "log/base/invariant.") {
		return false
	}
	for _, layer := range [...]string{"log", "timer", "groups", "replication"} {
		if rest, ok := strings.CutPrefix(path, layer); ok && (rest[0] == '.' || rest[0] == '/') {
			return true
		}
	}
	return false
}
