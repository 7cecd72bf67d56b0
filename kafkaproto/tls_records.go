package kafkaproto

const (
	// recordBytes is the most plaintext that one TLS record holds.
	recordBytes = 16 << 10
	// recordHeaderBytes is the size of a record's type, version and two-byte length.
	recordHeaderBytes = 5
)

// recordCursor follows the record boundaries in the bytes that crypto/tls reads. If a read ends
// within the next record, crypto/tls copies that part again, and its input buffer grows to hold
// three records. The cursor affects only the size of reads, so it need not validate anything.
type recordCursor struct {
	header int    // bytes of the current header that have been read
	length uint16 // the last two of those bytes
	left   int    // unread bytes of the current record's body
}

// advance moves over b up to the end of the current record, and returns the number of bytes.
func (c *recordCursor) advance(b []byte) (n int) {
	for ; c.left == 0 && n < len(b); n++ {
		c.length = c.length<<8 | uint16(b[n])
		c.header++
		if c.header == recordHeaderBytes {
			c.header, c.left = 0, int(c.length)
		}
	}
	body := min(c.left, len(b)-n)
	c.left -= body
	return n + body
}

// skip moves over all of b.
func (c *recordCursor) skip(b []byte) {
	for len(b) > 0 {
		b = b[c.advance(b):]
	}
}
