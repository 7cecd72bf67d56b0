package output

import (
	"os"
	"testing"
)

// TestDevNullIsNotATerminal checks that the null device does not count as a terminal. Otherwise a
// command could omit output in favor of a progress bar that is never seen.
func TestDevNullIsNotATerminal(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if IsTerminal(null) {
		t.Errorf("%s counts as a terminal", os.DevNull)
	}
}
