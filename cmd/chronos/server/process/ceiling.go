package process

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// ceilingBytes is the memory of the process from which on garbage is collected early rather
	// than when the heap has doubled: most of a loaded server's heap is buffers for requests, which
	// are bounded and dear to double.
	ceilingBytes = 320 << 20
	// ceilingSlack times what is live is the least ceiling. Close above it, the collector would
	// take half of the processors.
	ceilingSlack = 1.25
	// containerSpare is which part of a container's memory is left to what the Go runtime does not
	// count, such as the pages of the program itself.
	containerSpare = 8
	// ceilingInterval is the time between looks at what is live.
	ceilingInterval = time.Second
)

// Ceiling keeps the Go runtime's soft memory limit at ceilingBytes, or above what is live. It gives
// memory back when the server has come to rest.
type Ceiling struct {
	stop context.CancelFunc
	done chan struct{}
}

// StartCeiling does nothing where the operator has set a limit by GOMEMLIMIT.
func StartCeiling(clk clock.Clock) *Ceiling {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Ceiling{stop: cancel, done: make(chan struct{})}
	if os.Getenv("GOMEMLIMIT") != "" {
		close(c.done)
		return c
	}
	container := containerMemory()
	debug.SetMemoryLimit(ceilingFor(memoryFigures{}, container))
	// Stopped and waited for by Close.
	go func() {
		defer close(c.done)
		defer debug.SetMemoryLimit(math.MaxInt64)
		watchCeiling(ctx, clk, container)
	}()
	return c
}

func watchCeiling(ctx context.Context, clk clock.Clock, container int64) {
	var idle idleHeap
	t := clk.NewTimer(ceilingInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
		}
		m := readMemory()
		debug.SetMemoryLimit(ceilingFor(m, container))
		if idle.look(m.allocated, m.heap-m.live) {
			runtime.GC() // what lies unused in pools goes with the second collection
			debug.FreeOSMemory()
		}
		t.Reset(ceilingInterval)
	}
}

// ceilingFor is the limit for what is in use. The kernel ends a process that outgrows its
// container, so garbage is collected before that, however small the container is.
func ceilingFor(m memoryFigures, container int64) int64 {
	least := int64(ceilingBytes)
	if container > 0 {
		least = min(least, container-container/containerSpare)
	}
	return max(least, int64(ceilingSlack*float64(m.live))+m.rest)
}

// Close stops the watch, and lifts the limit that it has set.
func (c *Ceiling) Close() {
	c.stop()
	<-c.done
}
