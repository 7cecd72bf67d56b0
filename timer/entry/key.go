package entry

import (
	"cmp"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Offset is an offset in the staging log or in the partition log.
type Offset = batch.Offset

// Key orders pending records by due time, then by position.
type Key struct {
	Due UnixMs `json:"Due"`
	Position
}

// MinKey and MaxKey are lower and upper bounds of all record keys.
var (
	MinKey = Key{Due: math.MinInt64}
	MaxKey = Key{math.MaxInt64, Position{math.MaxInt64, math.MaxInt32, math.MaxInt32}}
)

// Compare orders keys by due time, then position.
func (k Key) Compare(o Key) int {
	if c := cmp.Compare(k.Due, o.Due); c != 0 {
		return c
	}
	return k.Position.Compare(o.Position)
}

// Less reports whether k sorts before o.
func (k Key) Less(o Key) bool { return k.Compare(o) < 0 }

// Min returns the smaller key.
func Min(a, b Key) Key {
	if b.Less(a) {
		return b
	}
	return a
}

// Max returns the greater key.
func Max(a, b Key) Key {
	if a.Less(b) {
		return b
	}
	return a
}

// FirstKeyAt returns the smallest key with the given due time.
func FirstKeyAt(due UnixMs) Key { return Key{Due: due, Position: MinKey.Position} }

// After returns the smallest key above k.
func (k Key) After() Key {
	k.Occurrence++
	return k
}

// Never is later than every real time, and stands for an unset time.
const Never UnixMs = math.MaxInt64
