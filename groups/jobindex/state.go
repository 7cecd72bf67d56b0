package jobindex

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	stateVersion = 1
	// spansMax bounds state.covered. A queue that keeps up leaves a gap after each lookup, because
	// none needs its finished jobs.
	spansMax = 16
)

// span holds the offsets from first up to end.
type span struct{ first, end batch.Offset }

func (s span) isEmpty() bool            { return s.first >= s.end }
func (s span) has(at batch.Offset) bool { return at >= s.first && at < s.end }

// state says for which offsets an index has all entries. It is stored together with each run.
type state struct {
	epoch     batch.LeaderEpoch // in which the covered offsets were last known to be in the log
	trimmedTo batch.Offset      // the generations before this offset's are deleted
	covered   []span            // ascending, and not adjacent
}

// firstGap returns the first offsets of a range that are not covered. It is empty if all are.
func (s *state) firstGap(in span) span {
	for _, c := range s.covered {
		if c.first > in.first {
			return span{in.first, min(in.end, c.first)}
		}
		in.first = max(in.first, c.end)
	}
	return in
}

// cover adds offsets that were not covered. Beyond spansMax it forgets the shortest other span,
// which is the cheapest to read again.
func (s *state) cover(run span) {
	others := slices.DeleteFunc(s.covered, func(c span) bool {
		touches := c.end == run.first || c.first == run.end
		if touches {
			run = span{min(run.first, c.first), max(run.end, c.end)}
		}
		return touches || c.end <= s.trimmedTo
	})
	if len(others) >= spansMax {
		shortest := 0
		for i, c := range others {
			if c.end-c.first < others[shortest].end-others[shortest].first {
				shortest = i
			}
		}
		others = slices.Delete(others, shortest, shortest+1)
	}
	at := 0
	for at < len(others) && others[at].first < run.first {
		at++
	}
	s.covered = slices.Insert(others, at, run)
}

func (s *state) encode() []byte {
	b := binary.AppendUvarint([]byte{stateVersion}, uint64(s.epoch))
	b = binary.AppendUvarint(b, uint64(s.trimmedTo))
	for _, c := range s.covered {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.first)), uint64(c.end))
	}
	return b
}

// stateOf decodes the result of encode. Any other value covers nothing.
func stateOf(value []byte) (s state) {
	d := varint.NewReader(value)
	offset := func() batch.Offset { return batch.Offset(d.Unsigned(math.MaxInt64)) }
	version := d.Unsigned(math.MaxUint8)
	s.epoch, s.trimmedTo = batch.LeaderEpoch(d.Unsigned(math.MaxInt32)), offset()
	for d.Len() > 0 && !d.Failed() {
		s.covered = append(s.covered, span{offset(), offset()})
	}
	if version != stateVersion || !d.IsDone() {
		return state{}
	}
	return s
}
