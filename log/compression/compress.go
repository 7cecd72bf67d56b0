package compression

import "math"

// inflatedBytesMax is more than any batch can hold, whose length is an int32.
const inflatedBytesMax = math.MaxInt32

// Level is how hard a codec works, in the codec's own numbers: gzip 1 to 9, lz4 from 1
// (as its HC mode counts), zstd up to 22. The zero Level is the codec's default; what a
// codec does not have is taken for the nearest that it has. Snappy has none.
type Level int

// Compress appends src, compressed by c, to dst. It writes what every Kafka client
// reads: gzip, snappy in xerial framing, lz4 frames, zstd frames. The error is an
// ErrBadCompression for an unknown codec.
func Compress(dst []byte, c Codec, src []byte) ([]byte, error) {
	return CompressLevel(dst, c, 0, src)
}

// CompressLevel is Compress at a level.
func CompressLevel(dst []byte, c Codec, level Level, src []byte) ([]byte, error) {
	switch c {
	case None:
		return append(dst, src...), nil
	case Gzip:
		return compressGzip(dst, src, level)
	case Snappy:
		return compressSnappy(dst, src), nil
	case Lz4:
		return compressLz4(dst, src, level)
	case Zstd:
		return compressZstd(dst, src, level)
	default:
		return nil, badCompression(c, "the known codecs are 0 to %d", Zstd)
	}
}

// Decompress appends what src inflates to, by codec c, to dst: at most limit bytes,
// else it is an ErrBomb. Memory grows with what is really there, not by what src
// claims to hold, so a few bytes cannot make it allocate the limit.
//
// Errors: ErrBomb, ErrBadCompression.
func Decompress(dst []byte, c Codec, src []byte, limit int) ([]byte, error) {
	limit = min(max(limit, 0), inflatedBytesMax)
	switch c {
	case None:
		if len(src) > limit {
			return nil, bomb(limit)
		}
		return append(dst, src...), nil
	case Gzip:
		return decompressGzip(dst, src, limit)
	case Snappy:
		return decompressSnappy(dst, src, limit)
	case Lz4:
		return decompressLz4(dst, src, limit)
	case Zstd:
		return decompressZstd(dst, src, limit)
	default:
		return nil, badCompression(c, "the known codecs are 0 to %d", Zstd)
	}
}
