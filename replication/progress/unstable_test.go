package progress

import (
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TestUnstableAgainstAModel begins and ends random transactions while the high watermark advances,
// and compares the result with a scan of all transactions.
func TestUnstableAgainstAModel(t *testing.T) {
	type txn struct{ first, marker batch.Offset }
	for seed := range seeds.First(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var u Unstable
		var all []txn
		var open []int
		next, hw := batch.Offset(0), batch.Offset(0)
		for range 400 {
			switch {
			case rng.IntN(3) == 0:
				u.Begin(next)
				open = append(open, len(all))
				all = append(all, txn{next, batch.NoOffset})
				next++
			case len(open) > 0 && rng.IntN(2) == 0:
				// Rarely end the oldest transaction, so that many finished ones accumulate after it.
				i := len(open) - 1 - rng.IntN(len(open))*rng.IntN(2)*rng.IntN(2)
				at := open[i]
				open = append(open[:i], open[i+1:]...)
				all[at].marker = next
				want := next + 1
				if len(open) > 0 {
					want = all[open[0]].first
				}
				if got := u.End(all[at].first, next); got != want {
					t.Fatalf("seed %d: undecided from %d on, want %d", seed, got, want)
				}
				next++
			default:
				hw += batch.Offset(rng.IntN(int(next-hw) + 1))
				u.Advance(hw)
			}
			want, live := noUnstable, 0
			for _, x := range all {
				if x.marker == batch.NoOffset || x.marker >= hw {
					want = min(want, x.first)
					live++
				}
			}
			if got := u.First(); got != want {
				t.Fatalf("seed %d: unstable from %d on, want %d", seed, got, want)
			}
			if len(u.txns) > 2*live+endedKeptMax+int(next-hw) {
				t.Fatalf("seed %d: %d are kept for %d", seed, len(u.txns), live)
			}
		}
	}
}
