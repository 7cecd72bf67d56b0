package process

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestCeiling(t *testing.T) {
	for _, c := range []struct{ live, rest, container, want int64 }{
		{0, 0, 0, ceilingBytes},
		{100 << 20, 50 << 20, 0, ceilingBytes},
		// Never near what is live: the collector would do nothing else.
		{400 << 20, 50 << 20, 0, 550 << 20},
		{100 << 20, 50 << 20, 4 << 30, ceilingBytes},
		// The kernel would end the process before a collection was due.
		{100 << 20, 50 << 20, 256 << 20, 224 << 20},
		{200 << 20, 50 << 20, 256 << 20, 300 << 20},
	} {
		if got := ceilingFor(memoryFigures{live: c.live, rest: c.rest}, c.container); got != c.want {
			t.Errorf("%+v: the ceiling is %d", c, got)
		}
	}
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	running := StartCeiling(clock.Real())
	if got := debug.SetMemoryLimit(-1); got != ceilingBytes {
		t.Errorf("the limit is %d", got)
	}
	running.Close()
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("after the end the limit is %d", got)
	}
	t.Setenv("GOMEMLIMIT", "1GiB")
	debug.SetMemoryLimit(1 << 30)
	StartCeiling(clock.Real()).Close()
	if got := debug.SetMemoryLimit(-1); got != 1<<30 {
		t.Errorf("the operator's limit became %d", got)
	}
}
