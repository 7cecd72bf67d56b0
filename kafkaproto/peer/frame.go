package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
)

const (
	headerBytes   = 8
	frameBytesMax = 1<<31 - 1

	// preallocBytesMax is the most that is allocated based on a frame header alone. Beyond it, the
	// buffer is at most growthFactor times the bytes received.
	preallocBytesMax = 8 << 20
	growthFactor     = 4
	readBufferBytes  = 32 << 10

	copiedPartMax = 4 << 10 // larger parts are written without copying
	copiedMax     = 64 << 10
	writeBytesMax = 512 << 10 // so that a slow peer shows progress within stallMax
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errCorrupt = errors.New("corrupt frame")
)

// readFrame returns the next frame in its own buffer, which the receiver may return to package
// bufpool.
func readFrame(r *bufio.Reader) ([]byte, error) {
	header, err := r.Peek(headerBytes)
	if err != nil {
		return nil, err
	}
	claimed, want := binary.BigEndian.Uint32(header), binary.BigEndian.Uint32(header[4:])
	if claimed > frameBytesMax {
		return nil, fmt.Errorf("%w: the header claims %d bytes, but the limit is %d",
			errCorrupt, claimed, frameBytesMax)
	}
	_, _ = r.Discard(headerBytes)
	frame, have := bufpool.Get(int(min(claimed, preallocBytesMax))), 0
	for {
		// bufio.Reader bypasses its buffer for large reads.
		if _, err := io.ReadFull(r, frame[have:]); err != nil {
			return nil, err
		}
		if have = len(frame); have == int(claimed) {
			break
		}
		larger := make([]byte, min(int64(claimed), growthFactor*int64(have)))
		copy(larger, frame)
		frame = larger
	}
	if got := crc32.Checksum(frame, castagnoli); got != want {
		return nil, fmt.Errorf("%w: the %d bytes have checksum %08x, but the header says %08x",
			errCorrupt, claimed, got, want)
	}
	return frame, nil
}

// frameWriter coalesces frames into vectored writes. It copies headers and small parts into one
// buffer, and references large parts in place.
type frameWriter struct {
	out func(*net.Buffers) error
	err error

	vector  [][]byte
	copied  []byte
	listed  int         // the length of the prefix of copied that is in vector
	pending int         // bytes that the next flush writes
	buffers net.Buffers // consumed by out; a field, to avoid an allocation per write

	added, written frameCount
}

// frameCount counts complete frames and their bytes.
type frameCount struct {
	frames int
	bytes  int64
}

// write sends frames and returns the number of frames and bytes written. A short count means that
// the connection is broken.
func (w *frameWriter) write(frames []outgoing) (written int, bytes int64) {
	w.added, w.written = frameCount{}, frameCount{}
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
				w.addNoCopy(part)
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

func (w *frameWriter) addNoCopy(b []byte) {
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
		w.err = w.out(&w.buffers)
		if w.err == nil {
			w.written = w.added
		}
	}
	clear(w.vector)
	w.vector, w.copied, w.listed, w.pending = w.vector[:0], w.copied[:0], 0, 0
}
