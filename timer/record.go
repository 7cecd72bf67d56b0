package timer

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reads single records from the staging log. Cleaning changes a record's byte position in
// its batch, and the index is corrected shortly afterwards. The record's offset never changes.

// errRelocated means that a record is not at the byte position in its index entry.
var errRelocated = errors.New("record was relocated within its batch")

// readRecord reads and verifies an entry's record, searching the batch if the record was relocated.
// It returns ErrSettled if the record is no longer in the staging log.
func (s *Schedule) readRecord(e *entry.Entry) ([]byte, staging.Decision, error) {
	rec, d, err := s.readInPlace(e)
	if err != nil || rec != nil {
		return rec, d, err
	}
	if e.Offset >= s.stagingLog.Start() {
		err = s.stagingLog.Batches(e.Offset, e.Offset+1, func(b batch.Batch) error {
			rec = bytes.Clone(staging.SearchRecord(b, e))
			return nil
		})
		if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
			return nil, staging.Decision{}, fmt.Errorf("read staging offset %d: %w", e.Offset, err)
		}
	}
	if rec == nil {
		return nil, staging.Decision{}, fmt.Errorf("%w: %s", ErrSettled, e.Position)
	}
	d, err = staging.CheckRecord(rec)
	return rec, d, err
}

// readInPlace returns nil if a record is not at the byte position in its entry.
func (s *Schedule) readInPlace(e *entry.Entry) ([]byte, staging.Decision, error) {
	rec, err := s.stagingLog.ReadWithin(nil, e.Base(), int(e.At), int(e.Length))
	if err == nil && staging.IsAt(e, rec) {
		if d, err := staging.CheckRecord(rec); err == nil {
			return rec, d, nil
		}
	}
	if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
		return nil, staging.Decision{}, fmt.Errorf("read staging offset %d: %w", e.Offset, err)
	}
	return nil, staging.Decision{}, nil
}

// decisionAt reads a record's decision, the header with its due time and options, from the staging
// log.
func (s *Schedule) decisionAt(e entry.Entry) (staging.Decision, error) {
	_, d, err := s.readRecord(&e)
	return d, err
}

// positionFinder maps record identities (entry.Position) to index keys by reading the staging log.
// It caches the entries of the last batch read.
type positionFinder struct {
	entries []entry.Entry
}

// find returns the key for a position. ok is false if the staging log has no record at that offset,
// or one from a different leader epoch.
func (f *positionFinder) find(s *Schedule, p entry.Position) (k entry.Key, ok bool, err error) {
	if !f.covers(p.Offset) {
		f.entries = f.entries[:0]
		if p.Offset < s.stagingLog.Start() || p.Offset >= s.stagingLog.End() {
			return k, false, nil
		}
		err := s.stagingLog.Batches(p.Offset, p.Offset+1, func(b batch.Batch) (err error) {
			if b.Kind() == batch.KindStaged {
				f.entries, err = staging.AppendEntries(f.entries[:0], b)
			}
			return err
		})
		if err != nil || !f.covers(p.Offset) {
			return k, false, err
		}
	}
	// A cleaned batch has gaps.
	at, ok := slices.BinarySearchFunc(f.entries, p.Offset, func(e entry.Entry, o Offset) int {
		return cmp.Compare(e.Offset, o)
	})
	if !ok {
		return k, false, nil
	}
	return f.entries[at].Key, f.entries[at].Position == p, nil
}

func (f *positionFinder) covers(o Offset) bool {
	return len(f.entries) > 0 && o >= f.entries[0].Offset && o <= f.entries[len(f.entries)-1].Offset
}

// eachStagedKey calls fn with the key of each record in r that is still in the staging log.
func (s *Schedule) eachStagedKey(r staging.SettledRange, fn func(k entry.Key) error) error {
	from, to := max(r.First, s.stagingLog.Start()), min(r.Last+1, s.stagingLog.End())
	if from >= to {
		return nil
	}
	var entries []entry.Entry
	return s.stagingLog.Batches(from, to, func(b batch.Batch) (err error) {
		if b.Kind() != batch.KindStaged || b.LeaderEpoch() != r.Epoch {
			return nil
		}
		entries, err = staging.AppendEntries(entries[:0], b)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Offset < from || e.Offset >= to || e.Occurrence != r.Occurrence {
				continue
			}
			if err := fn(e.Key); err != nil {
				return err
			}
		}
		return nil
	})
}
