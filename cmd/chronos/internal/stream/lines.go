package stream

import (
	"bytes"
	"errors"
	"io"
)

// linesBytes is the minimum size of a read buffer.
const linesBytes = 256 << 10

// Lines splits its input into lines. A returned line points into the read buffer, which is never
// overwritten, so the caller may keep the line without copying it.
type Lines struct {
	in   io.Reader
	left []byte // bytes that were read but not yet returned
	seen int    // length of the prefix of left that is known to have no newline
	err  error
}

// NewLines returns a Lines that reads from in.
func NewLines(in io.Reader) *Lines { return &Lines{in: in} }

// Next returns the next line including its newline, which the last line may lack. After the last
// line it returns io.EOF.
func (l *Lines) Next() ([]byte, error) {
	for {
		if i := bytes.IndexByte(l.left[l.seen:], '\n'); i >= 0 {
			return l.cut(l.seen + i + 1), nil
		}
		l.seen = len(l.left)
		switch {
		case errors.Is(l.err, io.EOF) && len(l.left) > 0:
			return l.cut(len(l.left)), nil
		case l.err != nil:
			return nil, l.err
		case len(l.left) == cap(l.left):
			more := make([]byte, len(l.left), linesBytes+2*len(l.left))
			copy(more, l.left)
			l.left = more
		}
		n, err := l.in.Read(l.left[len(l.left):cap(l.left)])
		l.left, l.err = l.left[:len(l.left)+n], err
	}
}

// cut removes and returns the first n buffered bytes. It limits their capacity, so that appending
// to the line cannot overwrite the buffer.
func (l *Lines) cut(n int) []byte {
	line := l.left[:n:n]
	l.left, l.seen = l.left[n:], 0
	return line
}

// isReady reports whether Next can return without reading.
func (l *Lines) isReady() bool { return l.err != nil || bytes.IndexByte(l.left, '\n') >= 0 }
