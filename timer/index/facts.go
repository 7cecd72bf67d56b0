package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// InlineBytesMax is the size up to which the index has a copy of a fact's value.
const InlineBytesMax = 256

// Fact locates the record of a staging.Fact.
type Fact struct {
	Key string
	// Entry has no due time. Cleaning corrects its byte position only if IsLarge is set.
	Entry entry.Entry
	// Value is the fact's value, unless IsLarge is set.
	Value   []byte
	IsLarge bool
	Deleted bool // there is no fact, and only Key is used
}

func factKey(p PartitionNumber, key string) []byte {
	k := make([]byte, spaceKeyBytes, spaceKeyBytes+len(key))
	putSpaceKey(k, spaceFacts, p)
	return append(k, key...)
}

func appendFactValue(dst []byte, f *Fact) []byte {
	dst = appendPosition(dst, f.Entry.Position)
	for _, n := range [...]int32{f.Entry.Delta, f.Entry.At, f.Entry.Length} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	if f.IsLarge {
		return append(dst, 1)
	}
	return append(append(dst, 0), f.Value...)
}

// factOf decodes the output of appendFactValue. The result aliases v.
func factOf(v []byte) (f Fact, _ error) {
	d := varint.NewReader(v)
	f.Entry.Position = readPosition(&d)
	for _, n := range [...]*int32{&f.Entry.Delta, &f.Entry.At, &f.Entry.Length} {
		*n = int32(d.Unsigned(math.MaxInt32))
	}
	f.IsLarge = d.Unsigned(1) == 1
	if d.Failed() {
		return f, fmt.Errorf("%w: corrupt location of a fact", ErrFailed)
	}
	f.Value = v[len(v)-d.Len():]
	return f, nil
}

// Fact implements Index.
func (ix *Pebble) Fact(p PartitionNumber, key string) (Fact, error) {
	f := Fact{Deleted: true}
	if err := ix.check(); err != nil {
		return f, err
	}
	err := ix.find(factKey(p, key), func(v []byte) (err error) {
		f, err = factOf(bytes.Clone(v))
		return err
	})
	f.Key = key
	return f, err
}

// FactKeys implements Index.
func (ix *Pebble) FactKeys(p PartitionNumber, from, to string, fn func(key string) bool) error {
	if from >= to {
		return nil
	}
	return ix.scanPairs(factKey(p, from), factKey(p, to),
		func(k, _ []byte) bool { return fn(string(k)) })
}

// ScanFacts implements Snapshot.
func (s *snapshot) ScanFacts(fn func(e entry.Entry) bool) error {
	if err := s.ix.check(); err != nil {
		return err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{
		LowerBound: spaceKey(spaceFacts, s.p), UpperBound: endOfSpace(spaceFacts, s.p),
	})
	if err != nil {
		return s.ix.handleError("scan facts", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		var f Fact
		v, readErr := it.ValueAndErr()
		if readErr == nil {
			f, err = factOf(v)
		}
		if readErr != nil || err != nil || !fn(f.Entry) {
			break // Close returns readErr as well.
		}
	}
	return s.ix.handleError("scan facts", errors.Join(err, it.Close()))
}

// putFacts writes facts into a batch.
func putFacts(b *pebble.Batch, p PartitionNumber, facts []Fact) (err error) {
	var v []byte
	for i := 0; i < len(facts) && err == nil; i++ {
		if f := &facts[i]; f.Deleted {
			err = b.Delete(factKey(p, f.Key), nil)
		} else {
			v = appendFactValue(v[:0], f)
			err = b.Set(factKey(p, f.Key), v, nil)
		}
	}
	return err
}
