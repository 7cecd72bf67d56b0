package index

import (
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// snapshot implements Snapshot for Pebble.
type snapshot struct {
	ix *Pebble
	p  PartitionNumber
	db *pebble.Snapshot
}

// Snapshot implements Index.
func (ix *Pebble) Snapshot(p PartitionNumber) (Snapshot, error) {
	if err := ix.check(); err != nil {
		return nil, err
	}
	return &snapshot{ix: ix, p: p, db: dbOf(ix).NewSnapshot()}, nil
}

// Scan calls fn with every entry.
func (s *snapshot) Scan(fn func(e entry.Entry) bool) error {
	if err := s.ix.check(); err != nil {
		return err
	}
	return scanIn(s.ix, s.db, s.p, entry.MinKey, math.MaxInt, fn)
}

// Override returns a record's due-time override.
func (s *snapshot) Override(first entry.Position) (Override, bool, error) {
	if err := s.ix.check(); err != nil {
		return Override{}, false, err
	}
	return overrideIn(s.ix, s.db, s.p, first)
}

// Close releases the snapshot.
func (s *snapshot) Close() error {
	if err := s.ix.check(); err != nil {
		return err // A call into an abandoned database could block forever.
	}
	return s.ix.handleError("close a snapshot", s.db.Close())
}
