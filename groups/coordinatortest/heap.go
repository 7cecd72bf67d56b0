package coordinatortest

import (
	"runtime"
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// DiscardLog discards all records, so that a test can measure the coordinator's own memory.
type DiscardLog struct{ Log }

// Append implements coordinator.Log.
func (l *DiscardLog) Append([]coordinator.Record) (coordinator.Pending, error) {
	w := NewWrite(0)
	w.Complete(nil, 0)
	return w, nil
}

// These bound the ratio of accounted memory to measured heap usage.
const (
	heapShareMin = 0.75
	heapShareMax = 1.35
)

// WantHeap calls make n times, and fails the test if the accounted memory differs too much from the
// growth of the heap.
func WantHeap(t *testing.T, a *memory.Account, n int, make func(i int)) {
	t.Helper()
	had, before := a.Metrics().Used.Total(), liveBytes()
	for i := range n {
		make(i)
	}
	measured, accounted := (liveBytes()-before)/int64(n), (a.Metrics().Used.Total()-had)/int64(n)
	t.Logf("%d bytes each on the heap, %d accounted", measured, accounted)
	if share := float64(accounted) / float64(measured); share < heapShareMin || share > heapShareMax {
		t.Errorf("each uses %d bytes on the heap, but %d are accounted", measured, accounted)
	}
}

func liveBytes() int64 {
	runtime.GC()
	runtime.GC() // the second cycle empties sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
