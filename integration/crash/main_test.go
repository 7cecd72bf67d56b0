package crash

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// gcPercent makes garbage collections rare. The live heap is only a few MiB, so the default would
// collect every ten milliseconds.
const gcPercent = 1000

// TestMain disables allocation sampling. Histories make small allocations from many distinct
// stacks, and each collection visits every sampled stack, so a run of thousands of seeds would keep
// slowing down. With -memprofile, also pass -memprofilerate.
func TestMain(m *testing.M) {
	harness.QuickTests(TestSeedsThatHaveFailed)
	runtime.MemProfileRate = 0
	debug.SetGCPercent(gcPercent)
	os.Exit(m.Run())
}
