package harness

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// parallelTests is the default number of concurrent tests in one process. It may exceed the CPU
// count because most tests wait. See Parallel for the limit of the whole machine.
const parallelTests = 8

// QuickTests names the only tests of a package that a short run has, unless -run selects others.
// TestMain calls it before Main, or else the package has no quick tests.
func QuickTests(tests ...func(*testing.T)) {
	var names []string
	for _, test := range tests {
		name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		names = append(names, name[strings.LastIndex(name, ".")+1:])
	}
	flag.Parse()
	if run := flag.Lookup("test.run").Value; testenv.Short() && run.String() == "" {
		fmt.Println("The long tests of this package run with -short=false, or if -run selects them.")
		_ = run.Set("^(" + strings.Join(names, "|") + ")$") // Any string is valid.
		_ = os.Unsetenv(BinaryEnv)                          // The cached result must be about the source.
	}
}

// Main is the TestMain for tests that start servers. It hides the user's settings. After the tests,
// it runs cleanups and deletes the built binary. An error in those steps fails the run.
func Main(m *testing.M, cleanups ...func() error) {
	QuickTests()
	testenv.HideVariables()
	if err := hideProfile(); err != nil {
		fmt.Fprintf(os.Stderr, "hide the user's profile file: %v\n", err)
		os.Exit(1)
	}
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

// hideProfile gives the tests an empty directory for settings. The go command keeps its own.
func hideProfile() error {
	if dir, err := os.UserConfigDir(); err == nil && os.Getenv("GOENV") == "" {
		if err := os.Setenv("GOENV", filepath.Join(dir, "go", "env")); err != nil {
			return err
		}
	}
	dir := filepath.Join(buildDir(), "config")
	return errors.Join(os.MkdirAll(dir, 0o755), os.Setenv("XDG_CONFIG_HOME", dir))
}
