package harness

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"
)

// parallelTests is the default number of concurrent tests. It may exceed the CPU count because most
// tests wait for a due time or a rebalance.
const parallelTests = 8

// Main is the TestMain for tests that start servers. After the tests, it runs cleanups and deletes
// the built binary. An error in those steps fails the run.
func Main(m *testing.M, cleanups ...func() error) {
	flag.Parse()
	if flag.Lookup("test.parallel").Value.String() == strconv.Itoa(runtime.GOMAXPROCS(0)) {
		_ = flag.Set("test.parallel", strconv.Itoa(parallelTests)) // cannot fail for a number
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
