package harness

import (
	"testing"
	"time"
)

// fillMax is far longer than a server takes to notice a full disk.
const fillMax = 90 * time.Second

// FillUntil takes every free byte of the disks, again and again, until check succeeds. Filling them
// once is not enough, because a server may then still delete a file.
func FillUntil(tb testing.TB, check func() error, disks ...*SmallDisk) {
	tb.Helper()
	err := Eventually(fillMax, func() error {
		for _, d := range disks {
			d.Leave(0)
		}
		return check()
	})
	if err != nil {
		tb.Fatalf("after %s with full disks: %v", fillMax, err)
	}
}
