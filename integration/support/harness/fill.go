package harness

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// FillUntil takes every free byte of the disks, again and again, until check succeeds. Filling them
// once is not enough, because a server may then still delete a file.
func FillUntil(tb testing.TB, check func() error, disks ...*SmallDisk) {
	tb.Helper()
	err := Eventually(testenv.Patience, func() error {
		for _, d := range disks {
			d.Leave(0)
		}
		return check()
	})
	if err != nil {
		tb.Fatalf("after %s with full disks: %v", testenv.Patience, err)
	}
}
