package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"

	"github.com/chronosdb/chronosdb/log/lent"
)

const (
	headerBytes   = 8
	frameBytesMax = 1<<31 - 1

	// trustedBytesMax is allocated on the word of a header. Beyond it, a frame's memory is at most
	// growth times what has arrived.
	trustedBytesMax = 8 << 20
	growth          = 4
	readBufferBytes = 32 << 10

	copiedPartMax = 4 << 10 // a larger part is written from where it is
	copiedMax     = 64 << 10
	writeBytesMax = 512 << 10 // so that a slow peer shows progress within stallMax
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errCorrupt = errors.New("corrupt frame")
)

// readFrame returns the next frame in memory of its own, which its receiver may give back to
// package lent.
func readFrame(r *bufio.Reader) ([]byte, error) {
	header, err := r.Peek(headerBytes)
	if err != nil {
		return nil, err
	}
	claimed, want := binary.BigEndian.Uint32(header), binary.BigEndian.Uint32(header[4:])
	if claimed > frameBytesMax {
		return nil, fmt.Errorf("%w: it claims %d bytes, and the limit is %d",
			errCorrupt, claimed, frameBytesMax)
	}
	_, _ = r.Discard(headerBytes)
	frame, have := lent.Take(int(min(claimed, trustedBytesMax))), 0
	for {
		// A bufio.Reader passes by its buffer for what is larger than that.
		if _, err := io.ReadFull(r, frame[have:]); err != nil {
			return nil, err
		}
		if have = len(frame); have == int(claimed) {
			break
		}
		larger := make([]byte, min(int64(claimed), growth*int64(have)))
		copy(larger, frame)
		frame = larger
	}
	if got := crc32.Checksum(frame, castagnoli); got != want {
		return nil, fmt.Errorf("%w: its %d bytes have the checksum %08x, and its header says %08x",
			errCorrupt, claimed, got, want)
	}
	return frame, nil
}

// frameWriter gathers frames into few writes: headers and small parts are copied together, and
// large parts stand between them in the same vector.
type frameWriter struct {
	out func(*net.Buffers) error
	err error

	vector  [][]byte
	copied  []byte
	listed  int         // how much of copied is in vector
	pending int         // bytes that the next flush writes
	buffers net.Buffers // what out consumes; a local one would be allocated for each write

	added, written tally
}

// tally counts whole frames.
type tally struct {
	frames int
	bytes  int64
}

// write returns how many of the frames went out, and their bytes. If those are not all, the
// connection is broken.
func (w *frameWriter) write(frames []outgoing) (written int, bytes int64) {
	w.added, w.written = tally{}, tally{}
	for _, f := range frames {
		if w.err != nil {
			break
		}
		var sum uint32
		for _, part := range f.parts {
			sum = crc32.Update(sum, castagnoli, part)
		}
		var header [headerBytes]byte
		binary.BigEndian.PutUint32(header[:], uint32(f.size))
		binary.BigEndian.PutUint32(header[4:], sum)
		w.copyIn(header[:])
		for _, part := range f.parts {
			if len(part) <= copiedPartMax {
				w.copyIn(part)
			} else {
				w.refer(part)
			}
		}
		w.added.frames++
		w.added.bytes += f.size
	}
	w.flush()
	return w.written.frames, w.written.bytes
}

func (w *frameWriter) copyIn(b []byte) {
	if len(w.copied)+len(b) > copiedMax || w.pending+len(b) > writeBytesMax {
		w.flush()
	}
	w.copied = append(w.copied, b...)
	w.pending += len(b)
}

func (w *frameWriter) refer(b []byte) {
	for len(b) > 0 {
		if w.pending == writeBytesMax {
			w.flush()
		}
		w.listCopied()
		size := min(len(b), writeBytesMax-w.pending)
		w.vector = append(w.vector, b[:size])
		w.pending += size
		b = b[size:]
	}
}

func (w *frameWriter) listCopied() {
	if w.listed < len(w.copied) {
		w.vector = append(w.vector, w.copied[w.listed:])
		w.listed = len(w.copied)
	}
}

func (w *frameWriter) flush() {
	w.listCopied()
	if w.err == nil {
		w.buffers = w.vector
		if w.err = w.out(&w.buffers); w.err == nil {
			w.written = w.added
		}
	}
	clear(w.vector)
	w.vector, w.copied, w.listed, w.pending = w.vector[:0], w.copied[:0], 0, 0
}
