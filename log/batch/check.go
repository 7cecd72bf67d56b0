package batch

import (
	"encoding/binary"
	"fmt"

	"github.com/chronosdb/chronosdb/log/compression"
)

// Next splits the first batch off p, which holds consecutive batches. It reads only the length
// field. It returns ErrShort if p is empty or ends inside the batch, and ErrCorrupt if the length
// is too small for a batch.
func Next(p []byte) (b Batch, rest []byte, err error) {
	if len(p) < lengthPrefixBytes {
		return nil, p, fmt.Errorf("%w: %d bytes do not hold a length", ErrShort, len(p))
	}
	n := Batch(p).Length()
	if n < HeaderBytes {
		return nil, p, fmt.Errorf("%w: length %d is below the %d bytes of a header",
			ErrCorrupt, n, HeaderBytes)
	}
	if n > len(p) {
		return nil, p, fmt.Errorf("%w: length is %d, there are %d bytes", ErrShort, n, len(p))
	}
	return Batch(p[:n:n]), p[n:], nil
}

// CheckFromClient validates the header, length and CRC of a produced batch, which must be the only
// batch in b. maxBytes is the topic's max.message.bytes; 0 means no limit. Reader.Walk validates
// the records.
//
// Errors: ErrCorrupt, ErrMagic, ErrTooLarge, ErrInvalid, ErrTimestampType. The size is checked
// before the CRC, so that a client cannot make the broker checksum an oversized batch.
func CheckFromClient(b Batch, maxBytes int) error {
	if err := checkFrame(b); err != nil {
		return err
	}
	if maxBytes > 0 && len(b) > maxBytes {
		return fmt.Errorf("%w: %d bytes, the topic's max.message.bytes is %d",
			ErrTooLarge, len(b), maxBytes)
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	if err := checkClientAttributes(b.Attributes()); err != nil {
		return err
	}
	if o := b.BaseOffset(); o != 0 {
		return invalid("base offset is %d; a producer writes 0", o)
	}
	n, last := b.Count(), b.LastOffsetDelta()
	if n <= 0 {
		return invalid("record count is %d", n)
	}
	if int64(last)+1 != int64(n) {
		return invalid("last offset delta is %d with %d records", last, n)
	}
	return checkProducer(b)
}

// CheckStored validates the structure and CRC of a batch read from a log. It allows the features
// that only a broker writes: assigned offsets, ChronosDB's attribute bits, control batches, and the
// offset gaps and empty batches that compaction leaves.
//
// Errors: ErrShort, ErrCorrupt, ErrMagic. Any defect in a stored batch is attributed to the disk,
// so an invalid count is ErrCorrupt too.
func CheckStored(b Batch) error {
	if len(b) < HeaderBytes {
		return fmt.Errorf("%w: %d bytes do not hold a header", ErrShort, len(b))
	}
	n := b.Length()
	if n > len(b) {
		return fmt.Errorf("%w: length is %d, there are %d bytes", ErrShort, n, len(b))
	}
	if n != len(b) {
		return fmt.Errorf("%w: length is %d, there are %d bytes", ErrCorrupt, n, len(b))
	}
	if m := b.Magic(); m != magicV2 {
		return fmt.Errorf("%w: magic is %d", ErrMagic, m)
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	count, last := b.Count(), b.LastOffsetDelta()
	if count < 0 || last < 0 || int64(count) > int64(last)+1 {
		return fmt.Errorf("%w: %d records with last offset delta %d", ErrCorrupt, count, last)
	}
	if o := b.BaseOffset(); o < 0 || o+Offset(last) < o {
		return fmt.Errorf("%w: base offset is %d", ErrCorrupt, o)
	}
	if c := b.Codec(); c > compression.Zstd {
		return fmt.Errorf("%w: codec is %d", ErrCorrupt, c)
	}
	return nil
}

// checkFrame verifies that b is exactly one v2 batch. It checks the magic first, because the magic
// is at the same position in every format, and an old message set may be shorter than a v2 header.
func checkFrame(b Batch) error {
	if len(b) > posMagic && b.Magic() != magicV2 {
		return fmt.Errorf("%w: magic is %d; a produce request of version 3 and up sends 2",
			ErrMagic, b.Magic())
	}
	if len(b) < HeaderBytes {
		return fmt.Errorf("%w: %d bytes do not hold the %d of a header",
			ErrCorrupt, len(b), HeaderBytes)
	}
	n := b.Length()
	if n < HeaderBytes || n > len(b) {
		return fmt.Errorf("%w: length is %d, there are %d bytes", ErrCorrupt, n, len(b))
	}
	if n == len(b) {
		return nil
	}
	if second := b[n:]; len(second) >= HeaderBytes && second.Magic() == magicV2 {
		return invalid("more than one batch for one partition; a producer sends one")
	}
	return fmt.Errorf("%w: %d bytes follow the batch", ErrCorrupt, len(b)-n)
}

// checkClientAttributes rejects the attribute bits that a client must not set. The bits that Kafka
// leaves unused matter most, because the broker trusts AttrDelivery, AttrMessageIDs and Kind in any
// stored batch.
func checkClientAttributes(a int16) error {
	if bad := a &^ attrClientMask; bad != 0 {
		if bad&attrControl != 0 {
			return invalid("the control bit is set; only a broker writes markers")
		}
		return invalid("a producer must not set attribute bits %#04x", uint16(bad))
	}
	if c := compression.Codec(a & attrCodecMask); c > compression.Zstd {
		return invalid("codec is %d; the known ones are 0 to %d", c, compression.Zstd)
	}
	if a&attrLogAppendTime != 0 {
		return fmt.Errorf("%w: send CreateTime", ErrTimestampType)
	}
	return nil
}

// checkProducer rejects an idempotent batch without an epoch or sequence. It also rejects a
// transactional batch without a producer ID, because no marker could end its transaction.
func checkProducer(b Batch) error {
	id, epoch, seq := b.ProducerID(), b.ProducerEpoch(), b.BaseSequence()
	if id < 0 && b.IsTransactional() {
		return invalid("producer id is %d in a transactional batch", id)
	}
	if id < 0 {
		return nil // Not idempotent: Kafka ignores the epoch and the sequence.
	}
	if seq < 0 {
		return invalid("base sequence is %d with producer id %d", seq, id)
	}
	if epoch < 0 {
		return invalid("producer epoch is %d with producer id %d", epoch, id)
	}
	return nil
}

// putLength writes the length field for a batch of n bytes in total.
func (b Batch) putLength(n int) {
	binary.BigEndian.PutUint32(b[posLength:], uint32(n-lengthPrefixBytes))
}
