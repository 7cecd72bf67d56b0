package txn

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// CommitReader finds the transactions that were committing in one partition of the transaction
// state topic of a backup. The coordinator had decided them, but may not have written their
// markers.
type CommitReader struct{ byID map[string]batch.ProducerID }

// Add applies the partition's next record.
func (r *CommitReader) Add(key, value []byte) error {
	record, err := decodeRecord(key, value)
	if err != nil || !record.known {
		return err
	}
	if m := record.metadata; m == nil || m.state != PrepareCommit {
		delete(r.byID, record.id)
	} else if r.byID == nil {
		r.byID = map[string]batch.ProducerID{record.id: m.producer.ID}
	} else {
		r.byID[record.id] = m.producer.ID
	}
	return nil
}

// Committing returns the producers of those transactions, in any order.
func (r *CommitReader) Committing() []batch.ProducerID {
	return slices.Collect(maps.Values(r.byID))
}
