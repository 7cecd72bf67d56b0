package varint

import "encoding/binary"

// Reader decodes values from a byte slice. A malformed value is returned as zero and marks the
// reader as failed.
type Reader struct {
	p      []byte
	failed bool
}

// NewReader returns a reader of p.
func NewReader(p []byte) Reader { return Reader{p: p} }

// Len returns how many bytes are left.
func (d *Reader) Len() int { return len(d.p) }

// Require marks the reader as failed if ok is false.
func (d *Reader) Require(ok bool) { d.failed = d.failed || !ok }

// Failed reports whether any value so far was invalid.
func (d *Reader) Failed() bool { return d.failed }

// IsDone reports whether all bytes were read without a failure.
func (d *Reader) IsDone() bool { return !d.failed && len(d.p) == 0 }

// Unsigned reads a number of at most limit.
func (d *Reader) Unsigned(limit uint64) uint64 {
	v, n := binary.Uvarint(d.p)
	if n <= 0 || v > limit {
		d.failed, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// Signed reads a number in zigzag form.
func (d *Reader) Signed() int64 {
	v, n := binary.Varint(d.p)
	if n <= 0 {
		d.failed, d.p = true, nil
		return 0
	}
	d.p = d.p[n:]
	return v
}

// Text reads a length-prefixed byte string of at most limit bytes. The result aliases the input.
func (d *Reader) Text(limit uint64) []byte {
	n := d.Unsigned(min(limit, uint64(len(d.p))))
	if n > uint64(len(d.p)) {
		d.failed, n = true, 0
	}
	p := d.p[:n]
	d.p = d.p[n:]
	return p
}

// Byte reads one byte.
func (d *Reader) Byte() byte {
	if len(d.p) == 0 {
		d.failed = true
		return 0
	}
	c := d.p[0]
	d.p = d.p[1:]
	return c
}
