package log

import (
	"fmt"
	"math"
)

// tableFindingsMax limits the findings for one index. If the file belongs to another segment, every
// entry is wrong.
const tableFindingsMax = 8

// tableCheck compares an index file with the batches of its segment, which the caller supplies in
// order.
type tableCheck struct {
	table    *table
	kind     byte
	base     Offset
	interval int64
	// trusted is the number of entries that a checkpoint has synced. A crash can leave later entries
	// in any state, and recovery rebuilds them.
	trusted int

	entries  []IndexEntry
	i        int   // index of the next entry to compare
	indexed  int64 // position of the last batch with an entry
	skipped  bool  // corrupt bytes were skipped, so the greatest timestamp is unknown
	findings []Finding
	dropped  int // findings beyond tableFindingsMax
}

// allTrusted is the value of tableCheck.trusted for a segment below the recovery point.
const allTrusted = math.MaxInt

// load reads the index file. A missing file counts as empty, because a short segment has no index.
func (c *tableCheck) load() {
	p, err := c.table.fs.ReadFile(c.table.path)
	if err != nil {
		if !isNotExist(err) {
			c.add(0, err)
		}
		p = nil
	}
	err = c.table.inspect(p, func(e IndexEntry) error {
		if e.Err != nil {
			c.add(e.Position, e.Err)
			return nil
		}
		c.entries = append(c.entries, e)
		return nil
	})
	if err != nil {
		c.add(0, err)
	}
	if n := len(p) / entryBytes; c.trusted != allTrusted && n < c.trusted {
		c.add(int64(len(p)),
			fmt.Errorf("the index has %d entries, but a checkpoint had synced %d", n, c.trusted))
	}
}

// add records a finding at position pos of the index file.
func (c *tableCheck) add(pos int64, err error) {
	if len(c.findings) >= tableFindingsMax {
		c.dropped++
		return
	}
	f := Finding{Severity: SeverityDerived, File: c.table.path, Position: pos, Err: err}
	if pos/entryBytes >= int64(c.trusted) {
		f.Severity = SeverityInfo
	}
	c.findings = append(c.findings, f)
}

// batch checks the index entries up to the batch boundary at. maxTime is the greatest timestamp
// before that boundary.
func (c *tableCheck) batch(at boundary, maxTime UnixMs) {
	want := IndexEntry{Key: int64(at.offset), Value: uint32(at.pos)}
	if c.kind == timeTable {
		want = IndexEntry{Key: int64(maxTime), Value: uint32(at.offset - c.base)}
	}
	matched := false
	for ; c.i < len(c.entries) && c.entries[c.i].Value <= want.Value; c.i++ {
		e := c.entries[c.i]
		switch {
		case e.Value < want.Value:
			c.add(e.Position,
				fmt.Errorf("the entry with key %d and value %d is not at a batch boundary", e.Key, e.Value))
		case e.Key != want.Key && !(c.skipped && c.kind == timeTable):
			c.add(e.Position,
				fmt.Errorf("the entry has key %d for the batch of offset %d at byte %d, expected %d",
					e.Key, at.offset, at.pos, want.Key))
		}
		matched = true
	}
	if c.kind != offsetTable {
		return
	}
	if !matched && at.pos-c.indexed >= c.interval && c.i < c.trusted {
		c.add(int64(c.i)*entryBytes, fmt.Errorf("there is no entry for offset %d at byte %d", at.offset,
			at.pos))
		matched = true
	}
	if matched {
		c.indexed = at.pos
	}
}

// skip ignores the entries for a corrupt range of the segment that ends at next.
func (c *tableCheck) skip(next boundary) {
	c.skipped, c.indexed = true, next.pos
	until := uint32(next.pos)
	if c.kind == timeTable {
		until = uint32(next.offset - c.base)
	}
	for c.i < len(c.entries) && c.entries[c.i].Value < until {
		c.i++
	}
}

// end checks the remaining entries against the segment's end. The time index of a sealed segment
// must have an entry for that end.
func (c *tableCheck) end(at boundary, maxTime UnixMs, sealed bool) {
	n := len(c.entries)
	if c.kind == timeTable {
		last := n > 0 && c.entries[n-1].Value == uint32(at.offset-c.base)
		if sealed && !last && !c.skipped && n < c.trusted {
			c.add(int64(n)*entryBytes,
				fmt.Errorf("entries are missing: there is no entry for the segment's end offset %d", at.offset))
		}
		c.batch(at, maxTime)
	}
	for ; c.i < n; c.i++ {
		e := c.entries[c.i]
		c.add(e.Position,
			fmt.Errorf("the entry with key %d and value %d points beyond the last batch", e.Key, e.Value))
	}
}

// endsAt reports whether the last entry of the time index is for offset end.
func (c *tableCheck) endsAt(end Offset) bool {
	n := len(c.entries)
	return n > 0 && c.entries[n-1].Value == uint32(end-c.base)
}

// all returns the findings. The last one mentions how many were omitted.
func (c *tableCheck) all() []Finding {
	if c.dropped > 0 && len(c.findings) > 0 {
		last := &c.findings[len(c.findings)-1]
		last.Err = fmt.Errorf("%w; and %d more findings in this index", last.Err, c.dropped)
		c.dropped = 0
	}
	return c.findings
}
