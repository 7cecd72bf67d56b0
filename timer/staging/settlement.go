package staging

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Outcome records how a staged record ended.
type Outcome uint8

// These values are stored in settlements.
const (
	// OutcomeDelivered means that the record was appended to the partition log.
	OutcomeDelivered Outcome = 0
)

// Settlement is a staging-log batch that preserves information before its source is deleted. Ranges
// lists delivered records, so that retention can delete the deliveries from the partition log.
// States describes pending records, so that cleaning can delete their commands from the staging
// log.
type Settlement struct {
	SettledTo Offset // partition-log offset below which every delivery has a settlement
	Ranges    []SettledRange
	States    States
}

// SettledRange is a run of consecutive staging offsets with the same outcome.
type SettledRange struct {
	Epoch       batch.LeaderEpoch
	First, Last Offset // staging offsets, inclusive
	Occurrence  entry.Occurrence
	Due         UnixMs // set for later occurrences, whose time the staged record lacks
	Outcome     Outcome
}

const (
	settlementVersion = 1
	// settlementVersionRecurs adds ranges for later occurrences, with their due times.
	settlementVersionRecurs = 2
	// settlementVersionStates adds record states after the ranges.
	settlementVersionStates = 3
	// settledRangeBytesMin is the minimum size of an encoded range. The decoder uses it to validate
	// the count.
	settledRangeBytesMin = 5
)

// NewSettlement returns a settlement for the given deliveries. It sorts delivered in place.
func NewSettlement(settledTo Offset, delivered []entry.Key) Settlement {
	slices.SortFunc(delivered, func(a, b entry.Key) int { return a.Position.Compare(b.Position) })
	s := Settlement{SettledTo: settledTo}
	for _, p := range delivered {
		if n := len(s.Ranges); n > 0 && p.Occurrence == 0 {
			r := &s.Ranges[n-1]
			if r.Epoch == p.Epoch && r.Last+1 == p.Offset && r.Occurrence == 0 {
				r.Last = p.Offset
				continue
			}
		}
		r := SettledRange{
			Epoch: p.Epoch, First: p.Offset, Last: p.Offset, Occurrence: p.Occurrence,
			Outcome: OutcomeDelivered,
		}
		if p.Occurrence > 0 {
			r.Due = p.Due
		}
		s.Ranges = append(s.Ranges, r)
	}
	return s
}

// Each calls fn for every position of the settlement.
func (s Settlement) Each(fn func(p entry.Position)) {
	for _, r := range s.Ranges {
		for o := r.First; o <= r.Last; o++ {
			fn(entry.Position{Epoch: r.Epoch, Offset: o, Occurrence: r.Occurrence})
		}
	}
}

// Build returns the settlement batch, stamped with the time now.
func (s Settlement) Build(now UnixMs) batch.Batch {
	value := make([]byte, 0, 32+8*len(s.Ranges))
	value = append(value, s.version())
	value = binary.BigEndian.AppendUint64(value, uint64(s.SettledTo))
	value = binary.AppendUvarint(value, uint64(len(s.Ranges)))
	var before SettledRange
	for _, r := range s.Ranges {
		value = binary.AppendUvarint(value, uint64(r.Epoch-before.Epoch))
		value = binary.AppendVarint(value, int64(r.First-before.Last))
		value = binary.AppendUvarint(value, uint64(r.Last-r.First))
		value = binary.AppendUvarint(value, uint64(r.Occurrence))
		value = append(value, byte(r.Outcome))
		if r.Occurrence > 0 {
			value = binary.AppendVarint(value, int64(r.Due))
		}
		before = r
	}
	if s.States.AsOf > 0 {
		value = s.States.append(value)
	}
	return sealValue(batch.KindSettlement, now, value)
}

// version returns the oldest format version that can encode s.
func (s Settlement) version() byte {
	if s.States.AsOf > 0 {
		return settlementVersionStates
	}
	for i := range s.Ranges {
		if s.Ranges[i].Occurrence > 0 {
			return settlementVersionRecurs
		}
	}
	return settlementVersion
}

// ReadSettlement decodes a settlement batch whose CRC was checked. A batch that cleaning has
// emptied yields the zero Settlement.
func ReadSettlement(b batch.Batch) (Settlement, error) {
	if b.Count() == 0 {
		return Settlement{}, nil
	}
	bad := func(reason string) (Settlement, error) {
		return Settlement{}, fmt.Errorf("%w: staging offset %d: %s", ErrBadSettlement,
			b.BaseOffset(), reason)
	}
	v, err := valueOfKind(b, batch.KindSettlement)
	if err != nil {
		return bad(err.Error())
	}
	if len(v) < 9 || v[0] < settlementVersion || v[0] > settlementVersionStates {
		return bad("unknown format version; start the version that wrote it, or a newer one")
	}
	s := Settlement{SettledTo: Offset(binary.BigEndian.Uint64(v[1:]))}
	d := varint.NewReader(v[9:])
	count := d.Unsigned(uint64(len(v)) / settledRangeBytesMin)
	var before SettledRange
	for range count {
		r, ok := readRange(&d, v[0], before)
		if !ok {
			return bad("malformed range")
		}
		s.Ranges = append(s.Ranges, r)
		before = r
	}
	if v[0] >= settlementVersionStates {
		s.States = readStates(&d)
	}
	if !d.IsDone() || s.SettledTo < 0 {
		return bad("malformed value")
	}
	return s, nil
}

// readRange decodes one range, which is delta-encoded against before.
func readRange(d *varint.Reader, version byte, before SettledRange) (SettledRange, bool) {
	r := SettledRange{Epoch: before.Epoch + batch.LeaderEpoch(d.Unsigned(1<<31-1))}
	r.First = before.Last + Offset(d.Signed())
	r.Last = r.First + Offset(d.Unsigned(1<<40))
	r.Occurrence = entry.Occurrence(d.Unsigned(1<<31 - 1))
	r.Outcome = Outcome(d.Byte())
	if r.Occurrence > 0 {
		r.Due = UnixMs(d.Signed())
		d.Require(version >= settlementVersionRecurs)
	}
	ordered := r.Epoch >= before.Epoch && r.First >= 0 && r.Last >= r.First
	return r, !d.Failed() && ordered && r.Outcome == OutcomeDelivered
}
