package batch

import (
	"encoding/binary"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// Marker ends the transaction of a producer in one partition. It is the only record of a control
// batch: Kafka's EndTransactionMarker.
type Marker struct {
	// Commit is true if the transaction committed, and false if it aborted.
	Commit bool
	// CoordinatorEpoch is the epoch of the transaction coordinator that wrote the marker.
	CoordinatorEpoch int32
}

// The control record types that end a transaction, as in Kafka's ControlRecordType.
const (
	controlAbort  int16 = 0
	controlCommit int16 = 1
)

const (
	controlKeyBytes  = 2 + 2 // version and kind
	markerValueBytes = 2 + 4 // version and coordinator epoch
	// markerInflatedBytesMax bounds the records of a control batch. Kafka does not compress them.
	markerInflatedBytesMax = 1 << 12
)

// BuildMarker returns the control batch that ends a producer's transaction, with timestamp now.
func BuildMarker(m Marker, id ProducerID, epoch ProducerEpoch, now UnixMs) Batch {
	kind := controlAbort
	if m.Commit {
		kind = controlCommit
	}
	be := binary.BigEndian
	var key [controlKeyBytes]byte
	be.PutUint16(key[2:], uint16(kind))
	var value [markerValueBytes]byte
	be.PutUint32(value[2:], uint32(m.CoordinatorEpoch))
	builder := NewBuilder(BuilderOptions{
		Attributes: AttrTransactional | attrControl, LeaderEpoch: NoLeaderEpoch,
		BaseTimestamp: now, ProducerID: id, ProducerEpoch: epoch, BaseSequence: NoSequence,
	})
	err := builder.Append(RecordFields{TimestampMs: now, Key: key[:], Value: value[:]})
	b, buildErr := builder.Build(make([]byte, 0, builder.Len()))
	invariant.Check(err == nil && buildErr == nil, "cannot build a transaction marker: %v, %v", err,
		buildErr)
	return b
}

// ReadMarker returns the marker in a control batch that CheckStored has passed. ok is false if
// there is none: the control record is of another kind, or compaction has removed it. The error
// wraps ErrInvalid, ErrBomb or ErrBadCompression.
func ReadMarker(b Batch) (m Marker, ok bool, err error) {
	var r Reader
	if err := r.Reset(b, markerInflatedBytesMax); err != nil {
		return m, false, err
	}
	defer r.Close()
	record, ok, err := r.Next()
	if err != nil || !ok {
		return m, false, err
	}
	if len(record.Key) < controlKeyBytes {
		return m, false, invalid("the control record at offset %d has a key of %d bytes, not %d",
			b.BaseOffset(), len(record.Key), controlKeyBytes)
	}
	kind := int16(binary.BigEndian.Uint16(record.Key[2:]))
	if kind != controlAbort && kind != controlCommit {
		return m, false, nil
	}
	if len(record.Value) < markerValueBytes {
		return m, false, invalid("the marker at offset %d has a value of %d bytes, not %d",
			b.BaseOffset(), len(record.Value), markerValueBytes)
	}
	m.Commit = kind == controlCommit
	m.CoordinatorEpoch = int32(binary.BigEndian.Uint32(record.Value[2:]))
	return m, true, nil
}
