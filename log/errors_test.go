package log

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestIsTransient checks that shortages and read errors are transient, unless they have failed the
// log.
func TestIsTransient(t *testing.T) {
	for err, want := range map[error]bool{
		unix.EMFILE: true, unix.EDQUOT: true, vfs.ErrNoSpace: true, ErrNoSpace: true, nil: false,
		ErrFailed: false, ErrCorrupt: false, ErrUnreadable: true, vfs.ErrIO: false,
		errors.Join(ErrFailed, vfs.ErrNoSpace):                       false,
		fmt.Errorf("append: %w: %w", ErrFailed, ErrNoSpace):          false,
		fmt.Errorf("open segment: %w", fmt.Errorf("%w", ErrNoSpace)): true,
	} {
		if got := IsTransient(err); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
}
