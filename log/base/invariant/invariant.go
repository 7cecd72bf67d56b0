package invariant

import (
	"fmt"
	"os"
)

// Check panics with the formatted message unless cond is true. The message should state the actual
// and the expected value ("append at 7, want 9"). The arguments are evaluated and boxed even if
// cond is true, so code that runs for every record should use an if statement with [Unreachable].
func Check(cond bool, format string, args ...any) {
	if !cond {
		fail(format, args)
	}
}

// Unreachable panics with the formatted text. It marks a branch that cannot be taken.
func Unreachable(format string, args ...any) { fail(format, args) }

func fail(format string, args []any) {
	message := "invariant broken: " + fmt.Sprintf(format, args...)
	if Enabled {
		// A test runs its cleanup before it prints a panic, and hangs there if the caller holds a lock.
		fmt.Fprintln(os.Stderr, message)
	}
	panic(message)
}
