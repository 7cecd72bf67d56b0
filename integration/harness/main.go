package harness

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"
)

// parallelTests is how many tests run at once. Most wait for a due time or a rebalance, not for a
// CPU, so they are more than there are CPUs.
const parallelTests = 8

// Main is the TestMain of tests that start servers. After them it calls cleanups and deletes the
// binary that was built; an error of that fails the run.
func Main(m *testing.M, cleanups ...func() error) {
	flag.Parse()
	if flag.Lookup("test.parallel").Value.String() == strconv.Itoa(runtime.GOMAXPROCS(0)) {
		_ = flag.Set("test.parallel", strconv.Itoa(parallelTests)) // a number, so it is taken
	}
	code := m.Run()
	for _, cleanup := range append(cleanups, RemoveBinary) {
		if err := cleanup(); err != nil {
			fmt.Fprintf(os.Stderr, "after the tests: %v\n", err)
			code = max(code, 1)
		}
	}
	os.Exit(code)
}
