package bufpool

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Buffers from 2^classMin to 2^classMax bytes are pooled. Sizes are rounded up to a power of two.
const classMin, classMax = 14, 23

var pools [classMax + 1]sync.Pool // of *[]byte, indexed by size class

// Get returns a buffer of n bytes, which is not zeroed.
func Get(n int) []byte {
	class := bits.Len(uint(max(n, 1) - 1))
	if class < classMin || class > classMax {
		return make([]byte, n)
	}
	if p, ok := pools[class].Get().(*[]byte); ok {
		return (*p)[:n]
	}
	return make([]byte, n, 1<<class)
}

// Ref counts the references to a buffer, and returns it to the pool when the last one is released.
// The methods of a nil Ref do nothing.
type Ref struct {
	memory []byte
	refs   atomic.Int32
}

// NewRef returns the first reference to a buffer from Get, or nil if buffers of its size are not
// pooled.
func NewRef(p []byte) *Ref {
	if n := cap(p); n < 1<<classMin || n > 1<<classMax || n&(n-1) != 0 {
		return nil
	}
	l := &Ref{memory: p}
	l.refs.Store(1)
	return l
}

// Retain adds a reference. The caller must already hold one.
func (l *Ref) Retain() {
	if l != nil {
		l.refs.Add(1)
	}
}

// Release drops a reference.
func (l *Ref) Release() {
	if l != nil && l.refs.Add(-1) == 0 {
		pools[bits.Len(uint(cap(l.memory)-1))].Put(&l.memory)
	}
}
