package compression

import (
	"errors"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// zstdWindowBytes is the encoder's window size. It is small because every consumer allocates that
	// much memory.
	zstdWindowBytes = 1 << 20
	// zstdMaxWindowBytes is the largest window we read: level 22 of the reference
	// encoder. It costs nothing here, since dst is the window.
	zstdMaxWindowBytes = 128 << 20
	// zstdBlockBytes is the maximum decompressed size of a block.
	zstdBlockBytes = 128 << 10
	// zstdSlackBytes is spare capacity that lets the decoder copy whole words.
	zstdSlackBytes = 16
)

// zstdEncoders pools encoders for four of the library's levels. The fifth is left out, because it
// takes up to 40 times as long as the fourth, and 30 MB for each encoder.
var zstdEncoders [zstd.SpeedBestCompression + 1]sync.Pool

func newZstdEncoder(level zstd.EncoderLevel) (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
		zstd.WithWindowSize(zstdWindowBytes), zstd.WithEncoderCRC(false), zstd.WithEncoderLevel(level))
}

// The options are constant and valid, so the constructor cannot fail; a nil decoder
// from the pool is turned into an error all the same.
var (
	zstdDecoders = sync.Pool{New: func() any {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1),
			zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(zstdMaxWindowBytes))
		return d
	}}
)

func compressZstd(dst, src []byte, level Level) ([]byte, error) {
	speed := zstd.SpeedDefault
	if level != 0 {
		speed = min(zstd.EncoderLevelFromZstd(int(level)), zstd.SpeedBestCompression)
	}
	pool := &zstdEncoders[speed]
	e, _ := pool.Get().(*zstd.Encoder)
	if e == nil {
		var err error
		if e, err = newZstdEncoder(speed); err != nil {
			return nil, badCompression(Zstd, "%v", err)
		}
	}
	defer pool.Put(e)
	return e.EncodeAll(src, dst), nil
}

// decompressZstd sizes the output by the blocks in src, not by the declared content size alone, and
// then decodes in one call with a fixed capacity. The decoder reports a block that does not fit as
// corrupt. The buffer therefore has space for one block beyond the limit, so that oversized output
// exceeds the limit first and yields ErrBomb.
func decompressZstd(dst, src []byte, limit int) ([]byte, error) {
	minSize, maxSize, err := zstdBounds(src)
	if err != nil {
		return nil, err
	}
	if minSize > uint64(limit) {
		return nil, bomb(limit)
	}
	d, _ := zstdDecoders.Get().(*zstd.Decoder)
	if d == nil {
		return nil, badCompression(Zstd, "cannot create a decoder")
	}
	defer zstdDecoders.Put(d)
	start := len(dst)
	n := int(min(maxSize, uint64(limit)+zstdBlockBytes)) + zstdSlackBytes
	dst = slices.Grow(dst, n)
	out, err := d.DecodeAll(src, dst[:start:start+n])
	if len(out)-start > limit ||
		errors.Is(err, zstd.ErrDecoderSizeExceeded) && maxSize > uint64(limit) {
		return nil, bomb(limit)
	}
	if err != nil {
		return nil, badCompression(Zstd, "%v", err)
	}
	return out, nil
}

// The types of a zstd block. Type 3 is reserved.
const (
	zstdRaw = iota
	zstdRLE
	zstdCompressed
	zstdBlockHeaderBytes = 3
	zstdChecksumBytes    = 4
)

// zstdBounds returns lower and upper bounds of the decompressed size of src, from the frame and
// block headers alone. A raw or run-length block has an exact size, and a compressed block yields
// at most 128 KiB. A declared frame size narrows the bounds, because the decoder enforces it.
func zstdBounds(src []byte) (minSize, maxSize uint64, err error) {
	if len(src) == 0 {
		return 0, 0, badCompression(Zstd, "the input is empty")
	}
	for len(src) > 0 {
		var h zstd.Header
		if err := h.Decode(src); err != nil {
			return 0, 0, badCompression(Zstd, "%v", err)
		}
		if h.Skippable {
			if n := uint64(h.HeaderSize) + uint64(h.SkippableSize); n <= uint64(len(src)) {
				src = src[n:]
				continue
			}
			return 0, 0, badCompression(Zstd, "a skippable frame is truncated")
		}
		from, to, n, err := zstdBlocksBounds(src[h.HeaderSize:])
		if err != nil {
			return 0, 0, err
		}
		if h.HasFCS {
			from, to = max(from, h.FrameContentSize), min(to, h.FrameContentSize)
		}
		// Clamp to a size that exceeds every limit, so that the sum cannot overflow.
		minSize, maxSize = minSize+min(from, 1<<32), maxSize+to
		src = src[h.HeaderSize+n:]
		if h.HasCheckSum {
			if len(src) < zstdChecksumBytes {
				return 0, 0, badCompression(Zstd, "the checksum is truncated")
			}
			src = src[zstdChecksumBytes:]
		}
	}
	return minSize, maxSize, nil
}

// zstdBlocksBounds returns the size bounds for the blocks of one frame, and their encoded length n.
func zstdBlocksBounds(src []byte) (minSize, maxSize uint64, n int, err error) {
	for {
		if len(src)-n < zstdBlockHeaderBytes {
			return 0, 0, 0, badCompression(Zstd, "a block header is truncated")
		}
		h := int(src[n]) | int(src[n+1])<<8 | int(src[n+2])<<16
		last, kind, size := h&1, h>>1&3, h>>3
		n += zstdBlockHeaderBytes
		encoded := size
		switch kind {
		case zstdRaw:
			minSize, maxSize = minSize+uint64(size), maxSize+uint64(size)
		case zstdRLE:
			minSize, maxSize = minSize+uint64(size), maxSize+uint64(size)
			encoded = 1
		case zstdCompressed:
			maxSize += zstdBlockBytes
		default:
			return 0, 0, 0, badCompression(Zstd, "block type %d is reserved", kind)
		}
		if encoded > len(src)-n {
			return 0, 0, 0, badCompression(Zstd, "block of %d bytes, %d are left", encoded, len(src)-n)
		}
		n += encoded
		if last == 1 {
			return minSize, maxSize, n, nil
		}
	}
}
