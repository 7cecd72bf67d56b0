package index

import (
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// snapshot is the Snapshot of a Pebble.
type snapshot struct {
	ix *Pebble
	p  PartitionNumber
	db *pebble.Snapshot
}

// Snapshot keeps what the index has of a partition now.
func (ix *Pebble) Snapshot(p PartitionNumber) (Snapshot, error) {
	if err := ix.check(); err != nil {
		return nil, err
	}
	return &snapshot{ix: ix, p: p, db: ix.db.NewSnapshot()}, nil
}

// Scan calls fn with every entry.
func (s *snapshot) Scan(fn func(e entry.Entry) bool) error {
	if err := s.ix.check(); err != nil {
		return err
	}
	return s.ix.scanIn(s.db, s.p, entry.MinKey, math.MaxInt, fn)
}

// Place returns the place of a record.
func (s *snapshot) Place(first entry.Position) (Place, bool, error) {
	if err := s.ix.check(); err != nil {
		return Place{}, false, err
	}
	return s.ix.placeIn(s.db, s.p, first)
}

// Close lets go of it.
func (s *snapshot) Close() error {
	if err := s.ix.check(); err != nil {
		return err // Nobody can wait for what an abandoned database does.
	}
	return s.ix.judge("close a snapshot", s.db.Close())
}
