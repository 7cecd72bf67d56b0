package seeds

import (
	"flag"
	"iter"
	"math/rand/v2"
	"testing"
)

// random is the seed from the command line, or 0 to let each test choose.
var random = flag.Uint64("random.seed", 0,
	"the seed of random tests that have no flag of their own")

// New returns a random seed, or the value of -random.seed. If the test fails, it logs the command
// that reproduces the failure.
func New(t testing.TB) uint64 {
	t.Helper()
	s := *random
	for s == 0 {
		s = rand.Uint64()
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("again: go test -run '^%s$' -random.seed=%d", t.Name(), s)
		}
	})
	return s
}

// Fresh yields n consecutive seeds, starting at a random seed or at -random.seed. It always yields
// all n, so that assertions about the runs as a whole also hold when a failure is reproduced.
func Fresh(n int) iter.Seq[uint64] {
	first := *random
	for first == 0 {
		first = rand.Uint64()
	}
	return from(first, uint64(n))
}

// First yields n consecutive seeds, starting at 0 or at -random.seed.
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
