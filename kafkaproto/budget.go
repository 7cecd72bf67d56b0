package kafkaproto

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// frameBytesSmall and frameBytesMedium are the largest frames of their lanes; the second has
	// room for a batch of the default max.message.bytes.
	frameBytesSmall  = 64 << 10
	frameBytesMedium = 1<<20 + 64<<10
	// ownBytes is what each connection has for itself, whatever others do: enough for a heartbeat
	// or any other frame that its read buffer holds whole, and for a parked fetch of some partitions.
	ownBytes = 8 << 10
)

const (
	// shareParts is how many connections it takes at least to fill a lane: one that has requests in
	// work is not read while the next one would take it beyond its part of the lane. Of produce
	// requests only what stays after their first stage counts, which is over before the next request
	// is read: batches of a megabyte must not wait for each other's fsync.
	shareParts = 16
	// firstParts is the part of a lane that is kept for connections with nothing in work: many
	// that queue requests behind one that waits cannot take it from those with a single request.
	firstParts = 4
)

// budget bounds the memory of all requests. Frames are charged as they arrive; what they take
// decoded is charged when they are whole, so that it never waits for a peer. Frames of very
// different sizes have lanes of their own, so that a heartbeat waits for no upload.
type budget struct {
	small, medium, large        *lane // buffers of frames
	decodedSmall, decodedLarger *lane
}

// newBudget divides the bytes. One request of each lane may pass beside them.
func newBudget(bytes int64, c clock.Clock, relieve func(*lane, int)) *budget {
	part := func(sixteenths int64) *lane {
		return &lane{bytes: bytes * sixteenths / 16, clock: c, relieve: relieve}
	}
	return &budget{
		small: part(2), medium: part(4), large: part(4), decodedSmall: part(3), decodedLarger: part(3),
	}
}

// lanes are where a frame of n bytes and its decoded form belong.
func (b *budget) lanes(n int) (frames, decoded *lane) {
	switch {
	case n <= frameBytesSmall:
		return b.small, b.decodedSmall
	case n <= frameBytesMedium:
		return b.medium, b.decodedLarger
	default:
		return b.large, b.decodedLarger
	}
}

func (b *budget) inUse() (bytes int64) {
	for _, l := range [...]*lane{b.small, b.medium, b.large, b.decodedSmall, b.decodedLarger} {
		bytes += l.inUse()
	}
	return bytes
}

// share is what one connection has in work. Its reader takes, its writer gives back.
type share struct {
	own   atomic.Int64  // in use of ownBytes
	held  atomic.Int64  // by requests whose first stage is over, own bytes included
	freed chan struct{} // holds one sign that something was given back
}

// takeOwn takes bytes that the connection has for itself, if there are enough.
func (s *share) takeOwn(n int64) bool {
	if s.own.Load()+n > ownBytes {
		return false
	}
	s.own.Add(n) // Only the reader takes, so there is no less than a moment ago.
	return true
}

// claim is the memory of one request.
type claim struct {
	share   *share
	frame   charge // its buffer, if that is more than the smallest
	decoded charge
	own     int64 // in place of decoded
	counted int64 // in share.held
}

// keep gives back all but what the answer needs: the frame has been freed.
func (c *claim) keep(bytes int64) {
	c.frame.release()
	if c.own > 0 {
		bytes = min(bytes, c.own)
		c.share.own.Add(bytes - c.own)
		c.own = bytes
		return
	}
	bytes = min(bytes, c.decoded.bytes)
	if c.share.takeOwn(bytes) {
		c.own, bytes = bytes, 0
	}
	c.decoded.lane.give(&c.decoded, c.decoded.bytes-bytes)
}

// queue counts what is left as in work, until release.
func (c *claim) queue() {
	c.counted = c.own + c.frame.bytes + c.decoded.bytes
	c.share.held.Add(c.counted)
}

// release gives everything back; again is harmless.
func (c *claim) release() {
	c.frame.release()
	c.decoded.release()
	if c.share == nil {
		return
	}
	c.share.own.Add(-c.own)
	c.share.held.Add(-c.counted)
	c.own, c.counted = 0, 0
	select {
	case c.share.freed <- struct{}{}:
	default:
	}
}
