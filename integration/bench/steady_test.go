package main

import "testing"

func TestWarmUpEndsWhenSteadyOrAtItsBound(t *testing.T) {
	for _, c := range []struct {
		rates []float64
		want  string
	}{
		{[]float64{100, 110, 105}, "steady"},
		{[]float64{100, 105, 109, 108}, "steady"},
		{[]float64{109, 105, 100, 101}, "steady"},
		{[]float64{20, 60, 100, 111, 108, 112}, "steady"},
		{[]float64{1, 2, 3, 4, 5, 6, 7, 9, 9, 9}, "steady"},
		{[]float64{9, 9, 5, 9, 9, 5, 9, 9, 5, 9}, "NEVER STEADY"},
		{make([]float64, warmUpsMax), "NEVER STEADY"},
	} {
		b, runs := newTestBench(t), 0
		err := b.warmWorkload(kafkaName, func() error {
			b.record(metricCPU, 1, unitMicros)
			b.record(metricRate, c.rates[runs], unitRate)
			runs++
			return nil
		})
		got := b.report.warmUpTable().rows[1][2]
		if err != nil || got != c.want || runs != len(c.rates) || b.metrics != nil {
			t.Errorf("%v: %s after %d runs, %v, %v; want %s and no metrics", c.rates, got, runs, err, b.metrics, c.want)
		}
	}
}
