package timer

import (
	"math"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

func (w *bench) cleaning() CleanRequest {
	return CleanRequest{
		SlackBytes: -1 << 40, IDsFrom: math.MaxInt64,
		Append: func(b batch.Batch) (Offset, error) {
			_, end, err := w.staging.Append(b, 1)
			return end, err
		},
		Await: func(Offset) (bool, error) { _, err := w.staging.Flush(); return true, err },
	}
}

// cleanable stages n records and delivers every other one.
func (w *bench) cleanable(n int) {
	i := 0
	w.stage(n, func() UnixMs {
		i++
		if i%2 == 0 {
			return 0
		}
		return 3_600_000 + UnixMs(w.rng.IntN(86_400_000))
	})
	w.drain()
	if err := w.staging.Roll(); err != nil {
		w.b.Fatal(err)
	}
	if err := w.staging.Checkpoint(); err != nil {
		w.b.Fatal(err)
	}
}

// BenchmarkClean cleans a staging log of a million records, half of which are delivered.
func BenchmarkClean(b *testing.B) {
	const n = 1_000_000
	var freed int64
	for b.Loop() {
		b.StopTimer()
		w := newBench(b)
		w.cleanable(n)
		b.StartTimer()
		res, err := w.s.Clean(w.cleaning())
		if err != nil || !res.Done {
			b.Fatal(res, err)
		}
		freed = res.Bytes
	}
	b.ReportMetric(float64(freed)/1e6, "MB-freed")
	perRecord(b, n)
}

// runningClock starts at testNow and advances in real time.
type runningClock struct {
	clock.Clock
	began time.Time
}

func (r runningClock) Now() time.Time { return testNow.Time().Add(time.Since(r.began)) }

// BenchmarkLateness delivers 4000 records per second, with and without concurrent cleaning of a
// million other records.
func BenchmarkLateness(b *testing.B) {
	for name, cleans := range map[string]bool{"alone": false, "cleaning": true} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				lateness(b, cleans)
			}
		})
	}
}

func lateness(b *testing.B, cleans bool) {
	b.StopTimer()
	const n, spreadMs = 20_000, 5000
	w := newBench(b)
	w.cleanable(1_000_000)
	w.stage(n, func() UnixMs { return 200 + UnixMs(w.rng.IntN(spreadMs)) })
	w.drain()
	if err := w.s.Close(); err != nil {
		b.Fatal(err)
	}
	o := w.opts
	o.Clock, o.Manual = runningClock{clock.Real(), time.Now()}, false
	var err error
	w.s, err = Open(o)
	if err != nil {
		b.Fatal(err)
	}
	b.StartTimer()
	w.s.Start()
	var wg sync.WaitGroup
	if cleans {
		wg.Go(func() {
			began := time.Now()
			res, err := w.s.Clean(w.cleaning())
			if err != nil || !res.Done {
				b.Error(res, err)
			}
			b.ReportMetric(time.Since(began).Seconds(), "s-cleaning")
		})
	}
	commits := time.NewTicker(time.Millisecond)
	defer commits.Stop()
	for began := time.Now(); time.Since(began) < (spreadMs+500)*time.Millisecond; {
		<-commits.C
		partitionLog, err := w.partitionLog.Flush()
		if err != nil {
			b.Fatal(err)
		}
		w.s.Advance(w.staging.FlushedEnd(), partitionLog)
	}
	wg.Wait()
	stats := w.s.Stats()
	count, worst, late := int64(0), 0.0, int64(0)
	for i, k := range stats.LatenessCount {
		count += k
		if k > 0 && i < len(LatenessBucketsMs) {
			worst = LatenessBucketsMs[i]
		}
		if i >= 5 {
			late += k
		}
	}
	if count != n {
		b.Errorf("%d were delivered", count)
	}
	b.ReportMetric(stats.LatenessSumMs/float64(count), "ms-late")
	b.ReportMetric(worst, "ms-late-most")
	b.ReportMetric(100*float64(late)/float64(count), "%-above-10ms")
}
