package timer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reads several facts that must agree with each other.

// FactView has the facts as one staged batch has left them. It is not safe for concurrent use, and
// its callbacks must not call it.
type FactView struct {
	ctx   context.Context
	s     *Schedule
	index *index.FactView
	// finder has the batch at base, in which a fact was not at its byte position. It may be nil.
	finder *staging.Finder
	base   Offset
}

// ViewFacts calls fn with a view, whose reads fail once ctx has ended. It begins again with a later
// view if cleaning has removed a fact that the first one had.
func (s *Schedule) ViewFacts(ctx context.Context, fn func(v *FactView) error) error {
	for tries := 1; ; tries++ {
		err := s.index.ViewFacts(s.partition, func(facts *index.FactView) error {
			return fn(&FactView{ctx: ctx, s: s, index: facts})
		})
		if !errors.Is(err, ErrSettled) || tries == factTriesMax {
			return err
		}
	}
}

// Fact returns the value for a key.
func (v *FactView) Fact(key string) (value []byte, ok bool, _ error) {
	f, err := v.index.Fact(key)
	if err == nil && f.IsLarge {
		v.finder = nil // It only goes forward.
		f.Value, err = v.readLarge(&f)
	}
	return f.Value, err == nil && !f.Deleted, err
}

// largeFactsMax bounds the facts whose values a scan has yet to read from the staging log.
const largeFactsMax = 1 << 15

// Scan calls fn with the facts in [from, to), in no order, until fn returns false. fn may keep the
// values.
func (v *FactView) Scan(from, to string, fn func(key string, value []byte) bool) (err error) {
	var large []index.Fact
	goesOn := true
	scanErr := v.index.Scan(from, to, func(f index.Fact) bool {
		if !f.IsLarge {
			goesOn = fn(f.Key, f.Value)
			return goesOn
		}
		large = append(large, f)
		if len(large) == largeFactsMax {
			goesOn, err = v.visitLarge(large, fn)
			large = large[:0]
		}
		return goesOn
	})
	if goesOn && scanErr == nil {
		_, err = v.visitLarge(large, fn)
	}
	return cmp.Or(scanErr, err, v.ctx.Err())
}

// visitLarge goes in the order of the log, so that it searches each batch at most once.
func (v *FactView) visitLarge(
	large []index.Fact, fn func(key string, value []byte) bool,
) (goesOn bool, _ error) {
	slices.SortFunc(large,
		func(a, b index.Fact) int { return cmp.Compare(a.Entry.Offset, b.Entry.Offset) })
	v.finder = nil
	for i := range large {
		if value, err := v.readLarge(&large[i]); err != nil || !fn(large[i].Key, value) {
			return false, err
		}
	}
	return true, nil
}

func (v *FactView) readLarge(f *index.Fact) ([]byte, error) {
	if err := v.ctx.Err(); err != nil {
		return nil, err
	}
	raw, err := v.record(&f.Entry)
	if err != nil {
		return nil, err
	}
	return valueOfFact(f, raw)
}

// record is like Schedule.readRecord, but keeps the batch that it had to search.
func (v *FactView) record(e *entry.Entry) ([]byte, error) {
	if v.finder == nil || v.base != e.Base() {
		if rec, _, err := v.s.readInPlace(e); err != nil || rec != nil {
			return rec, err
		}
		v.finder, v.base = nil, e.Base()
		err := v.s.stagingLog.Batches(e.Offset, e.Offset+1, func(b batch.Batch) error {
			v.finder = new(staging.NewFinder(bytes.Clone(b)))
			return nil
		})
		if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
			return nil, fmt.Errorf("read staging offset %d: %w", e.Offset, err)
		}
	}
	var rec []byte
	if v.finder != nil {
		rec = bytes.Clone(v.finder.Record(e))
	}
	if rec == nil {
		return nil, fmt.Errorf("%w: %s", ErrSettled, e.Position)
	}
	_, err := staging.CheckRecord(rec)
	return rec, err
}
