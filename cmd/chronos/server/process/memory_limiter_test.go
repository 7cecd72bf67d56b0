package process

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestMemoryLimiter(t *testing.T) {
	for _, c := range []struct{ live, nonHeap, container, want int64 }{
		{0, 0, 0, softLimitBytes},
		{100 << 20, 50 << 20, 0, softLimitBytes},
		// The limit stays well above the live heap, or the collector would run constantly.
		{400 << 20, 50 << 20, 0, 550 << 20},
		{100 << 20, 50 << 20, 4 << 30, softLimitBytes},
		// In a small container, the kernel would kill the process before it reached the default limit.
		// The 52 MiB of the logs are subtracted before they are mapped.
		{0, 0, 256 << 20, 172 << 20},
		{100 << 20, 50 << 20, 256 << 20, 175 << 20},
		// There, garbage gets only the room that is left.
		{160 << 20, 15 << 20, 256 << 20, 188 << 20},
		{200 << 20, 50 << 20, 256 << 20, 250 << 20},
		{0, 0, 1 << 30, softLimitBytes},
		{800 << 20, 50 << 20, 1 << 30, 1050 << 20},
	} {
		if got := softLimitFor(memoryStats{live: c.live, nonHeap: c.nonHeap}, inContainer(c.container)); got != c.want {
			t.Errorf("%+v: the limit is %d", c, got)
		}
	}
	if got := softLimitFor(memoryStats{live: 200 << 20, stacks: 80 << 20, nonHeap: 200 << 20}, Budgets{}); got != 470<<20 {
		t.Errorf("with the stacks of many connections, the limit is %d", got)
	}
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	running := StartMemoryLimiter(clock.Real(), Budgets{})
	if got := debug.SetMemoryLimit(-1); got != softLimitBytes {
		t.Errorf("the limit is %d", got)
	}
	running.Close()
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("after Close the limit is %d", got)
	}
	t.Setenv("GOMEMLIMIT", "1GiB")
	debug.SetMemoryLimit(1 << 30)
	StartMemoryLimiter(clock.Real(), Budgets{}).Close()
	if got := debug.SetMemoryLimit(-1); got != 1<<30 {
		t.Errorf("the operator's limit became %d", got)
	}
}
