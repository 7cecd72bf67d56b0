package index

import (
	"github.com/cockroachdb/pebble/v2"
)

// Annex is a part of the index's database in which another package keeps what it derives from the
// logs of one partition. All rules of the index hold for it: a change is made whole or not at all,
// is durable after Flush, and a crash keeps a prefix of all changes, those of the entries among
// them. An index that is lost takes it along.
type Annex struct {
	ix *Pebble
	p  PartitionNumber
}

// Annex returns the part for a partition.
func (ix *Pebble) Annex(p PartitionNumber) Annex { return Annex{ix: ix, p: p} }

// annexKey appends the key under which the database has one of the annex.
func (a Annex) annexKey(dst, key []byte) []byte {
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], spaceAnnex, a.p)
	return append(append(dst, k[:]...), key...)
}

// Get calls fn with the value of a key and reports whether it is there. The value is valid until fn
// returns.
func (a Annex) Get(key []byte, fn func(value []byte) error) (ok bool, err error) {
	if err := a.ix.check(); err != nil {
		return false, err
	}
	var k [spaceKeyBytes + 256]byte
	err = a.ix.find(a.annexKey(k[:0], key), func(v []byte) error {
		ok = true
		return fn(v)
	})
	return ok && err == nil, err
}

// AnnexChange is one atomic step of an Annex. What has been set may be removed by the same change.
type AnnexChange struct {
	Set    []AnnexPair
	Remove [][]byte
}

// AnnexPair is a key with its value.
type AnnexPair struct{ Key, Value []byte }

// Apply makes one change.
func (a Annex) Apply(c *AnnexChange) error {
	if err := a.ix.check(); err != nil {
		return err
	}
	b := a.ix.db.NewBatch()
	var k []byte
	for i := range c.Set {
		k = a.annexKey(k[:0], c.Set[i].Key)
		if err := b.Set(k, c.Set[i].Value, nil); err != nil {
			return a.ix.judge("set", err)
		}
	}
	for _, key := range c.Remove {
		k = a.annexKey(k[:0], key)
		if err := b.Delete(k, nil); err != nil {
			return a.ix.judge("remove", err)
		}
	}
	return a.commit(b)
}

func (a Annex) commit(b *pebble.Batch) error {
	return a.ix.judge("commit", a.ix.commit(b))
}

// Scan calls fn with each pair whose key is not below from, in the order of their bytes, until fn
// returns false. Both slices are valid until fn returns.
func (a Annex) Scan(from []byte, fn func(key, value []byte) bool) error {
	if err := a.ix.check(); err != nil {
		return err
	}
	lower := a.annexKey(nil, from)
	upper := endOfSpace(spaceAnnex, a.p)
	it, err := a.ix.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return a.ix.judge("scan", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err != nil || !fn(it.Key()[spaceKeyBytes:], v) {
			break // Close returns the error as well.
		}
	}
	return a.ix.judge("scan", it.Close())
}

// Drop removes everything of the annex.
func (a Annex) Drop() error { return a.ix.dropUsed(a.p, spaceAnnex) }
