package dedup_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// BenchmarkNewIDs adds new IDs in batches of a thousand, to an empty and to a large store.
func BenchmarkNewIDs(b *testing.B) {
	for _, existing := range []int{0, 5_000_000} {
		b.Run(fmt.Sprint("there=", existing), func(b *testing.B) {
			ix, err := index.Open(vfs.OS(), b.TempDir()+"/index", nil)
			if err != nil {
				b.Fatal(err)
			}
			defer ix.Close()
			m, err := dedup.Open(auxStore{ix.Aux(1)})
			if err != nil {
				b.Fatal(err)
			}
			rng := rand.New(rand.NewPCG(1, 2))
			const n = 1000
			end, now := batch.Offset(0), dedup.UnixMs(1_800_000_000_000)
			send := func() {
				ids := make([]string, n)
				for i := range ids {
					ids[i] = fmt.Sprintf("%016x%016x", rng.Uint64(), rng.Uint64())
				}
				q := dedup.NewQuery(ids)
				if err := m.Lookup(q); err != nil {
					b.Fatal(err)
				}
				if v := m.Check(q, batch.NoProducerID, now, 1<<40); v != (dedup.Result{}) {
					b.Fatalf("%+v", v)
				}
				end += n
				if m.Add(q.New(), dedup.PartitionLog, end, now) {
					m.Seal(dedup.Ends{end, 0})
					if err := m.Save(dedup.Ends{end, 0}); err != nil {
						b.Fatal(err)
					}
				}
			}
			for range existing / n {
				send()
			}
			b.ReportAllocs()
			b.ResetTimer()
			for b.Loop() {
				send()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/id")
		})
	}
}
