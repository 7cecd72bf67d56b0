package validator

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TestLimitsOfABatch checks the allowance. A larger batch is accepted too, but its sender is charged.
func TestLimitsOfABatch(t *testing.T) {
	const kib, mib = 1 << 10, 1 << 20
	for _, c := range []struct{ max, size, want int }{
		{1048588, 100, 1048588}, // the size that is allowed uncompressed
		{1048588, 10 * kib, 1048588},
		{1048588, 20 * kib, 2000 * kib},
		{1048588, mib, 32 * mib},
		{1000, 100, 100 * 100},
		{1000, 10, 1000},
		{32 * mib, 100, 32 * mib}, // a single large record, which cannot be split
		{32 * mib, 64 * kib, 32 * mib},
		{128 * mib, mib, 64 * mib},
	} {
		cfg := &metadata.TopicConfig{MaxMessageBytes: int64(c.max)}
		if got := LimitsOf(make(batch.Batch, c.size), cfg); got.inflatedMax != c.want {
			t.Errorf("%d bytes, max.message.bytes %d: may hold %d, want %d", c.size, c.max, got.inflatedMax, c.want)
		}
	}
}
