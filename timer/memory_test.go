package timer

import "testing"

// The window frees its memory after a burst.
func TestABurstLeavesNoMemoryBehind(t *testing.T) {
	const idleBytesMax = 1 << 20 // memory that an empty window may retain
	w := newFixture(t, Options{})
	waits := make([]UnixMs, 1000)
	for i := range waits {
		waits[i] = 100
	}
	for range 30 {
		w.stage(waits...)
	}
	w.idle()
	if got := w.s.Stats().WindowBytes; got <= idleBytesMax {
		t.Fatalf("%d records take %d bytes: too few to show anything", 30*len(waits), got)
	}
	w.advance(100)
	w.idle()
	if got := w.s.Stats(); got.Pending != 0 || got.WindowBytes > idleBytesMax {
		t.Fatalf("%d pending records, %d bytes held after the burst", got.Pending, got.WindowBytes)
	}
}
