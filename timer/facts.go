package timer

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file applies, reads and keeps facts. See "Facts" in DESIGN.md.

// applyFact applies a record that keeps or forgets facts.
func (ap *applier) applyFact(e entry.Entry, action staging.Action, raw []byte) error {
	rec, _, err := batch.ParseRecord(raw)
	if err != nil {
		return err
	}
	if action == staging.ActionForget {
		return staging.EachForgotten(rec.Value,
			func(key string) { ap.setFact(index.Fact{Key: key, Deleted: true}) })
	}
	f := index.Fact{Key: string(rec.Key), Entry: e, IsLarge: len(rec.Value) > index.InlineBytesMax}
	if !f.IsLarge {
		f.Value = bytes.Clone(rec.Value)
	}
	ap.setFact(f)
	return nil
}

func (ap *applier) setFact(f index.Fact) {
	if ap.facts == nil {
		ap.facts = map[string]index.Fact{}
	}
	ap.facts[f.Key] = f
	ap.factBytes += len(f.Key) + len(f.Value)
}

// factOperations counts a large fact as several operations, which keeps a change small.
func (ap *applier) factOperations() int {
	return len(ap.facts) + ap.factBytes/(2*index.EntryBytesUsual)
}

func (ap *applier) moveFactsTo(c *index.Change) {
	if ap.facts != nil {
		c.Facts = slices.SortedFunc(maps.Values(ap.facts),
			func(a, b index.Fact) int { return strings.Compare(a.Key, b.Key) })
		ap.facts, ap.factBytes = nil, 0
	}
}

// factTriesMax bounds the reads of a fact that is replaced and cleaned while it is read.
const factTriesMax = 3

// Fact returns the value that the index has for a key. It may read the staging log.
func (s *Schedule) Fact(key string) (value []byte, ok bool, _ error) {
	for tries := 1; ; tries++ {
		f, err := s.index.Fact(s.partition, key)
		if err != nil || !f.IsLarge {
			return f.Value, err == nil && !f.Deleted, err
		}
		raw, _, err := s.readRecord(&f.Entry)
		if errors.Is(err, ErrSettled) && tries < factTriesMax {
			continue
		}
		if err == nil {
			value, err = valueOfFact(&f, raw)
		}
		return value, err == nil, err
	}
}

// valueOfFact returns the value in the record of a large fact.
func valueOfFact(f *index.Fact, raw []byte) ([]byte, error) {
	rec, _, err := batch.ParseRecord(raw)
	if err == nil && string(rec.Key) != f.Key {
		err = fmt.Errorf("%w: staging offset %d has another fact", index.ErrFailed, f.Entry.Offset)
	}
	return rec.Value, err
}

// FactKeys calls fn with the ascending keys in [from, to) that the index has, until fn returns
// false.
func (s *Schedule) FactKeys(from, to string, fn func(key string) bool) error {
	return s.index.FactKeys(s.partition, from, to, fn)
}

// scanFacts makes the pass keep the facts of its snapshot, like pending records.
func (c *cleaner) scanFacts(snapshot index.Snapshot) (err error) {
	seen, size := 0, int64(0)
	scanErr := snapshot.ScanFacts(func(e entry.Entry) bool {
		seen, size = seen+1, size+int64(e.Length)
		if e.Offset < c.to {
			c.keep.Pending.Add(uint64(e.Offset))
			c.pendingBytes += int64(e.Length)
		}
		if seen%paceEntries == 0 {
			err = c.pace(paceEntries * index.EntryBytesUsual)
		}
		return err == nil
	})
	if err = errors.Join(scanErr, err); err == nil {
		c.s.cleaning.last.factBytes = size
	}
	return err
}
