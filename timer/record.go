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

// Reading single records of the staging log. Where a record lies in its batch changes when the log
// is cleaned, and entries hear of it a little later; its offset does not change.

// errRelocated means that a record is not where its entry says.
var errRelocated = errors.New("a record lies elsewhere in its batch")

// readRecord reads and verifies the record of an entry. The error is ErrSettled if the staging log
// has not got it.
func (s *Schedule) readRecord(e *entry.Entry) ([]byte, staging.Decision, error) {
	rec, err := s.stagingLog.ReadWithin(nil, e.Base(), int(e.At), int(e.Length))
	if err == nil && staging.IsAt(e, rec) {
		if d, err := staging.CheckRecord(rec); err == nil {
			return rec, d, nil
		}
	}
	if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
		return nil, staging.Decision{}, fmt.Errorf("read staging offset %d: %w", e.Offset, err)
	}
	rec = nil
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
	d, err := staging.CheckRecord(rec)
	return rec, d, err
}

// decisionAt reads the decision about an entry's record from the staging log.
func (s *Schedule) decisionAt(e entry.Entry) (staging.Decision, error) {
	_, d, err := s.readRecord(&e)
	return d, err
}

// positionFinder looks up the keys of positions in the staging log. It keeps the last batch's.
type positionFinder struct {
	entries []entry.Entry
}

// find returns the key of a position; ok is false when the staging log does not have it, or has
// another record of a later leader there.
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

// eachStagedKey calls fn for the key of every record in a settled range that the staging log has.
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
