package compression

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// gzipWriters pools encoders (800 KiB each) by level, and gzipReaders pools decoders (40 KiB each).
var (
	gzipWriters [gzip.BestCompression + 1]sync.Pool
	gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}
)

// appendWriter is an io.Writer that appends to a slice.
type appendWriter struct{ p []byte }

// Write appends p and cannot fail.
func (w *appendWriter) Write(p []byte) (int, error) {
	w.p = append(w.p, p...)
	return len(p), nil
}

func compressGzip(dst, src []byte, level Level) ([]byte, error) {
	w := appendWriter{dst}
	level = min(max(level, 0), gzip.BestCompression)
	pool := &gzipWriters[level]
	zw, _ := pool.Get().(*gzip.Writer)
	if zw == nil {
		if level == 0 {
			level = gzip.DefaultCompression
		}
		var err error
		if zw, err = gzip.NewWriterLevel(nil, int(level)); err != nil {
			return nil, badCompression(Gzip, "%v", err)
		}
	}
	defer pool.Put(zw)
	zw.Reset(&w)
	if _, err := zw.Write(src); err != nil {
		return nil, badCompression(Gzip, "%v", err)
	}
	if err := zw.Close(); err != nil {
		return nil, badCompression(Gzip, "%v", err)
	}
	return w.p, nil
}

// gzipReader pairs a decoder with its source, so that both are pooled.
type gzipReader struct {
	src bytes.Reader
	z   gzip.Reader
}

// nextMember opens the next gzip member of the source. Multistream mode is off, because in that
// mode the decoder mistakes a truncated member header for the end of the stream.
func (r *gzipReader) nextMember() error {
	err := r.z.Reset(&r.src)
	r.z.Multistream(false)
	return err
}

// gzipFirstRatio is the initial buffer size relative to the input. It suffices for most records,
// and the buffer then grows only with the actual output.
const gzipFirstRatio = 4

func decompressGzip(dst, src []byte, limit int) ([]byte, error) {
	r := gzipReaders.Get().(*gzipReader)
	defer func() {
		r.src.Reset(nil) // The pool must not keep the caller's bytes alive.
		gzipReaders.Put(r)
	}()
	r.src.Reset(src)
	if err := r.nextMember(); err != nil {
		return nil, badCompression(Gzip, "%v", err)
	}
	start := len(dst)
	dst = slices.Grow(dst, min(limit, gzipFirstRatio*len(src))+1)
	for {
		// Read one extra byte to distinguish exceeding the limit from reaching it.
		end := min(cap(dst), start+limit+1)
		n, err := r.z.Read(dst[len(dst):end])
		dst = dst[:len(dst)+n]
		if len(dst)-start > limit {
			return nil, bomb(limit)
		}
		if errors.Is(err, io.EOF) {
			if r.src.Len() == 0 {
				return dst, nil
			}
			err = r.nextMember()
		}
		if err != nil {
			return nil, badCompression(Gzip, "%v", err)
		}
		if len(dst) == cap(dst) {
			dst = slices.Grow(dst, min(max(len(dst)-start, 512), limit+1))
		}
	}
}
