package coordinatortest

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// Histories runs n random histories as subtests and returns how many ran. Each subtest is named
// after the flag that reproduces it.
func Histories(t *testing.T, n int, play func(t *testing.T, seed uint64)) (played int) {
	t.Helper()
	for seed := range seeds.Many(n) {
		t.Run(fmt.Sprint("-random.seed=", seed), func(t *testing.T) { play(t, seed) })
		played++
	}
	return played
}
