package validator

import (
	"runtime"
	"weak"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// largeBuffer has room for the largest batch, and for the block by which a codec may overshoot its
// limit. A buffer that grew step by step would take several times as much memory, and each large
// copy would hold up the garbage collector, and with it every other client.
type largeBuffer [InflatedBytesMax + 4<<20]byte

// largeSlot permits the work on one large batch. Its buffer is collected while it is not in use.
type largeSlot struct{ last weak.Pointer[largeBuffer] }

func (s *largeSlot) buffer() []byte {
	b := s.last.Value()
	if b == nil {
		b = new(largeBuffer)
		s.last = weak.Make(b)
	}
	return b[:0]
}

// Inflate waits for a slot in which a batch with these limits may be decompressed.
func (v *Validator) Inflate(b batch.Batch, limits Limits) (release func()) {
	if b.Codec() == compression.None {
		return func() {}
	}
	if limits.cost != nil || limits.InflatedBytes > inflatedUsualBytes {
		_, release = v.acquireLarge(limits.cost)
		return release
	}
	v.usual <- struct{}{}
	return func() { <-v.usual }
}

// acquireLarge waits for a large slot. The time until its release is added to c, unless c is nil.
func (v *Validator) acquireLarge(c *cost) (slot *largeSlot, release func()) {
	slot = <-v.large
	// This thread may be the one that polled the network. Yielding wakes another for that job, which
	// would otherwise rest for 10 ms or more.
	runtime.Gosched()
	began := v.clock.Elapsed()
	return slot, func() {
		if c != nil {
			c.spent += v.clock.Elapsed() - began
		}
		v.large <- slot
	}
}
