package offsetset

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

// span holds the offsets from first up to end.
type span struct{ first, end batch.Offset }

// Set is an immutable set of offsets. The zero value is empty.
type Set struct {
	spans []span // ascending, and neither empty nor adjacent
}

// Range returns the offsets from first up to end.
func Range(first, end batch.Offset) Set {
	if first >= end {
		return Set{}
	}
	return Set{[]span{{first, end}}}
}

// Union returns the offsets that are in any of the sets.
func Union(sets ...Set) (all Set) {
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
func (o *Set) add(s span) {
	if last := len(o.spans) - 1; last >= 0 && s.first <= o.spans[last].end {
		o.spans[last].end = max(o.spans[last].end, s.end)
	} else if s.first < s.end {
		o.spans = append(o.spans, s)
	}
}

// from returns the spans that end after offset.
func (o Set) from(offset batch.Offset) []span {
	return o.spans[sort.Search(len(o.spans), func(i int) bool { return o.spans[i].end > offset }):]
}

// Below returns the offsets of the set that are lower than end.
func (o Set) Below(end batch.Offset) (kept Set) {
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

// Rest returns the ranges that end after offset.
func (o Set) Rest(offset batch.Offset) Set { return Set{o.from(offset)} }

// Len returns the number of separate ranges.
func (o Set) Len() int { return len(o.spans) }

// Ranges yields the first offset and the end of each range, in order.
func (o Set) Ranges() iter.Seq2[batch.Offset, batch.Offset] {
	return func(yield func(first, end batch.Offset) bool) {
		for _, s := range o.spans {
			if !yield(s.first, s.end) {
				return
			}
		}
	}
}

// Coarsen returns the smallest superset that has at most the given number of ranges, or one.
func (o Set) Coarsen(ranges int) (coarse Set) {
	ranges = max(ranges, 1)
	if len(o.spans) <= ranges {
		return o
	}
	gaps := make([]int, len(o.spans)-1) // each is the index of the span before the gap
	for i := range gaps {
		gaps[i] = i
	}
	width := func(i int) batch.Offset { return o.spans[i+1].first - o.spans[i].end }
	slices.SortFunc(gaps, func(a, b int) int { return cmp.Compare(width(b), width(a)) })
	kept, first := append(gaps[:ranges-1], len(o.spans)-1), 0
	slices.Sort(kept)
	for _, last := range kept {
		coarse.add(span{o.spans[first].first, o.spans[last].end})
		first = last + 1
	}
	return coarse
}

// Without returns the set without one offset.
func (o Set) Without(offset batch.Offset) Set {
	parts := []Set{o.Below(offset)}
	for _, s := range o.from(offset) {
		parts = append(parts, Range(max(s.first, offset+1), s.end))
	}
	return Union(parts...)
}

// Skip returns the first offset from the given one on that is not in the set.
func (o Set) Skip(offset batch.Offset) batch.Offset {
	if rest := o.from(offset); len(rest) > 0 && rest[0].first <= offset {
		return rest[0].end
	}
	return offset
}

// SkipBack returns the greatest end, up to the given one, whose preceding offset is not in the set.
func (o Set) SkipBack(end batch.Offset) batch.Offset {
	if rest := o.from(end - 1); len(rest) > 0 && rest[0].first < end {
		return rest[0].first
	}
	return end
}

// Has reports whether offset is in the set.
func (o Set) Has(offset batch.Offset) bool { return o.Skip(offset) != offset }

// IsEmpty reports whether the set has no offsets.
func (o Set) IsEmpty() bool { return len(o.spans) == 0 }

// Missing counts the offsets from first up to end that are not in the set.
func (o Set) Missing(first, end batch.Offset) int64 {
	missing := max(end-first, 0)
	for _, s := range o.from(first) {
		if s.first >= end {
			break
		}
		missing -= max(min(s.end, end)-max(s.first, first), 0)
	}
	return int64(missing)
}

// Covers reports whether the set has all offsets of another.
func (o Set) Covers(other Set) bool {
	return !slices.ContainsFunc(other.spans, func(s span) bool { return o.Skip(s.first) < s.end })
}

// AppendTo appends the encoded set to b.
func (o Set) AppendTo(b []byte) []byte {
	b, last := binary.AppendUvarint(b, uint64(len(o.spans))), batch.Offset(0)
	for _, s := range o.spans {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.first-last)), uint64(s.end-s.first))
		last = s.end
	}
	return b
}

// Read decodes the output of AppendTo.
func Read(d *varint.Reader) (o Set) {
	left, end := d.Unsigned(uint64(d.Len())), batch.Offset(0)
	for o.spans = slices.Grow(o.spans, int(left)); left > 0; left-- {
		first := end + batch.Offset(d.Unsigned(uint64(math.MaxInt64-end)))
		end = first + batch.Offset(d.Unsigned(uint64(math.MaxInt64-first)))
		o.add(span{first, end})
	}
	return o
}

// MarshalText encodes the set for RPCs.
func (o Set) MarshalText() ([]byte, error) {
	return base64.RawStdEncoding.AppendEncode(nil, o.AppendTo(nil)), nil
}

// UnmarshalText decodes and validates the output of MarshalText.
func (o *Set) UnmarshalText(text []byte) error {
	b, err := base64.RawStdEncoding.AppendDecode(nil, text)
	d := varint.NewReader(b)
	*o = Read(&d)
	if err != nil || !d.IsDone() {
		return errors.New("invalid set of offsets")
	}
	return nil
}
