package entry

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Occurrence numbers the deliveries of a recurring record, starting at 0. It is always 0 for other
// records.
type Occurrence int32

// Position uniquely identifies a delivery. It is never reused, because the leader epoch increases
// at every start and a staging offset is assigned only once per epoch.
type Position struct {
	// The fields are in an order without padding, in which a map hashes them in one piece.
	Offset     batch.Offset      `json:"Offset"` // offset in the staging log
	Epoch      batch.LeaderEpoch `json:"Epoch"`  // leader epoch of the staged batch
	Occurrence Occurrence        `json:"Occurrence"`
}

// First returns the position of the record's first occurrence, which is the key of its due-time
// override in the index.
func (p Position) First() Position {
	p.Occurrence = 0
	return p
}

// Compare orders positions by epoch, offset and occurrence.
func (p Position) Compare(o Position) int {
	if c := cmp.Compare(p.Epoch, o.Epoch); c != 0 {
		return c
	}
	if c := cmp.Compare(p.Offset, o.Offset); c != 0 {
		return c
	}
	return cmp.Compare(p.Occurrence, o.Occurrence)
}

// String formats the position as in the chronos-position header. The text is part of the protocol
// and must not be reworded.
func (p Position) String() string { return string(p.AppendText(nil)) }

// AppendText appends the String form of p to dst.
func (p Position) AppendText(dst []byte) []byte {
	dst = strconv.AppendInt(dst, int64(p.Epoch), 10)
	dst = append(dst, '.')
	dst = strconv.AppendInt(dst, int64(p.Offset), 10)
	dst = append(dst, '.')
	return strconv.AppendInt(dst, int64(p.Occurrence), 10)
}

// ParsePosition parses the String form of a position. It rejects signs and leading zeros, so that
// each position has only one valid text.
func ParsePosition(text []byte) (Position, error) {
	epoch, rest, ok1 := cutNumber(text, 1<<31-1)
	offset, rest, ok2 := cutNumber(rest, 1<<63-1)
	occurrence, rest, ok3 := cutNumber(rest, 1<<31-1)
	dots := 0
	for _, c := range text {
		if c == '.' {
			dots++
		}
	}
	if !ok1 || !ok2 || !ok3 || len(rest) != 0 || dots != 2 {
		return Position{}, fmt.Errorf("%w: %.40q is not <epoch>.<offset>.<occurrence>",
			ErrBadPosition, text)
	}
	return Position{
		Epoch:      batch.LeaderEpoch(epoch),
		Offset:     batch.Offset(offset),
		Occurrence: Occurrence(occurrence),
	}, nil
}

// cutNumber consumes a decimal number of at most limit, and the following dot if there is one.
func cutNumber(text []byte, limit uint64) (n uint64, rest []byte, ok bool) {
	i := 0
	for ; i < len(text) && text[i] != '.'; i++ {
		d := uint64(text[i] - '0')
		if d > 9 || n > (limit-d)/10 {
			return 0, nil, false
		}
		n = n*10 + d
	}
	if i == 0 || (i > 1 && text[0] == '0') {
		return 0, nil, false
	}
	if i < len(text) {
		i++
	}
	return n, text[i:], true
}

// ErrBadPosition means that a position is malformed, or is missing from a delivered record.
var ErrBadPosition = errors.New("delivered record has no position")
