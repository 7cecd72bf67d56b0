package deadletter

import (
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

// span holds the offsets from first up to end.
type span struct{ first, end batch.Offset }

// Offsets is an immutable set of offsets. The zero value is empty.
type Offsets struct {
	spans []span // ascending, and neither empty nor adjacent
}

// Range returns the offsets from first up to end.
func Range(first, end batch.Offset) Offsets {
	if first >= end {
		return Offsets{}
	}
	return Offsets{[]span{{first, end}}}
}

// Union returns the offsets that are in any of the sets.
func Union(sets ...Offsets) (all Offsets) {
	switch len(sets) {
	case 0:
		return all
	case 1:
		return sets[0]
	}
	a, b := Union(sets[:len(sets)/2]...).spans, Union(sets[len(sets)/2:]...).spans
	all.spans = slices.Grow(all.spans, len(a)+len(b))
	for len(a)+len(b) > 0 {
		if len(a) == 0 || len(b) > 0 && b[0].first < a[0].first {
			a, b = b, a
		}
		all.add(a[0])
		a = a[1:]
	}
	return all
}

// add extends a new set by a span that begins no earlier than its last one.
func (o *Offsets) add(s span) {
	if last := len(o.spans) - 1; last >= 0 && s.first <= o.spans[last].end {
		o.spans[last].end = max(o.spans[last].end, s.end)
	} else if s.first < s.end {
		o.spans = append(o.spans, s)
	}
}

// from returns the spans that end after offset.
func (o Offsets) from(offset batch.Offset) []span {
	return o.spans[sort.Search(len(o.spans), func(i int) bool { return o.spans[i].end > offset }):]
}

// below returns the offsets of the set that are lower than end.
func (o Offsets) below(end batch.Offset) (kept Offsets) {
	if len(o.from(end)) == 0 {
		return o
	}
	for _, s := range o.spans {
		if s.first < end {
			kept.spans = append(kept.spans, span{s.first, min(s.end, end)})
		}
	}
	return kept
}

// Without returns the set without one offset.
func (o Offsets) Without(offset batch.Offset) Offsets {
	parts := []Offsets{o.below(offset)}
	for _, s := range o.from(offset) {
		parts = append(parts, Range(max(s.first, offset+1), s.end))
	}
	return Union(parts...)
}

// Skip returns the first offset from the given one on that is not in the set.
func (o Offsets) Skip(offset batch.Offset) batch.Offset {
	if rest := o.from(offset); len(rest) > 0 && rest[0].first <= offset {
		return rest[0].end
	}
	return offset
}

// SkipBack returns the greatest end, up to the given one, whose preceding offset is not in the set.
func (o Offsets) SkipBack(end batch.Offset) batch.Offset {
	if rest := o.from(end - 1); len(rest) > 0 && rest[0].first < end {
		return rest[0].first
	}
	return end
}

// Has reports whether offset is in the set.
func (o Offsets) Has(offset batch.Offset) bool { return o.Skip(offset) != offset }

// IsEmpty reports whether the set has no offsets.
func (o Offsets) IsEmpty() bool { return len(o.spans) == 0 }

// Missing counts the offsets from first up to end that are not in the set.
func (o Offsets) Missing(first, end batch.Offset) int64 {
	missing := max(end-first, 0)
	for _, s := range o.from(first) {
		if s.first >= end {
			break
		}
		missing -= max(min(s.end, end)-max(s.first, first), 0)
	}
	return int64(missing)
}

func (o Offsets) covers(other Offsets) bool {
	return !slices.ContainsFunc(other.spans, func(s span) bool { return o.Skip(s.first) < s.end })
}

func (o Offsets) appendTo(b []byte) []byte {
	b, last := binary.AppendUvarint(b, uint64(len(o.spans))), batch.Offset(0)
	for _, s := range o.spans {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.first-last)), uint64(s.end-s.first))
		last = s.end
	}
	return b
}

func readOffsets(d *varint.Reader) (o Offsets) {
	left, end := d.Unsigned(uint64(d.Len())), batch.Offset(0)
	for o.spans = slices.Grow(o.spans, int(left)); left > 0; left-- {
		first := end + batch.Offset(d.Unsigned(uint64(math.MaxInt64-end)))
		end = first + batch.Offset(d.Unsigned(uint64(math.MaxInt64-first)))
		o.add(span{first, end})
	}
	return o
}

// MarshalText encodes the set for RPCs.
func (o Offsets) MarshalText() ([]byte, error) {
	return encoding.AppendEncode(nil, o.appendTo(nil)), nil
}

// UnmarshalText decodes and validates the output of MarshalText.
func (o *Offsets) UnmarshalText(text []byte) error {
	return decode(string(text), func(d *varint.Reader) { *o = readOffsets(d) })
}
