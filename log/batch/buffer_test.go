package batch

import (
	"bytes"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/invariant"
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
