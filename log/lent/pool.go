package lent

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Sizes from 2^classMin to 2^classMax are lent, rounded up to a power of two.
const classMin, classMax = 14, 23

var pools [classMax + 1]sync.Pool // of *[]byte; at rest they empty by themselves

// Take returns n bytes of any content.
func Take(n int) []byte {
	class := bits.Len(uint(max(n, 1) - 1))
	if class < classMin || class > classMax {
		return make([]byte, n)
	}
	if p, ok := pools[class].Get().(*[]byte); ok {
		return (*p)[:n]
	}
	return make([]byte, n, 1<<class)
}

// Loan is memory that goes back when the last one who uses it says so. A nil one does nothing.
type Loan struct {
	memory []byte
	users  atomic.Int32
}

// Of returns the loan of what Take has returned, with the caller as its only user.
func Of(p []byte) *Loan {
	if n := cap(p); n < 1<<classMin || n > 1<<classMax || n&(n-1) != 0 {
		return nil
	}
	l := &Loan{memory: p}
	l.users.Store(1)
	return l
}

// Share adds a user. The caller is one.
func (l *Loan) Share() {
	if l != nil {
		l.users.Add(1)
	}
}

// Return says that a user is through.
func (l *Loan) Return() {
	if l != nil && l.users.Add(-1) == 0 {
		pools[bits.Len(uint(cap(l.memory)-1))].Put(&l.memory)
	}
}
