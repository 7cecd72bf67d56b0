package dues

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// version must change with the encoding, and with the choice of the sample.
const version = 2

const (
	flagManyRecurring = 1 << iota
	flagFirstExact
	flagLastExact
)

// Append appends a complete summary, but only the head of its windows. timer/FORMAT.md describes
// the bytes.
func (s *Summary) Append(dst []byte) []byte {
	flags := byte(0)
	for i, isSet := range []bool{s.hasManyRecurring, s.isFirstExact, s.isLastExact} {
		if isSet {
			flags |= 1 << i
		}
	}
	head := cmp.Or(s.windows[0].head(), &Window{to: Earliest})
	dst = append(dst, version, flags)
	for _, n := range []int64{
		s.recurs, int64(s.last),
		int64(s.first.Due), int64(s.first.Epoch), int64(s.first.Offset), int64(s.first.Occurrence),
		int64(head.to),
	} {
		dst = binary.AppendVarint(dst, n)
	}
	for _, times := range [][]UnixMs{s.sample.all(), s.recurring.all(), head.dues.all()} {
		dst = binary.AppendUvarint(dst, uint64(len(times)))
		previous := UnixMs(0)
		for _, t := range times {
			dst, previous = binary.AppendVarint(dst, int64(t-previous)), t
		}
	}
	return dst
}

// Restore completes a new summary from the output of Append for the same entries. It changes
// nothing if it cannot read p.
func (s *Summary) Restore(p []byte) {
	d, r := varint.NewReader(p), *s
	if d.Byte() != version {
		return
	}
	flags := d.Byte()
	r.hasManyRecurring = flags&flagManyRecurring != 0
	r.isFirstExact, r.isLastExact = flags&flagFirstExact != 0, flags&flagLastExact != 0
	r.recurs, r.last, r.first.Due = d.Signed(), UnixMs(d.Signed()), UnixMs(d.Signed())
	r.first.Epoch, r.first.Offset = batch.LeaderEpoch(d.Signed()), entry.Offset(d.Signed())
	r.first.Occurrence = entry.Occurrence(d.Signed())
	r.windows[0] = &Window{from: Earliest, to: UnixMs(d.Signed()), isFilled: true}
	for _, into := range []*set{&r.sample, &r.recurring, &r.windows[0].dues} {
		into.sorted = make([]UnixMs, d.Unsigned(uint64(min(len(p), math.MaxInt32))))
		previous := UnixMs(0)
		for i := range into.sorted {
			previous += UnixMs(d.Signed())
			into.sorted[i] = previous
		}
	}
	if d.IsDone() {
		r.unread = entry.MaxKey
		*s = r
	}
}
