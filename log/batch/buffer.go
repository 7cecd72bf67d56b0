package batch

import (
	"sync"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// maxPooledBytes is the largest buffer that is returned to the pool, so that one huge batch does
// not pin its memory forever.
const maxPooledBytes = 8 << 20

// poisonByte fills released buffers when invariant.Enabled is set.
const poisonByte = 0xdd

// buffers holds scratch space for inflated records.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func getBuffer() *[]byte { return buffers.Get().(*[]byte) }

// reserve makes room for limit bytes, and for the block by which a codec may overshoot them. A
// failed decompression drops the buffer that it has grown. Without this room, each oversized batch
// would leave megabytes of garbage, and the collections would delay all clients.
func reserve(p *[]byte, limit int) {
	if n := 2 * min(limit, maxPooledBytes/2); cap(*p) < n {
		*p = make([]byte, 0, n)
	}
}

func putBuffer(p *[]byte) {
	if invariant.Enabled {
		// Poison the buffer, so that tests reliably detect a slice that outlives its Reader. Filling with
		// copy avoids the race detector's cost for each single write.
		all := (*p)[:cap(*p)]
		for n := copy(all, []byte{poisonByte}); n > 0 && n < len(all); n *= 2 {
			copy(all[n:], all[:n])
		}
	}
	if cap(*p) > maxPooledBytes {
		return
	}
	*p = (*p)[:0]
	buffers.Put(p)
}
