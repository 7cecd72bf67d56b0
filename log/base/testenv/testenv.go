package testenv

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
)

var (
	selectingFlag = regexp.MustCompile(`^test\.(short|run|bench|fuzz)$`)
	testVariable  = regexp.MustCompile(`^CHRONOS_(TEST_.*|BIN|MUTANT|REQUIRE_CLIENTS)$`)
)

// Short replaces testing.Short, with the default that the package comment describes.
var Short = sync.OnceValue(func() bool { return testing.Short() || isPlain(flag.CommandLine) })

// Slow skips a test in a short run, unless CHRONOS_TEST_SLOW is set, as it is in CI. It is for
// tests whose short form still takes more than about a second of CPU time.
func Slow(t testing.TB) {
	t.Helper()
	if Short() && os.Getenv("CHRONOS_TEST_SLOW") == "" {
		t.Skip("this slow test runs with CHRONOS_TEST_SLOW=1 or -short=false")
	}
}

func isPlain(flags *flag.FlagSet) bool {
	plain := true
	flags.Visit(func(f *flag.Flag) {
		plain = plain && strings.HasPrefix(f.Name, "test.") && !selectingFlag.MatchString(f.Name)
	})
	return plain
}

// HideVariables removes the user's CHRONOS_ variables, which servers and commands take as flags.
func HideVariables() {
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if strings.HasPrefix(name, "CHRONOS_") && !testVariable.MatchString(name) {
			_ = os.Unsetenv(name) // The name is valid.
		}
	}
}

// Main is the TestMain that hides the user's variables and profile file.
func Main(m *testing.M) {
	HideVariables()
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME"} {
		_ = os.Setenv(name, os.DevNull) // The name and the value are valid.
	}
	m.Run()
}
