package process

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// softLimitBytes is the memory use above which the garbage collector runs before the heap has
	// doubled. Under load, most of the heap is request buffers, which are bounded and expensive to
	// double.
	softLimitBytes = 320 << 20
	// The limit leaves room for garbage of at least 1/scannedPerGarbage of what a collection scans:
	// the live heap and the stacks. With less, the garbage collector would use half of the CPU time.
	scannedPerGarbage = 4
	// containerSpare reserves 1/containerSpare of a container's memory for pages that the Go runtime
	// does not count, such as those of the executable.
	containerSpare = 8
	// adjustInterval is the time between adjustments of the limit.
	adjustInterval = time.Second
)

// MemoryLimiter keeps the Go runtime's soft memory limit at softLimitBytes, or higher if the live
// heap requires it. It also returns memory to the operating system when the server becomes idle,
// and makes collections rarer under a steady load, unless GOGC is set.
type MemoryLimiter struct {
	tasks *task.Group
}

// StartMemoryLimiter starts to manage the soft memory limit. It does nothing if GOMEMLIMIT is set.
func StartMemoryLimiter(clk clock.Clock, b Budgets) *MemoryLimiter {
	c := &MemoryLimiter{tasks: task.NewGroup()}
	if os.Getenv("GOMEMLIMIT") != "" {
		return c
	}
	debug.SetMemoryLimit(softLimitFor(memoryStats{}, b))
	// Close stops this goroutine and waits for it.
	c.tasks.Go(func() {
		defer debug.SetMemoryLimit(math.MaxInt64)
		adjustLimitLoop(c.tasks.Context(), clk, b)
	})
	return c
}

func adjustLimitLoop(ctx context.Context, clk clock.Clock, b Budgets) {
	var idle idleHeap
	percent, setsPercent := gcPercentDefault, os.Getenv("GOGC") == ""
	defer func() {
		if percent != gcPercentDefault {
			debug.SetGCPercent(gcPercentDefault)
		}
	}()
	for task.Sleep(clk, adjustInterval, ctx.Done()) {
		m := readMemory()
		debug.SetMemoryLimit(softLimitFor(m, b))
		// The first sample includes the start of the server, which is no load.
		next := steadyGCPercent(m.live, m.allocated-idle.allocated)
		if setsPercent && idle.allocated > 0 && next != percent {
			percent = next
			debug.SetGCPercent(percent)
		}
		if idle.sample(m.allocated, m.heap-m.live) {
			runtime.GC() // Unused sync.Pool entries take two collections to free.
			debug.FreeOSMemory()
		}
	}
}

// softLimitFor returns the soft memory limit for the current usage. The kernel kills a process that
// exceeds its container's memory, so a small container lowers the limit to trigger a collection
// first. The memory that the logs may map is not available to the heap, even before they have
// mapped it, because they can do so between two adjustments.
func softLimitFor(m memoryStats, b Budgets) int64 {
	wanted := m.needed() + (m.live+m.stacks)/scannedPerGarbage
	container := b.Limits.Container
	if container == 0 {
		return max(softLimitBytes, wanted)
	}
	room := b.heapRoom(m.mapped)
	if container < fullBudgetsBytes {
		// No cache is left to give way, and frequent collections are better than a kill.
		wanted = min(wanted, max(room+container/containerSpare/2, m.needed()))
	}
	return max(min(softLimitBytes, room), wanted)
}

// Close stops the limiter and removes the limit that it has set.
func (c *MemoryLimiter) Close() { c.tasks.Stop() }
