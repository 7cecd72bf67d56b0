//go:build !linux

package harness

import "testing"

// SmallDisk is a stub for the Linux-only tmpfs with a small size limit.
type SmallDisk struct{ Dir string }

// NewSmallDisk skips the test, because it needs Linux.
func NewSmallDisk(tb testing.TB, _ int64) *SmallDisk {
	tb.Helper()
	Skip(tb, "a small disk is mounted on Linux only")
	return nil
}

// Free returns 0.
func (d *SmallDisk) Free() int64 { return 0 }

// Leave does nothing.
func (d *SmallDisk) Leave(int64) {}

// DropBallast does nothing.
func (d *SmallDisk) DropBallast() {}

// ReadOnly does nothing.
func (d *SmallDisk) ReadOnly(bool) {}
