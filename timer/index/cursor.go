package index

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// cursor implements Cursor for Pebble.
type cursor struct {
	ix   *Pebble
	p    PartitionNumber
	it   *pebble.Iterator
	isAt bool // the iterator is at an entry
	key  [entryKeyBytesMax + 1]byte
}

// Cursor implements Index.
func (ix *Pebble) Cursor(p PartitionNumber) (Cursor, error) {
	if err := ix.check(); err != nil {
		return nil, err
	}
	it, err := dbOf(ix).NewIter(&pebble.IterOptions{
		LowerBound: spaceKey(spaceEntries, p), UpperBound: endOfSpace(spaceEntries, p),
	})
	if err != nil {
		return nil, ix.handleError("look up", err)
	}
	return &cursor{ix: ix, p: p, it: it}, nil
}

// Get implements Cursor.
func (c *cursor) Get(key entry.Key) (e entry.Entry, ok bool, err error) {
	// The limit keeps the iterator from walking over the tombstones behind an absent key.
	limit := append(appendEntryKey(c.key[:0], c.p, key), 0)
	k := limit[:len(limit)-1]
	isFound := func(state pebble.IterValidityState) bool {
		c.isAt = state == pebble.IterValid
		return c.isAt && bytes.Equal(c.it.Key(), k)
	}
	ok = c.isAt && bytes.Compare(c.it.Key(), k) < 0 && isFound(c.it.NextWithLimit(limit))
	if !ok && c.it.Error() == nil {
		c.ix.reads.Add(1)
		ok = isFound(c.it.SeekGEWithLimit(k, limit))
	}
	if !ok {
		return e, false, c.ix.handleError("look up", c.it.Error())
	}
	v, err := c.it.ValueAndErr()
	if err == nil {
		e, err = entryOf(k, v)
	}
	return e, err == nil, c.ix.handleError("look up", err)
}

// Close implements Cursor.
func (c *cursor) Close() error { return c.ix.handleError("look up", c.it.Close()) }
