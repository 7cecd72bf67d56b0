package index

import (
	"testing"

	"github.com/chronosdb/chronosdb/timer/idfilter"
)

func TestAFilterOfIDsFollowsTheMemory(t *testing.T) {
	for memTable, want := range map[int]int64{0: 128 << 20, MemTableBytesMin: 32 << 20, 1 << 20: 32 << 20} {
		m := Memory{MemTableBytes: memTable}
		m.EnsureDefaults()
		if got := idfilter.NewBounded(100e6, m.filterBytesMax()).Bytes(); got != want {
			t.Errorf("with memtables of %d bytes, a filter has %d bytes; want %d", memTable, got, want)
		}
	}
}
