package share

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// pageSpans is the usual number of spans in a page. A page is split at twice that number, and is
// merged with a neighbor below half of it.
const pageSpans = 128

// page holds consecutive spans of a State in their stored encoding, about eight bytes each. Pages
// are immutable, so successive states share all pages that a change does not touch.
type page struct {
	data        []byte
	spans       int
	first, last batch.Offset

	acquired, retries, dead, blocked int64        // numbers of records
	unread                           int64        // not included in blocked
	firstDue, lastDue                clock.UnixMs // earliest and latest due time of the retries
	firstBackoff                     clock.UnixMs // earliest due time other than 0
}

// spanCodec encodes or decodes spans, each relative to the one before.
type spanCodec struct {
	from, sparedBelow batch.Offset
	due               clock.UnixMs
}

// isSpared is added to the stored phase of a span that ends with Span.SparedBelow.
const isSpared = 8

func (c *spanCodec) append(b []byte, span Span) []byte {
	b = binary.AppendUvarint(b, uint64(span.First-c.from))
	b = binary.AppendUvarint(b, uint64(span.Last-span.First))
	phase := byte(span.Phase)
	if span.SparedBelow != 0 {
		phase |= isSpared
	}
	b = binary.AppendUvarint(append(b, phase), uint64(span.Count))
	b = binary.AppendVarint(b, int64(span.Due-c.due))
	if span.SparedBelow != 0 {
		b = binary.AppendVarint(b, int64(span.SparedBelow-c.sparedBelow))
		c.sparedBelow = span.SparedBelow
	}
	c.from, c.due = span.Last+1, span.Due
	return b
}

// read decodes a span that must lie below end.
func (c *spanCodec) read(r *varint.Reader, end batch.Offset) Span {
	span := Span{First: c.from + batch.Offset(r.Unsigned(uint64(end-c.from)))}
	span.Last = span.First + batch.Offset(r.Unsigned(uint64(end-span.First)))
	phase := r.Unsigned(uint64(Blocked | isSpared))
	span.Phase, span.Count = Phase(phase&^isSpared), int16(r.Unsigned(math.MaxInt16))
	span.Due = c.due + clock.UnixMs(r.Signed())
	if phase&isSpared != 0 {
		c.sparedBelow += batch.Offset(r.Signed())
		span.SparedBelow = c.sparedBelow
		r.Require(span.SparedBelow > 0)
	}
	r.Require(span.Last < end)
	c.from, c.due = span.Last+1, span.Due
	return span
}

func (p *page) all(yield func(Span) bool) {
	var codec spanCodec
	for r := varint.NewReader(p.data); r.Len() > 0 && !r.Failed(); {
		if !yield(codec.read(&r, math.MaxInt64)) {
			return
		}
	}
}

func newPage(spans []Span) *page {
	p := &page{
		spans: len(spans), first: spans[0].First, last: spans[len(spans)-1].Last,
		firstDue: math.MaxInt64, firstBackoff: math.MaxInt64,
	}
	var codec spanCodec
	data := make([]byte, 0, 16*pageSpans)
	for _, span := range spans {
		switch data = codec.append(data, span); {
		case span.Phase == Acquired:
			p.acquired += span.Len()
		case span.IsUnread():
			p.unread += span.Len()
		case span.Phase == Blocked:
			p.blocked += span.Len()
		case span.Phase.IsDead():
			p.dead += span.Len()
		case span.Phase.AwaitsRetry():
			p.retries += span.Len()
			p.firstDue, p.lastDue = min(p.firstDue, span.Due), max(p.lastDue, span.Due)
			if span.Due > 0 {
				p.firstBackoff = min(p.firstBackoff, span.Due)
			}
		}
	}
	p.data = append(p.data, data...)
	return p
}

// Builder makes a State from ascending spans.
type Builder struct {
	pages []*page
	open  []Span // spans after the last page, not yet encoded
}

// Add appends a span, which must start after all earlier spans.
func (b *Builder) Add(span Span) {
	if n := len(b.pages) - 1; len(b.open) == 0 && n >= 0 && b.pages[n].spans < pageSpans/2 {
		for old := range b.pages[n].all {
			b.open = append(b.open, old)
		}
		b.pages = b.pages[:n]
	}
	if n := len(b.open) - 1; n >= 0 && b.open[n].Last+1 == span.First && b.open[n].sameState(span) {
		b.open[n].Last = span.Last
		return
	}
	b.open = append(b.open, span)
	if len(b.open) == 2*pageSpans {
		b.pages = append(b.pages, newPage(b.open[:pageSpans]))
		b.open = append(b.open[:0], b.open[pageSpans:]...)
	}
}

func (b *Builder) addPage(p *page) {
	if len(b.open) == 0 || min(len(b.open), p.spans) >= pageSpans/2 {
		b.closePage()
		b.pages = append(b.pages, p)
		return
	}
	for span := range p.all {
		b.Add(span)
	}
}

func (b *Builder) closePage() {
	if len(b.open) > 0 {
		b.pages, b.open = append(b.pages, newPage(b.open)), b.open[:0]
	}
}

// State returns the built state. All spans must be below next. The Builder must not be used
// afterwards.
func (b *Builder) State(next batch.Offset) State {
	b.closePage()
	s := State{Next: next, pages: b.pages}
	for _, p := range s.pages {
		s.spans += p.spans
		s.records += p.acquired + p.retries + p.dead + p.blocked + p.unread
		s.acquired += p.acquired
		s.bytes += memory.SharePage + int64(cap(p.data))
	}
	return s
}

// cursor consumes the spans of a State in order. It decodes only the pages that it has to split.
type cursor struct {
	pages   []*page
	codec   spanCodec
	data    varint.Reader // the rest of the page that is being read
	head    Span          // the rest of the span that is being read
	hasHead bool
}

// next consumes the next span, or its part below end.
func (c *cursor) next(end batch.Offset) (Span, bool) {
	if !c.hasHead {
		if c.data.Len() == 0 {
			if len(c.pages) == 0 || c.pages[0].first >= end {
				return Span{}, false
			}
			c.codec, c.data, c.pages = spanCodec{}, varint.NewReader(c.pages[0].data), c.pages[1:]
		}
		c.head, c.hasHead = c.codec.read(&c.data, math.MaxInt64), true
	}
	span := c.head
	if span.First >= end {
		return Span{}, false
	}
	c.head.First, c.hasHead, span.Last = end, span.Last >= end, min(span.Last, end-1)
	return span, true
}

// moveBelow consumes all records below end, and adds them to b unless b is nil. It reports whether
// there were any.
func (c *cursor) moveBelow(end batch.Offset, b *Builder) (hasMoved bool) {
	for ; ; hasMoved = true {
		if !c.hasHead && c.data.Len() == 0 && len(c.pages) > 0 && c.pages[0].last < end {
			if b != nil {
				b.addPage(c.pages[0])
			}
			c.pages = c.pages[1:]
		} else if span, ok := c.next(end); !ok {
			return hasMoved
		} else if b != nil {
			b.Add(span)
		}
	}
}
