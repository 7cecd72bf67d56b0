package compression

import "math"

// inflatedBytesMax caps any decompression limit, because a batch's length is an int32.
const inflatedBytesMax = math.MaxInt32

// Level is a codec-specific compression level: 1 to 9 for gzip, from 1 for lz4's HC mode, and up to
// 22 for zstd. Zero selects the codec's default. An unsupported level maps to the nearest supported
// one. Snappy has no levels.
type Level int

// Compress appends src, compressed with c, to dst. It uses the formats that every Kafka client
// reads: gzip, snappy with xerial framing, lz4 frames and zstd frames. An unknown codec yields
// ErrBadCompression.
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

// Decompress appends src, decompressed with c, to dst. It returns ErrBomb if the output exceeds
// limit bytes. Memory use follows the actual content and not a declared size, so a few bytes cannot
// force an allocation of limit bytes.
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
