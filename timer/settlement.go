package timer

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Fate is what became of a staged record.
type Fate uint8

// The fates of this version.
const (
	// FateDelivered: the record was appended to the partition log.
	FateDelivered Fate = 0
)

// settlement says what became of staged records, once their deliveries may leave the partition log,
// and how others stand, once what they have been through may leave the staging log.
type settlement struct {
	settledTo Offset // partition-log offset below which every delivery has a settlement
	ranges    []SettledRange
	standings Standings
}

// SettledRange is a run of consecutive staging offsets with one fate.
type SettledRange struct {
	Epoch       batch.LeaderEpoch
	First, Last Offset // staging offsets, both included
	Occurrence  Occurrence
	Due         UnixMs // of the occurrence, if it is not the first: the staged record has not got it
	Fate        Fate
}

const (
	settlementVersion = 1
	// settlementVersionRecurs has ranges of later occurrences, with their due times.
	settlementVersionRecurs = 2
	// settlementVersionStandings has standings behind the ranges.
	settlementVersionStandings = 3
	// settledRangeBytesMin is the smallest encoded range, which bounds a count by the bytes there
	// are.
	settledRangeBytesMin = 5
)

// settle makes a settlement of deliveries. It sorts positions.
func settle(settledTo Offset, delivered []Key) settlement {
	slices.SortFunc(delivered, func(a, b Key) int { return a.Position.Compare(b.Position) })
	s := settlement{settledTo: settledTo}
	for _, p := range delivered {
		if n := len(s.ranges); n > 0 && p.Occurrence == 0 {
			r := &s.ranges[n-1]
			if r.Epoch == p.Epoch && r.Last+1 == p.Offset && r.Occurrence == 0 {
				r.Last = p.Offset
				continue
			}
		}
		r := SettledRange{
			Epoch: p.Epoch, First: p.Offset, Last: p.Offset, Occurrence: p.Occurrence,
			Fate: FateDelivered,
		}
		if p.Occurrence > 0 {
			r.Due = p.Due
		}
		s.ranges = append(s.ranges, r)
	}
	return s
}

// each calls fn for every position of the settlement.
func (s settlement) each(fn func(p Position)) {
	for _, r := range s.ranges {
		for o := r.First; o <= r.Last; o++ {
			fn(Position{Epoch: r.Epoch, Offset: o, Occurrence: r.Occurrence})
		}
	}
}

// build returns the settlement batch, stamped with the time now.
func (s settlement) build(now UnixMs) batch.Batch {
	value := make([]byte, 0, 32+8*len(s.ranges))
	value = append(value, s.version())
	value = binary.BigEndian.AppendUint64(value, uint64(s.settledTo))
	value = binary.AppendUvarint(value, uint64(len(s.ranges)))
	var before SettledRange
	for _, r := range s.ranges {
		value = binary.AppendUvarint(value, uint64(r.Epoch-before.Epoch))
		value = binary.AppendVarint(value, int64(r.First-before.Last))
		value = binary.AppendUvarint(value, uint64(r.Last-r.First))
		value = binary.AppendUvarint(value, uint64(r.Occurrence))
		value = append(value, byte(r.Fate))
		if r.Occurrence > 0 {
			value = binary.AppendVarint(value, int64(r.Due))
		}
		before = r
	}
	if s.standings.AsOf > 0 {
		value = s.standings.append(value)
	}
	return sealValue(batch.KindSettlement, now, value)
}

// version is the oldest version that can say it.
func (s settlement) version() byte {
	if s.standings.AsOf > 0 {
		return settlementVersionStandings
	}
	for i := range s.ranges {
		if s.ranges[i].Occurrence > 0 {
			return settlementVersionRecurs
		}
	}
	return settlementVersion
}

// settlementOf reads a settlement batch whose CRC was checked. One that lost its record says
// nothing.
func settlementOf(b batch.Batch) (settlement, error) {
	if b.Count() == 0 {
		return settlement{}, nil
	}
	bad := func(what string) (settlement, error) {
		return settlement{}, fmt.Errorf("%w: staging offset %d: %s", ErrBadSettlement,
			b.BaseOffset(), what)
	}
	v, err := valueOfKind(b, batch.KindSettlement)
	if err != nil {
		return bad(err.Error())
	}
	if len(v) < 9 || v[0] < settlementVersion || v[0] > settlementVersionStandings {
		return bad("its version is not known; start the version that wrote it, or a newer one")
	}
	s := settlement{settledTo: Offset(binary.BigEndian.Uint64(v[1:]))}
	d := newVarintReader(v[9:])
	count := d.unsigned(uint64(len(v)) / settledRangeBytesMin)
	var before SettledRange
	for range count {
		r, ok := readRange(&d, v[0], before)
		if !ok {
			return bad("a range is broken")
		}
		s.ranges = append(s.ranges, r)
		before = r
	}
	if v[0] >= settlementVersionStandings {
		s.standings = readStates(&d)
	}
	if !d.IsDone() || s.settledTo < 0 {
		return bad("its value is broken")
	}
	return s, nil
}

// readRange reads one range behind before.
func readRange(d *varintReader, version byte, before SettledRange) (SettledRange, bool) {
	r := SettledRange{Epoch: before.Epoch + batch.LeaderEpoch(d.unsigned(1<<31-1))}
	r.First = before.Last + Offset(d.signed())
	r.Last = r.First + Offset(d.unsigned(1<<40))
	r.Occurrence = Occurrence(d.unsigned(1<<31 - 1))
	r.Fate = Fate(d.one())
	if r.Occurrence > 0 {
		r.Due = UnixMs(d.signed())
		d.Require(version >= settlementVersionRecurs)
	}
	ordered := r.Epoch >= before.Epoch && r.First >= 0 && r.Last >= r.First
	return r, !d.IsBad() && ordered && r.Fate == FateDelivered
}
