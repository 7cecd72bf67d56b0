package batch

import (
	"bytes"
	"errors"
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/compression"
)

// TestReturnedBufferIsPoisoned reads released buffers through a stale slice.
func TestReturnedBufferIsPoisoned(t *testing.T) {
	if !invariant.Enabled {
		t.Skip("buffers are only poisoned with -tags assertions or -race")
	}
	for _, n := range []int{0, 1, 2, 3, 1000, 1 << 16, maxPooledBytes + 1} {
		p := make([]byte, n/2, n)
		view := p[:n]
		putBuffer(&p)
		if got := bytes.Count(view, []byte{poisonByte}); got != n {
			t.Errorf("%d of %d bytes are poisoned", got, n)
		}
	}
}

func TestOversizedBatchesLeaveNoGarbage(t *testing.T) {
	const limit = 1 << 20
	// Otherwise each miss of the pool starts the collections that cause the next one.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for codec := compression.Gzip; codec <= compression.Zstd; codec++ {
		builder := NewBuilder(BuilderOptions{Codec: codec}.NoProducer())
		if err := builder.Append(RecordFields{Value: make([]byte, 2*limit)}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		runtime.GC() // Two collections empty the pool.
		runtime.GC()
		least := uint64(math.MaxUint64)
		for range 30 { // The pool may drop a buffer at any time.
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if _, err := NewReader(b, limit); !errors.Is(err, compression.ErrBomb) {
				t.Fatalf("%s: %v, want ErrBomb", codec, err)
			}
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		if least > limit/4 {
			t.Errorf("%s: each oversized batch allocates %d bytes or more", codec, least)
		}
	}
}
