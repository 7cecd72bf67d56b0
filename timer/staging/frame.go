package staging

import (
	"encoding/binary"
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// frame holds the batch header fields that cannot be computed from the batch's bytes.
type frame struct {
	attributes    int16
	count         int
	baseTimestamp UnixMs
	maxTimestamp  UnixMs
	producer      batch.ProducerID
	epoch         batch.ProducerEpoch
	sequence      batch.Sequence
}

// beginBatch reserves space for a batch header.
func beginBatch(dst []byte) []byte {
	var header [batch.HeaderBytes]byte
	return append(dst, header[:]...)
}

// seal writes the header into the space that beginBatch reserved. The log sets the base offset and
// leader epoch on append.
func (f frame) seal(p []byte) batch.Batch {
	be := binary.BigEndian
	be.PutUint64(p[0:], 0)
	be.PutUint32(p[8:], uint32(len(p)-12))
	p[16] = 2 // magic
	be.PutUint32(p[23:], uint32(f.count-1))
	be.PutUint64(p[27:], uint64(f.baseTimestamp))
	be.PutUint64(p[35:], uint64(f.maxTimestamp))
	be.PutUint64(p[43:], uint64(f.producer))
	be.PutUint16(p[51:], uint16(f.epoch))
	be.PutUint32(p[53:], uint32(f.sequence))
	be.PutUint32(p[57:], uint32(f.count))
	b := batch.Batch(p)
	b.SetLeaderEpoch(batch.NoLeaderEpoch)
	b.SetAttributes(f.attributes)
	b.SealCRC()
	return b
}

// noProducer returns f without a producer.
func (f frame) noProducer() frame {
	f.producer, f.epoch, f.sequence = batch.NoProducerID, batch.NoProducerEpoch, batch.NoSequence
	return f
}

// sealValue builds a staging-log batch with timestamp now and a single record that has only a
// value.
func sealValue(kind batch.Kind, now UnixMs, value []byte) batch.Batch {
	return singleFrame(kind, now).sealRecord(nil, value)
}

func singleFrame(kind batch.Kind, now UnixMs) frame {
	f := frame{attributes: kind.Attributes(), count: 1, baseTimestamp: now, maxTimestamp: now}
	return f.noProducer()
}

// sealRecord builds a batch with a single record that has no headers.
func (f frame) sealRecord(key, value []byte) batch.Batch {
	return f.sealWithHeader(key, value, nil)
}

// sealWithHeader is like sealRecord, but adds one encoded header unless that is empty.
func (f frame) sealWithHeader(key, value, header []byte) batch.Batch {
	p := beginBatch(make([]byte, 0, batch.HeaderBytes+len(key)+len(value)+len(header)+24))
	p = binary.AppendVarint(p, int64(3+batch.BytesLen(key)+batch.BytesLen(value)+1+len(header)))
	p = append(p, 0, 0, 0) // attributes, timestamp delta, offset delta
	p = batch.AppendBytes(p, key)
	p = batch.AppendBytes(p, value)
	return f.seal(append(binary.AppendVarint(p, int64(min(len(header), 1))), header...))
}

var (
	errNotOfKind       = errors.New("not a single-record batch of the expected kind")
	errMalformedRecord = errors.New("malformed record")
)

// valueOfKind returns the value in a batch built by sealValue. The batch's CRC must have been
// checked.
func valueOfKind(b batch.Batch, kind batch.Kind) ([]byte, error) {
	if b.Kind() != kind || b.Codec() != compression.None || b.Count() != 1 {
		return nil, errNotOfKind
	}
	rec, n, err := batch.ParseRecord(b.Records())
	if err != nil || n != len(b.Records()) {
		return nil, errMalformedRecord
	}
	return rec.Value, nil
}

// resealFrame updates the length, count and CRC of a batch whose records have changed.
func resealFrame(p []byte, count int) {
	binary.BigEndian.PutUint32(p[8:], uint32(len(p)-12))
	binary.BigEndian.PutUint32(p[57:], uint32(count))
	batch.Batch(p).SealCRC()
}
