package load

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	var ds []time.Duration
	for i := range 1000 {
		ds = append(ds, time.Duration(i))
	}
	for q, want := range map[float64]time.Duration{0: 0, 0.5: 500, 0.99: 990, 1: 999} {
		if got := Quantile(ds, q); got != want {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
	if got := Quantile(nil, 0.5); got != 0 {
		t.Errorf("the quantile of an empty slice is %v, want 0", got)
	}
}

func TestHistogramIsWithinOnePercentOfTheExactQuantile(t *testing.T) {
	var h Histogram
	if got := h.Quantile(0.5); got != 0 {
		t.Errorf("the quantile of an empty histogram is %v, want 0", got)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	all := []time.Duration{0, math.MaxInt64}
	for range 10_000 {
		all = append(all, time.Duration(rng.Int64()>>rng.IntN(63)))
	}
	for _, d := range all {
		h.Add(d)
	}
	slices.Sort(all)
	for i := range 1001 {
		q := float64(i) / 1000
		if got, exact := h.Quantile(q), Quantile(all, q); got < exact || got-exact > exact/100 {
			t.Errorf("quantile %v is %d, want %d or up to 1 %% more", q, got, exact)
		}
	}
}

func TestValuesAreDistinctAndHaveTheExactSize(t *testing.T) {
	for _, size := range []int{1, 100, 1024} {
		values := Values(size, DistinctValues)
		for _, v := range values {
			if len(v) != size {
				t.Fatalf("a value has %d bytes, want %d", len(v), size)
			}
		}
		if size > 1 && bytes.Equal(values[0], values[1]) {
			t.Errorf("two values of %d bytes are equal", size)
		}
	}
}
