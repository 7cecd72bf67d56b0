package varint

import "encoding/binary"

// Reader reads numbers from p. After a broken one it stays bad and returns zeros.
type Reader struct {
	p   []byte
	bad bool
}

// NewReader returns a reader of p.
func NewReader(p []byte) Reader { return Reader{p: p} }

// Len returns how many bytes are left.
func (d *Reader) Len() int { return len(d.p) }

// Require makes the reader bad unless what the caller says of a value is true.
func (d *Reader) Require(ok bool) { d.bad = d.bad || !ok }

// IsBad says whether something was broken so far.
func (d *Reader) IsBad() bool { return d.bad }

// IsDone says whether all bytes were read, and none was broken.
func (d *Reader) IsDone() bool { return !d.bad && len(d.p) == 0 }

// Unsigned reads a number of at most limit.
func (d *Reader) Unsigned(limit uint64) uint64 {
	v, n := binary.Uvarint(d.p)
	if n <= 0 || v > limit {
		d.bad, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// Signed reads a number in zigzag form.
func (d *Reader) Signed() int64 {
	v, n := binary.Varint(d.p)
	if n <= 0 {
		d.bad, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// Text reads a length of at most limit and as many bytes, which it does not copy.
func (d *Reader) Text(limit uint64) []byte {
	n := d.Unsigned(min(limit, uint64(len(d.p))))
	if n > uint64(len(d.p)) {
		d.bad, n = true, 0
	}
	p := d.p[:n]
	d.p = d.p[n:]
	return p
}

// Byte reads one byte.
func (d *Reader) Byte() byte {
	if len(d.p) == 0 {
		d.bad = true
		return 0
	}
	c := d.p[0]
	d.p = d.p[1:]
	return c
}
