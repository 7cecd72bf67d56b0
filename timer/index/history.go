package index

import "github.com/cockroachdb/pebble/v2"

// History reads the keyspace in which package history stores a partition's journal. Unlike an Aux,
// the keyspace changes atomically with the entries, and is dropped with them.
type History struct {
	ix *Pebble
	p  PartitionNumber
}

// History implements Index.
func (ix *Pebble) History(p PartitionNumber) History { return History{ix: ix, p: p} }

func historyKey(p PartitionNumber, key []byte) []byte {
	return append(spaceKey(spaceHistory, p), key...)
}

// Get calls fn with the value of a key, if it exists. The value is valid until fn returns.
func (h History) Get(key []byte, fn func(value []byte) error) error {
	if err := h.ix.check(); err != nil {
		return err
	}
	return h.ix.find(historyKey(h.p, key), fn)
}

// Scan calls fn for each pair with a key in [from, to) in order, until fn returns false. Both
// slices are only valid during the call.
func (h History) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	return h.ix.scanPairs(historyKey(h.p, from), historyKey(h.p, to), fn)
}

// historyChange is the part of a Change that affects the history's keyspace.
type historyChange struct {
	set     []AuxPair
	deleted [][2][]byte
	bytes   int // about the size in a Pebble batch
}

// SetHistory sets a key of the history's keyspace. It keeps both slices.
func (c *Change) SetHistory(key, value []byte) {
	c.history.set = append(c.history.set, AuxPair{key, value})
	c.history.bytes += 2*spaceKeyBytes + len(key) + len(value)
}

// DeleteHistory deletes the keys in [from, to) from the history's keyspace.
func (c *Change) DeleteHistory(from, to []byte) {
	c.history.deleted = append(c.history.deleted, [2][]byte{from, to})
}

// putHistory moves the change into a batch. An idle schedule then holds none of its events.
func putHistory(b *pebble.Batch, p PartitionNumber, c *historyChange) error {
	defer func() { *c = historyChange{} }()
	for _, r := range c.deleted {
		if err := b.DeleteRange(historyKey(p, r[0]), historyKey(p, r[1]), nil); err != nil {
			return err
		}
	}
	var k [spaceKeyBytes + 16]byte
	putSpaceKey(k[:], spaceHistory, p)
	for _, pair := range c.set {
		if err := b.Set(append(k[:spaceKeyBytes], pair.Key...), pair.Value, nil); err != nil {
			return err
		}
	}
	return nil
}
