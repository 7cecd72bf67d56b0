package dedup

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TimeSample records that all offsets below End of a partition log had been appended by time At.
type TimeSample struct {
	End batch.Offset
	At  UnixMs
}

// TimeSamples gives upper bounds for the append times of partition-log batches, which carry only
// the producer's timestamps. The samples ascend in both offset and time.
type TimeSamples []TimeSample

const (
	// samplesPerTTL divides the TTL into intervals with at most two samples each. An ID whose exact
	// append time was lost stays live for up to one extra interval.
	samplesPerTTL = 16
	// TimeSamplesMax limits the number of samples, which matters after the TTL was increased.
	TimeSamplesMax = 64
)

// Add records the current log end offset and thins out old samples. ttlMs is the TTL of message
// IDs.
func (m TimeSamples) Add(end batch.Offset, now UnixMs, ttlMs int64) TimeSamples {
	if n := len(m); n > 0 {
		if end <= m[n-1].End {
			return m
		}
		now = max(now, m[n-1].At) // The clock may have stepped back.
	}
	m = append(m, TimeSample{end, now})
	// Drop the second-to-last sample if its neighbors are close in time. Its offsets then get the time
	// of the last sample.
	if n := len(m); n >= 3 && int64(m[n-1].At-m[n-3].At) < ttlMs/samplesPerTTL {
		m = slices.Delete(m, n-2, n-1)
	}
	for len(m) > 1 && (int64(now-m[1].At) > ttlMs || len(m) > TimeSamplesMax) {
		m = slices.Delete(m, 0, 1)
	}
	return m
}

// Latest returns an upper bound for the append time of offset o, or now if no sample covers it.
func (m TimeSamples) Latest(o batch.Offset, now UnixMs) UnixMs {
	i, _ := slices.BinarySearchFunc(m, o, func(m TimeSample, o batch.Offset) int {
		if m.End <= o {
			return -1
		}
		return 1
	})
	if i == len(m) {
		return now
	}
	return m[i].At
}

// Expired returns an offset below which everything was appended at least ttlMs before now.
func (m TimeSamples) Expired(now UnixMs, ttlMs int64) (end batch.Offset) {
	for i := range m {
		if int64(now-m[i].At) < ttlMs {
			break
		}
		end = m[i].End
	}
	return end
}
