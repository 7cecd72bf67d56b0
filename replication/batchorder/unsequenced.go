package batchorder

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file has the rule for librdkafka's batches without a producer ID.

// markAgeMax is how long a successor of a refused batch can be in the network. It is the greatest
// socket.timeout.ms, after which librdkafka ends the connection.
const markAgeMax = 5 * time.Minute

// resendWait is how long a client has to repeat a refused batch. librdkafka backs off for at most
// 1 s by default.
const resendWait = 2 * time.Second

// unsequenced is the part of a stream that stands in for sequences.
type unsequenced struct {
	firstMs    clock.UnixMs  // the first timestamp of the latest batch
	refusedAt  time.Duration // the time of the latest refusal
	repeatedAt time.Duration // the time of the first refusal, or of a retry's latest
	refusedCRC uint32        // of the first refused batch
	hasOthers  bool          // a different batch was refused too
}

func (t Turn) isUnsequenced() bool { return t.order != nil && t.key.producer < 0 }

// beginUnsequenced adds b to its stream, and reports whether the stream is still marked.
func (t *Turn) beginUnsequenced(s *stream, b batch.Batch) (isMarked bool) {
	t.crc, t.follows = b.CRC(), b.BaseTimestamp() > s.firstMs
	t.ids = new(batchIDs)
	s.firstMs = b.BaseTimestamp()
	return s.isMarked && t.order.now()-s.refusedAt < markAgeMax
}

// CheckUnsequenced is for a batch that is about to be appended. It refuses one that has no
// producer ID, and may share a schedule ID with a refused batch. The connection's earlier appends
// to the partition must have ended.
func (t Turn) CheckUnsequenced(hasScheduleIDs bool) error {
	if !t.isUnsequenced() {
		return nil
	}
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.mu.streams[t.key]
	if s.isMarked && !s.hasOthers && s.refusedCRC == t.crc { // The only refused batch has returned.
		o.putLocked(t.key, s, false)
		return nil
	}
	mayOvertake := s.isMarked && o.mu.refused.mayShare(t.ids) || o.mu.isFull
	if !mayOvertake || !hasScheduleIDs {
		return nil
	}
	// A new connection helps only once the client's oldest batch would succeed. Timestamps cannot rise
	// for ever while the client repeats its batches. A client without retries never repeats one.
	if !t.follows || o.now()-s.repeatedAt >= resendWait {
		o.mustClose.Store(true)
	}
	return ErrOvertakes
}

// Failed reports the batch's error, or nil, as soon as it is known. It may be called repeatedly.
func (t Turn) Failed(err error) {
	if err == nil || !t.isUnsequenced() || t.ids.isEmpty() || !t.order.isResent(err) {
		return
	}
	o := t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.mu.streams[t.key]
	if !s.isMarked {
		s.refusedCRC, s.hasOthers = t.crc, false
	}
	if !s.isMarked || !t.follows {
		s.repeatedAt = o.now()
	}
	o.mu.refused.add(t.ids)
	s.refusedAt, s.hasOthers = o.now(), s.hasOthers || s.refusedCRC != t.crc
	o.putLocked(t.key, s, true)
}
