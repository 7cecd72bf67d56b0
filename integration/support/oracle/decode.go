package oracle

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Inflate decompresses the records of a batch. codec is the number from the batch's attributes.
type Inflate func(codec int8, p []byte) ([]byte, error)

const (
	headBytes      = 61      // size of the batch header
	lengthAt       = 8       // position of the length, which counts the bytes after it
	crcAt          = 17      // position of the CRC
	crcFrom        = 21      // first byte that the CRC covers
	attrDelivery   = 1 << 14 // set on a batch of deliveries
	attrAppendTime = 1 << 3  // the timestamp type is LogAppendTime
	inflateMax     = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// inflateGzip is the default Inflate. It supports only gzip.
func inflateGzip(codec int8, p []byte) ([]byte, error) {
	if codec != 1 {
		return nil, fmt.Errorf("%w: codec %d, and no Inflate was given for it", ErrBadBatch, codec)
	}
	r, err := gzip.NewReader(bytes.NewReader(p))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, inflateMax))
}

// fetchedBatch is a decoded batch.
type fetchedBatch struct {
	base       int64
	epoch      int32
	isDelivery bool
	records    []fetchedRecord
}

// fetchedRecord is a record as a consumer reads it.
type fetchedRecord struct {
	offset      int64
	timestampMs int64
	key, value  []byte
	headers     []Header
}

// nextBatch decodes the batch at the start of p.
func nextBatch(p []byte, inflate Inflate) (b fetchedBatch, rest []byte, err error) {
	if len(p) < headBytes {
		return b, nil, fmt.Errorf("%w: %d bytes", ErrBadBatch, len(p))
	}
	n := int(int32(binary.BigEndian.Uint32(p[lengthAt:]))) + lengthAt + 4
	if n < headBytes || n > len(p) {
		return b, nil, fmt.Errorf("%w: the header says %d bytes, but only %d are present", ErrBadBatch, n,
			len(p))
	}
	raw := p[:n]
	var k kmsg.RecordBatch
	if err := k.ReadFrom(raw); err != nil {
		return b, nil, fmt.Errorf("%w: %w", ErrBadBatch, err)
	}
	wantCRC := binary.BigEndian.Uint32(raw[crcAt:])
	if crc32.Checksum(raw[crcFrom:], castagnoli) != wantCRC {
		return b, nil, fmt.Errorf("%w: the CRC at offset %d is wrong", ErrBadBatch, k.FirstOffset)
	}
	if k.Magic != 2 || k.Attributes&attrAppendTime != 0 {
		return b, nil, fmt.Errorf("%w: magic %d, attributes %#x at offset %d", ErrBadBatch, k.Magic,
			k.Attributes, k.FirstOffset)
	}
	records := k.Records
	if codec := int8(k.Attributes & 7); codec != 0 {
		if records, err = inflate(codec, records); err != nil {
			return b, nil, fmt.Errorf("%w: offset %d, codec %d: %w", ErrBadBatch, k.FirstOffset, codec, err)
		}
	}
	b = fetchedBatch{
		base: k.FirstOffset, epoch: k.PartitionLeaderEpoch, isDelivery: k.Attributes&attrDelivery != 0,
	}
	b.records, err = decodeRecords(k, records)
	return b, p[n:], err
}

// decodeRecords decodes the records of a batch and checks them against its header.
func decodeRecords(k kmsg.RecordBatch, p []byte) ([]fetchedRecord, error) {
	out := make([]fetchedRecord, 0, max(0, min(int(k.NumRecords), len(p))))
	latest := int64(-1)
	for len(p) > 0 {
		n, width := binary.Varint(p)
		if width <= 0 || n < 0 || n > int64(len(p)-width) {
			return nil, fmt.Errorf("%w: record %d at offset %d is truncated", ErrBadBatch, len(out),
				k.FirstOffset)
		}
		size := width + int(n)
		var r kmsg.Record
		if err := r.ReadFrom(p[:size]); err != nil {
			return nil, fmt.Errorf("%w: record %d at offset %d: %w", ErrBadBatch, len(out),
				k.FirstOffset, err)
		}
		if int(r.OffsetDelta) != len(out) {
			return nil, fmt.Errorf("%w: record %d at offset %d has delta %d", ErrNotDense, len(out),
				k.FirstOffset, r.OffsetDelta)
		}
		s := fetchedRecord{
			offset: k.FirstOffset + int64(r.OffsetDelta), timestampMs: k.FirstTimestamp + r.TimestampDelta64,
			key: r.Key, value: r.Value,
		}
		for _, h := range r.Headers {
			s.headers = append(s.headers, Header{h.Key, h.Value})
		}
		latest = max(latest, s.timestampMs)
		out = append(out, s)
		p = p[size:]
	}
	if len(out) == 0 || len(out) != int(k.NumRecords) || len(out) != int(k.LastOffsetDelta)+1 {
		return nil, fmt.Errorf("%w: %d records at offset %d, the header says %d and last delta %d",
			ErrBadBatch, len(out), k.FirstOffset, k.NumRecords, k.LastOffsetDelta)
	}
	if latest != k.MaxTimestamp {
		return nil, fmt.Errorf("%w: the latest timestamp at offset %d is %d, the header says %d",
			ErrBadBatch, k.FirstOffset, latest, k.MaxTimestamp)
	}
	return out, nil
}
