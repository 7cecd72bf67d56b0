package batch

import "github.com/chronosdb/chronosdb/log/compression"

// Span is the byte range of a record in an uncompressed batch.
type Span struct {
	Index int // Index counts the records from 0.
	Pos   int // Pos is where the record, with its length varint, starts in the batch.
	Len   int // Len is how many bytes it takes, the varint included.
}

// End returns the position after the record.
func (s Span) End() int { return s.Pos + s.Len }

// Spans iterates over the byte ranges of the records in an uncompressed batch. It reads only the
// length varints, so it suits batches that are already validated. It does not allocate.
type Spans struct {
	b     Batch
	index int
	pos   int
	err   error
}

// Spans starts a walk. A compressed batch has no spans: Next returns false and Err an
// ErrInvalid.
func (b Batch) Spans() Spans {
	s := Spans{b: b, pos: HeaderBytes}
	if c := b.Codec(); c != compression.None {
		s.err = invalid("spans of a batch with codec %s", c)
	}
	return s
}

// Next returns the next record's span, or false after the last record or an error.
func (s *Spans) Next() (Span, bool) {
	if s.err != nil || s.index >= s.b.Count() {
		return Span{}, false
	}
	n, at := varint(s.b, s.pos)
	if at < 0 || n < minBodyBytes || int(n) > len(s.b)-at {
		s.err = &RecordError{s.index, invalid("its length is malformed at byte %d", s.pos)}
		return Span{}, false
	}
	sp := Span{Index: s.index, Pos: s.pos, Len: at + int(n) - s.pos}
	s.index, s.pos = s.index+1, sp.End()
	return sp, true
}

// Err returns what stopped the walk early, if anything did: a *RecordError, or an
// ErrInvalid when bytes follow the last record.
func (s *Spans) Err() error {
	if s.err == nil && s.index >= s.b.Count() && s.pos != len(s.b) {
		return invalid("%d bytes follow the last record", len(s.b)-s.pos)
	}
	return s.err
}
