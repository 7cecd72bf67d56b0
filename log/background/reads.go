package background

import (
	"io"
	"sync/atomic"
	"time"
)

const (
	// gatedBytesMin is the smallest read that waits for a turn. Smaller ones look up a header or a
	// block, for which an append may be waiting.
	gatedBytesMin = 8 << 10
	// A read counts as cached if it takes less than fastPiece plus cachedPerKiB for each KiB.
	cachedPerKiB = time.Microsecond
)

// Gate limits the reads of one file through the page cache. A cached read must not wait for a turn
// at the disk, but only its duration shows that it was cached. Reads therefore skip the limiter
// for as long as they are fast. The zero value expects a slow read.
type Gate struct{ isWarm atomic.Bool }

// ReadAt reads from f like io.ReaderAt. l may be nil.
func (g *Gate) ReadAt(l *Limiter, f io.ReaderAt, p []byte, pos int64) (n int, err error) {
	if l == nil || len(p) < gatedBytesMin {
		return f.ReadAt(p, pos)
	}
	for n < len(p) && err == nil {
		bytes, isWarm := len(p)-n, g.isWarm.Load()
		if !isWarm {
			bytes = l.acquire(bytes, true)
		}
		began := l.now()
		var got int
		got, err = f.ReadAt(p[n:n+bytes], pos+int64(n))
		took := l.now() - began
		n += got
		if !isWarm {
			l.release(bytes, max(took, fastPiece)) // A cached read says nothing about the disk.
		}
		g.isWarm.Store(took < fastPiece+time.Duration(bytes>>10)*cachedPerKiB)
	}
	return n, err
}
