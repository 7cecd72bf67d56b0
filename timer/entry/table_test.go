package entry

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTableBehavesLikeAMap(t *testing.T) {
	for _, offsets := range []int64{1, 3, 20, 500} {
		rng := rand.New(rand.NewPCG(1, uint64(offsets)))
		var table Table[int]
		want := map[Position]int{}
		for i := 1; i < 30_000; i++ {
			p := Position{Offset: Offset(rng.Int64N(offsets)), Occurrence: Occurrence(rng.IntN(2))}
			if rng.IntN(2) == 0 {
				p.Epoch = 1
			}
			if got, ok := table.Lookup(p); got != want[p] || ok != (got > 0) || table.Len() != len(want) {
				t.Fatalf("%v has %d among %d, want %d among %d", p, got, table.Len(), want[p], len(want))
			}
			switch n := rng.IntN(3000); {
			case n == 0:
				table.Clear()
				clear(want)
			case n < 10:
				if got := maps.Collect(table.All); !maps.Equal(got, want) {
					t.Fatalf("the table has %v, want %v", got, want)
				}
			case n < 1500:
				table.Set(p, i)
				want[p] = i
			default:
				if got := table.Delete(p); got != want[p] {
					t.Fatalf("%v had %d, want %d", p, got, want[p])
				}
				delete(want, p)
			}
		}
	}
}

func TestTableKeepsTheOrderWhileItIsEmptied(t *testing.T) {
	var table Table[int]
	for range 2 {
		want, got := rand.New(rand.NewPCG(1, 1)).Perm(100), []int(nil)
		for _, n := range want {
			table.Set(Position{Offset: Offset(n)}, n)
		}
		for p, n := range table.All {
			table.Delete(p)
			got = append(got, n)
		}
		if !slices.Equal(got, want) || table.Len() != 0 {
			t.Fatalf("got %v with %d left, want %v", got, table.Len(), want)
		}
	}
}
