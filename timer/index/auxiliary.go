package index

import (
	"github.com/cockroachdb/pebble/v2"
)

// Aux is an auxiliary keyspace in which another package stores data derived from one partition's
// logs. It has the guarantees of the index: changes are atomic and are durable after Flush, and a
// crash preserves a prefix of all changes to the database. It is lost together with the index.
type Aux struct {
	ix    *Pebble
	p     PartitionNumber
	space byte
}

// Aux returns the auxiliary keyspace of a partition.
func (ix *Pebble) Aux(p PartitionNumber) Aux { return Aux{ix, p, spaceAux} }

// Jobs returns a second auxiliary keyspace, in which share groups index the partition's jobs.
func (ix *Pebble) Jobs(p PartitionNumber) Aux { return Aux{ix, p, spaceJobs} }

// auxKey appends the database key for key to dst.
func (a Aux) auxKey(dst, key []byte) []byte {
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], a.space, a.p)
	return append(append(dst, k[:]...), key...)
}

// Get calls fn with the value of a key and reports whether it is there. The value is valid until fn
// returns.
func (a Aux) Get(key []byte, fn func(value []byte) error) (ok bool, err error) {
	if err := a.ix.check(); err != nil {
		return false, err
	}
	var k [spaceKeyBytes + 256]byte
	err = a.ix.find(a.auxKey(k[:0], key), func(v []byte) error {
		ok = true
		return fn(v)
	})
	return ok && err == nil, err
}

// AuxChange is an atomic update of an Aux. Remove is applied after Set.
type AuxChange struct {
	Set    []AuxPair
	Remove [][]byte
	// The keys from RemoveFrom up to RemoveTo are removed too, unless that is nil.
	RemoveFrom, RemoveTo []byte
}

// AuxPair is a key and its value.
type AuxPair struct{ Key, Value []byte }

// Apply applies c atomically.
func (a Aux) Apply(c *AuxChange) error {
	if err := a.ix.check(); err != nil {
		return err
	}
	b := dbOf(a.ix).NewBatch()
	var k []byte
	for i := range c.Set {
		k = a.auxKey(k[:0], c.Set[i].Key)
		if err := b.Set(k, c.Set[i].Value, nil); err != nil {
			return a.ix.handleError("set", err)
		}
	}
	for _, key := range c.Remove {
		k = a.auxKey(k[:0], key)
		if err := b.Delete(k, nil); err != nil {
			return a.ix.handleError("remove", err)
		}
	}
	if c.RemoveTo != nil {
		if err := b.DeleteRange(a.auxKey(nil, c.RemoveFrom), a.auxKey(nil, c.RemoveTo), nil); err != nil {
			return a.ix.handleError("remove a range", err)
		}
	}
	return a.ix.handleError("commit", commit(a.ix, b))
}

// Scan calls fn for each pair in key order, starting at from, until fn returns false. Both slices
// are only valid during the call.
func (a Aux) Scan(from []byte, fn func(key, value []byte) bool) error {
	return a.ix.scanPairs(a.auxKey(nil, from), endOfSpace(a.space, a.p), fn)
}

// ScanRange is like Scan, but ends before the key to.
func (a Aux) ScanRange(from, to []byte, fn func(key, value []byte) bool) error {
	return a.ix.scanPairs(a.auxKey(nil, from), a.auxKey(nil, to), fn)
}

// AwaitRoom is Index.AwaitRoom.
func (a Aux) AwaitRoom(stop <-chan struct{}) { a.ix.AwaitRoom(stop) }

// scanPairs passes the keys in [lower, upper) to fn, without their keyspace and partition.
func (ix *Pebble) scanPairs(lower, upper []byte, fn func(key, value []byte) bool) error {
	if err := ix.check(); err != nil {
		return err
	}
	it, err := dbOf(ix).NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return ix.handleError("scan", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err != nil || !fn(it.Key()[spaceKeyBytes:], v) {
			break // Close returns the error as well.
		}
	}
	return ix.handleError("scan", it.Close())
}

// Drop deletes all keys in the keyspace.
func (a Aux) Drop() error { return a.ix.dropUsed(a.p, a.space) }
