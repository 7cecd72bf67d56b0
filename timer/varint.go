package timer

import "encoding/binary"

// varintReader reads numbers from p. After a broken one it stays bad and returns zeros.
type varintReader struct {
	p   []byte
	bad bool
}

// newVarintReader returns a reader of p.
func newVarintReader(p []byte) varintReader { return varintReader{p: p} }

// Len returns how many bytes are left.
func (d *varintReader) Len() int { return len(d.p) }

// Require makes the reader bad unless what the caller says of a value is true.
func (d *varintReader) Require(ok bool) { d.bad = d.bad || !ok }

// IsBad says whether something was broken so far.
func (d *varintReader) IsBad() bool { return d.bad }

// IsDone says whether all bytes were read, and none was broken.
func (d *varintReader) IsDone() bool { return !d.bad && len(d.p) == 0 }

// unsigned reads a number of at most limit.
func (d *varintReader) unsigned(limit uint64) uint64 {
	v, n := binary.Uvarint(d.p)
	if n <= 0 || v > limit {
		d.bad, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// signed reads a number in zigzag form.
func (d *varintReader) signed() int64 {
	v, n := binary.Varint(d.p)
	if n <= 0 {
		d.bad, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// text reads a length of at most limit and as many bytes, which it does not copy.
func (d *varintReader) text(limit uint64) []byte {
	n := d.unsigned(min(limit, uint64(len(d.p))))
	if n > uint64(len(d.p)) {
		d.bad, n = true, 0
	}
	p := d.p[:n]
	d.p = d.p[n:]
	return p
}

// one reads one byte.
func (d *varintReader) one() byte {
	if len(d.p) == 0 {
		d.bad = true
		return 0
	}
	c := d.p[0]
	d.p = d.p[1:]
	return c
}
