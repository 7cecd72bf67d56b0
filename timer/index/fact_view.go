package index

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// FactView has a partition's facts as one change has left them. It is not safe for concurrent use,
// and its callbacks must not call it.
type FactView struct {
	ix *Pebble
	p  PartitionNumber
	// An iterator keeps its state across new bounds. Unlike a snapshot, it holds up no erasure.
	it *pebble.Iterator
}

// ViewFacts implements Index.
func (ix *Pebble) ViewFacts(p PartitionNumber, fn func(v *FactView) error) error {
	if err := ix.check(); err != nil {
		return err
	}
	it, err := dbOf(ix).NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return ix.handleError("read facts", err)
	}
	err = fn(&FactView{ix, p, it})
	return errors.Join(err, ix.handleError("read facts", it.Close()))
}

// Fact returns the fact with a key. It is Deleted if there is none.
func (v *FactView) Fact(key string) (Fact, error) {
	v.ix.reads.Add(1)
	v.it.SetBounds(nil, nil)
	if !v.it.SeekPrefixGE(factKey(v.p, key)) {
		return Fact{Key: key, Deleted: true}, v.ix.handleError("read facts", v.it.Error())
	}
	return v.current()
}

// Scan calls fn with the facts in [from, to) in the order of their keys, until fn returns false.
func (v *FactView) Scan(from, to string, fn func(f Fact) bool) error {
	if from >= to {
		return nil
	}
	v.it.SetBounds(factKey(v.p, from), factKey(v.p, to))
	for ok := v.it.First(); ok; ok = v.it.Next() {
		if f, err := v.current(); err != nil || !fn(f) {
			return err
		}
	}
	return v.ix.handleError("read facts", v.it.Error())
}

func (v *FactView) current() (f Fact, _ error) {
	value, err := v.it.ValueAndErr()
	if err == nil {
		f, err = factOf(value)
	}
	f.Key, f.Value = string(v.it.Key()[spaceKeyBytes:]), bytes.Clone(f.Value)
	return f, v.ix.handleError("read facts", err)
}
