package api

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/partition"
)

const (
	// extentBytesMin is from how many bytes on the records of a partition are read while they are
	// sent. Fewer are not worth a write of their own.
	extentBytesMin = 512 << 10
	// joinBytesMax is how many bytes are copied to those that follow them, rather than sent alone.
	joinBytesMax = 16 << 10
)

// ErrUnfinished means that an answer was begun, and the rest of it could not be read. The
// connection is closed; the client asks again, and hears the cause if it lasts.
var ErrUnfinished = errors.New("answer to Fetch cannot be finished")

// gap is a place in an answer where records belong that are not read yet.
type gap struct {
	at      int // in the buffer of answers
	records *partition.Extent
}

// gaps are those of one answer, in order. Who has them calls release.
type gaps []gap

// bytes is what belongs into them.
func (g gaps) bytes() (n int) {
	for _, gap := range g {
		n += gap.records.Bytes()
	}
	return n
}

// moved notes that all behind a place of the buffer now lies so many bytes earlier.
func (g gaps) moved(behind, by int) {
	for i := range g {
		if g[i].at > behind {
			g[i].at -= by
		}
	}
}

func (g *gaps) release() {
	for _, gap := range *g {
		gap.records.Release()
	}
	*g = nil
}

// UnreadBytes is how much of the answer that was made last is not in its buffer. Unless that is 0,
// the buffer has to go through Stream before another answer is made.
func (w *Waiter) UnreadBytes() int { return w.gaps.bytes() }

// Stream hands answers to send in parts, and reads what is missing of them in between: while the
// peer takes one part, the next is read and checked. A part is valid until send returns.
func (w *Waiter) Stream(out []byte, send func(part []byte) error) error {
	defer w.gaps.release()
	buffer := w.Grow(nil, FetchPieceBytes)
	defer w.Free(buffer)
	s := stream{w: w, part: buffer, send: send}
	done := 0
	for _, gap := range w.gaps {
		if err := s.add(out[done:gap.at]); err != nil {
			return err
		}
		if err := s.fill(gap.records); err != nil {
			return err
		}
		done = gap.at
	}
	if err := s.add(out[done:]); err != nil {
		return err
	}
	return s.flush()
}

// stream collects the parts of an answer.
type stream struct {
	w    *Waiter
	part []byte // not sent yet
	send func(part []byte) error
}

// add appends bytes that are in memory.
func (s *stream) add(p []byte) error {
	if len(p) <= min(joinBytesMax, cap(s.part)-len(s.part)) {
		s.part = append(s.part, p...)
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.send(p)
}

// fill appends all of an extent.
func (s *stream) fill(records *partition.Extent) (err error) {
	for records.Bytes() > 0 {
		if len(s.part) > joinBytesMax {
			if err := s.flush(); err != nil {
				return err
			}
		}
		began := s.w.Clock.Now()
		if s.part, err = records.Next(s.part); err != nil {
			return fmt.Errorf("%w: %w", ErrUnfinished, err)
		}
		s.w.unpaid += s.w.Clock.Now().Sub(began)
	}
	return nil
}

func (s *stream) flush() error {
	part := s.part
	if s.part = part[:0]; len(part) == 0 {
		return nil
	}
	return s.send(part)
}
