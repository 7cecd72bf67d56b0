package api

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/partition"
)

const (
	// extentBytesMin is the minimum size at which a partition's records are streamed, that is, read
	// while the response is sent. Smaller ranges do not justify a separate write.
	extentBytesMin = 512 << 10
	// joinBytesMax is the size up to which data is coalesced with the next write instead of being sent
	// separately.
	joinBytesMax = 16 << 10
)

// ErrUnfinished means that reading records failed after part of the response was sent. The
// connection is closed. The client retries and gets an error code if the failure persists.
var ErrUnfinished = errors.New("cannot complete the Fetch response")

// gap is a position in a response at which records will be streamed from the log.
type gap struct {
	at      int // index in the response buffer
	records *partition.Extent
}

// gaps lists the gaps of one response in order. The owner must call release.
type gaps []gap

// bytes returns the total size of the records to be streamed.
func (g gaps) bytes() (n int) {
	for _, gap := range g {
		n += gap.records.Bytes()
	}
	return n
}

// shiftLeft adjusts the gaps when the bytes that follow index after have moved toward the start of
// the buffer.
func (g gaps) shiftLeft(after, by int) {
	for i := range g {
		if g[i].at > after {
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

// UnreadBytes returns how many bytes of the latest response are not in its buffer. If the result is
// not 0, the buffer must be passed to Stream before another response is built.
func (w *Waiter) UnreadBytes() int { return w.gaps.bytes() }

// Stream passes the responses in out to send in parts, and fills their gaps from the log. The next
// part is read and verified while the client receives the previous one. A part is valid only until
// send returns.
func (w *Waiter) Stream(out []byte, send func(part []byte) error) error {
	defer w.gaps.release()
	buffer := w.Grow(nil, FetchChunkBytes)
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

// stream buffers the parts of a streamed response.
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

// fill reads the whole extent, sending each part before it reads the next. Small pieces from the
// cache are joined until the part is full, because a write for each would cost more than the copy.
func (s *stream) fill(records *partition.Extent) (err error) {
	for isJoining := false; records.Bytes() > 0; {
		if !isJoining && len(s.part) > joinBytesMax {
			if err := s.flush(); err != nil {
				return err
			}
		}
		began := s.w.Clock.Now()
		prepared := records.Prepared()
		if isJoining = prepared != nil; !isJoining && len(s.part) <= joinBytesMax {
			s.part, err = records.Next(s.part)
			if err != nil {
				return fmt.Errorf("%w: %w", ErrUnfinished, err)
			}
		}
		s.w.uncharged += s.w.Clock.Now().Sub(began)
		if err := s.add(prepared); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) flush() error {
	part := s.part
	s.part = part[:0]
	if len(part) == 0 {
		return nil
	}
	return s.send(part)
}
