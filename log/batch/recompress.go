package batch

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/compression"
)

// Recompress returns b with its records under another codec, as a topic's
// compression.type asks for: the same records, producer, sequences, offsets and
// timestamps. b itself stays as it is, and is returned when it has that codec already.
// limit bounds the inflated bytes.
//
// Errors: ErrBomb, ErrBadCompression, ErrTooLarge.
func Recompress(b Batch, c compression.Codec, level compression.Level, limit int) (Batch, error) {
	if b.Codec() == c {
		return b, nil
	}
	records := b.Records()
	if b.Codec() != compression.None {
		buf := getBuffer()
		defer putBuffer(buf)
		var err error
		*buf, err = compression.Decompress((*buf)[:0], b.Codec(), records, limit)
		if err != nil {
			*buf = nil
			return nil, err
		}
		records = *buf
	}
	dst := make([]byte, HeaderBytes, HeaderBytes+len(records))
	copy(dst, b[:HeaderBytes])
	dst, err := compression.CompressLevel(dst, c, level, records)
	if err != nil {
		return nil, err
	}
	if len(dst) > MaxBatchBytes {
		return nil, fmt.Errorf("%w: %d bytes as %s", ErrTooLarge, len(dst), c)
	}
	out := Batch(dst)
	out.putLength(len(out))
	out.SetAttributes(out.Attributes()&^attrCodecMask | int16(c))
	out.SealCRC()
	return out, nil
}
