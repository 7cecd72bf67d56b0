package timer

import (
	"cmp"
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

var historyIDs = flag.Int("timer.history.ids", 0, "number of IDs in the benchmarks of history, if not the default")

func newHistoryBench(b *testing.B, keepMs int64) *bench {
	w := newBench(b)
	w.s.o.HistoryMs = func() int64 { return keepMs }
	return w
}

// benchID returns IDs in random order.
func benchID(i int) string { return "invoice-" + strconv.FormatUint(uint64(i)*0x9e3779b97f4a7c15, 36) }

// stageIDs stages the IDs [from, to) with values of 100 bytes, in batches of 1000.
func (w *bench) stageIDs(from, to int) {
	value, p := strings.Repeat("x", 100), plan()
	p.Now = w.s.wall()
	for ; from < to; from += 1000 {
		records := make([]clientRecord, min(1000, to-from))
		for i := range records {
			records[i] = clientRecord{Value: value, Headers: []batch.Header{
				tsHeader(p.Now + 1 + UnixMs(w.rng.IntN(1000))), header(batch.HeaderScheduleID, benchID(from+i)),
			}}
		}
		staged, _, err := staging.Stage(nil, clientBatch(w.b, compression.None, records...), p)
		if err == nil {
			_, _, err = w.staging.Append(staged, 1)
		}
		if err != nil {
			w.b.Fatal(err)
		}
	}
}

// applyAndDeliver applies the staged records, and delivers them.
func (w *bench) applyAndDeliver() {
	w.drain()
	w.clock.Advance(time.Second)
	w.drain()
}

// BenchmarkHistoryLookup looks IDs up in one partition, after all were accepted and delivered. It
// also reports the live heap. Run it with each -timer.history.ids in a process of its own.
func BenchmarkHistoryLookup(b *testing.B) {
	w, n := newHistoryBench(b, weekMs), cmp.Or(*historyIDs, 1_000_000)
	for from := 0; from < n; from += 100_000 {
		w.stageIDs(from, min(from+100_000, n))
		w.applyAndDeliver()
	}
	var took []time.Duration
	for b.Loop() {
		began := b.Elapsed()
		if h, err := w.s.History(benchID(w.rng.IntN(n)), history.Unbounded); err != nil || len(h.Events) != 2 {
			b.Fatal(h, err)
		}
		took = append(took, b.Elapsed()-began)
	}
	slices.Sort(took)
	b.ReportMetric(took[len(took)*99/100].Seconds()*1000, "p99-ms")
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	b.ReportMetric(float64(stats.HeapAlloc)/(1<<20), "heap-MiB")
}

// BenchmarkHistoryCost measures the schedule's work for records with an ID, from their staged batch
// to their committed delivery, without and with history. Each ID costs random reads of the index even
// without history, so a million take minutes.
func BenchmarkHistoryCost(b *testing.B) {
	n := cmp.Or(*historyIDs, 100_000)
	for _, keepMs := range []int64{0, weekMs} {
		b.Run(fmt.Sprint("history=", keepMs > 0), func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				w := newHistoryBench(b, keepMs)
				w.stageIDs(0, n)
				b.StartTimer()
				w.applyAndDeliver()
			}
			perRecord(b, n)
		})
	}
}
