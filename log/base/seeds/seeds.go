package seeds

import (
	"cmp"
	"flag"
	"hash/crc32"
	"iter"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// random is the seed from the command line, or 0 for the fixed seeds.
var random = flag.Uint64("random.seed", 0, "the first seed of random tests; 0 uses the fixed seeds")

// manyFrom keeps the seeds of Many apart from those of First.
const manyFrom = 1_000_000

// New returns a seed that depends only on the test's name, or the value of -random.seed. If the
// test fails, it logs the command that reproduces the failure.
func New(t testing.TB) uint64 {
	t.Helper()
	s := cmp.Or(*random, uint64(crc32.ChecksumIEEE([]byte(t.Name()))))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("again: go test -tags assertions -short=%t -run '^%s$' -random.seed=%d", testenv.Short(), t.Name(), s)
		}
	})
	return s
}

// Many yields Count(n) consecutive seeds, starting at a fixed seed or at -random.seed. It yields
// all of them in both cases, so that assertions about the runs as a whole also hold when a failure
// is reproduced.
func Many(n int) iter.Seq[uint64] { return from(cmp.Or(*random, manyFrom), uint64(Count(n))) }

// First yields n consecutive seeds, even with -short, starting at 0 or at -random.seed.
func First(n uint64) iter.Seq[uint64] { return from(*random, n) }

func from(first, n uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range n {
			if !yield(first + i) {
				return
			}
		}
	}
}
