package dedup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// Log is one of the two logs of a partition.
type Log uint8

// The logs.
const (
	PartitionLog Log = iota
	StagingLog
)

// Ends are an offset of each log.
type Ends [2]batch.Offset

// covers says whether both offsets are at or above those of o.
func (e Ends) covers(o Ends) bool {
	return e[PartitionLog] >= o[PartitionLog] && e[StagingLog] >= o[StagingLog]
}

// Store is a sorted map on disk of which a crash keeps a prefix of all changes. index.Annex is one.
type Store interface {
	// Get calls fn with the value of a key, valid until fn returns, and reports whether it is there.
	Get(key []byte, fn func(value []byte) error) (ok bool, err error)
	// Apply makes one change, whole or not at all.
	Apply(c *Change) error
	// Scan calls fn with each pair whose key is not below from, in order, until fn returns false.
	Scan(from []byte, fn func(key, value []byte) bool) error
	// Drop removes everything.
	Drop() error
}

// Change is one step of a Store.
type Change struct {
	Set    []Pair
	Remove [][]byte // none of them is among Set
}

// Pair is a key with its value.
type Pair struct{ Key, Value []byte }

// IDBytesMax is the longest message id.
const IDBytesMax = 255

// The keys of a store: one for its state, and one for each id, behind a prefix.
const (
	stateKey = "\x00"
	idPrefix = "\x01"
)

// state says what a store has. It changes together with the ids.
type state struct {
	remembered Ends   // the ids of everything below are in the store
	ids, bytes int64  // about, see Memory.Sweep
	sweptMs    UnixMs // when the last sweep began
}

const (
	stateVersion = 1
	stateBytes   = 1 + 5*8
	timeBytes    = 8
)

// ErrBadStore means that a store holds what this version cannot read.
var ErrBadStore = errors.New("message ids: the store is not readable")

func (s *state) encode() []byte {
	out := make([]byte, 0, stateBytes)
	out = append(out, stateVersion)
	for _, n := range []int64{
		int64(s.remembered[PartitionLog]), int64(s.remembered[StagingLog]), s.ids, s.bytes,
		int64(s.sweptMs),
	} {
		out = binary.BigEndian.AppendUint64(out, uint64(n))
	}
	return out
}

// stateOf reads a state; ok is false for one of another version, whose store is made anew.
func stateOf(p []byte) (s state, ok bool) {
	if len(p) != stateBytes || p[0] != stateVersion {
		return s, false
	}
	n := func(i int) int64 { return int64(binary.BigEndian.Uint64(p[1+8*i:])) }
	return state{
		remembered: Ends{batch.Offset(n(0)), batch.Offset(n(1))},
		ids:        n(2), bytes: n(3), sweptMs: UnixMs(n(4)),
	}, true
}

func appendTime(dst []byte, at UnixMs) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(at))
}

func timeOf(p []byte) (UnixMs, error) {
	if len(p) != timeBytes {
		return 0, fmt.Errorf("%w: the time of an id has %d bytes", ErrBadStore, len(p))
	}
	return UnixMs(binary.BigEndian.Uint64(p)), nil
}

// pairBytes is what an id takes in the store.
func pairBytes(id string) int64 { return int64(len(idPrefix) + len(id) + timeBytes) }
