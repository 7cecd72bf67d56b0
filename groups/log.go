package groups

import (
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TxnOffsetsLog is a partition of the offsets topic that supports transactions. Transactional
// commits fail if the log does not implement it.
type TxnOffsetsLog interface {
	coordinator.Log
	// AppendInTransaction appends records in the producer's transaction. It uses only the producer ID,
	// the producer epoch and the guard of r.
	AppendInTransaction(r *TxnCommitRequest, records []coordinator.Record) (coordinator.Pending, error)
	// EndTransaction writes a transaction marker, even if the producer has no open transaction in this
	// partition.
	EndTransaction(m Marker) (coordinator.Pending, error)
	// ReplayEntries is like Replay, but also yields producer IDs and markers. The entry is valid only
	// during the call.
	ReplayEntries(fn func(e *Entry) error) error
}

// Entry is a stored record, or a marker.
type Entry struct {
	Key, Value []byte
	// ProducerID identifies the record's transaction, or is batch.NoProducerID.
	ProducerID batch.ProducerID
	// Marker is set for a transaction marker. The other fields are then unused.
	Marker *Marker
}
