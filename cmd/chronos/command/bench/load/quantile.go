package load

import (
	"math/bits"
	"time"
)

// rank returns the index of the q-quantile among n sorted values.
func rank(q float64, n int64) int64 { return min(int64(q*float64(n)), n-1) }

// Quantile returns the q-quantile of sorted values, or 0 if there are none.
func Quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[rank(q, int64(len(sorted)))]
}

// precisionBits gives each power of two 128 buckets, so a bucket spans less than 1 % of its values.
const precisionBits = 7

// Histogram counts any number of durations in 57 KiB. The zero value is empty. A Histogram is not
// safe for concurrent use.
type Histogram struct {
	buckets [(64 - precisionBits) << precisionBits]int64
	count   int64
	max     time.Duration
}

// Add counts one duration. A negative duration counts as 0.
func (h *Histogram) Add(d time.Duration) {
	d = max(d, 0)
	shift := max(bits.Len64(uint64(d))-precisionBits-1, 0)
	h.buckets[shift<<precisionBits+int(d>>shift)]++
	h.count++
	h.max = max(h.max, d)
}

// Quantile returns the q-quantile, or 0 if the histogram is empty. The result is never too low, and
// less than 1 % too high. The quantile 1 is the exact maximum.
func (h *Histogram) Quantile(q float64) time.Duration {
	below := rank(q, h.count)
	for i, n := range h.buckets[:] {
		below -= n
		if below < 0 {
			shift := max(i>>precisionBits-1, 0)
			lowest := time.Duration(i-shift<<precisionBits) << shift
			return min(lowest|(1<<shift-1), h.max)
		}
	}
	return h.max
}
