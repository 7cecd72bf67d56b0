package harness

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

// RequireClientsEnv is the variable that forbids skips: with the value 1 a missing tool fails the
// test that needs it.
const RequireClientsEnv = "CHRONOS_REQUIRE_CLIENTS"

// Missing skips the test because something outside the repository is absent, or fails it where
// skips are forbidden. The text says what is absent and how to install it.
func Missing(tb testing.TB, format string, args ...any) {
	tb.Helper()
	if os.Getenv(RequireClientsEnv) == "1" {
		tb.Fatalf(RequireClientsEnv+"=1 forbids this skip: "+format, args...)
	}
	Skip(tb, format, args...)
}

// Skip skips a test that this machine cannot run, and has `make test` list it.
func Skip(tb testing.TB, format string, args ...any) {
	tb.Helper()
	if err := recordSkip(tb.Name(), fmt.Sprintf(format, args...)); err != nil {
		tb.Errorf("record the skipped test: %v", err)
	}
	tb.Skipf(format, args...)
}

// recordSkip adds a line to the file that `make test` prints at its end. Without -v, `go test` does
// not mention skipped tests.
func recordSkip(test, reason string) error {
	path := os.Getenv("SKIPPED_TESTS_FILE")
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "  %s: %s\n", test, reason)
	return errors.Join(err, f.Close())
}
