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

// Ends holds one offset per log, indexed by Log.
type Ends [2]batch.Offset

// covers reports whether both offsets are at or above those of o.
func (e Ends) covers(o Ends) bool {
	return e[PartitionLog] >= o[PartitionLog] && e[StagingLog] >= o[StagingLog]
}

// Store is a sorted map on disk, such as index.Aux. A crash preserves a prefix of its changes.
type Store interface {
	// Get calls fn with the value of a key, valid until fn returns, and reports whether it is there.
	Get(key []byte, fn func(value []byte) error) (ok bool, err error)
	// Apply applies c atomically.
	Apply(c *Change) error
	// Scan calls fn for each pair in key order, starting at from, until fn returns false.
	Scan(from []byte, fn func(key, value []byte) bool) error
	// Drop removes everything.
	Drop() error
}

// Change is an atomic update of a Store.
type Change struct {
	Set    []Pair
	Remove [][]byte // must not overlap Set
}

// Pair is a key with its value.
type Pair struct{ Key, Value []byte }

// IDBytesMax is the longest message ID.
const IDBytesMax = 255

// A store has one key for its state, and one prefixed key per ID.
const (
	stateKey = "\x00"
	idPrefix = "\x01"
)

// state summarizes a store. It is written atomically with the IDs.
type state struct {
	savedEnds  Ends   // all IDs below these offsets are stored
	ids, bytes int64  // approximate; see Tracker.Sweep
	sweptMs    UnixMs // when the last sweep began
}

const (
	stateVersion = 1
	stateBytes   = 1 + 5*8
	timeBytes    = 8
)

// ErrBadStore means that a store holds data that this version cannot decode.
var ErrBadStore = errors.New("message ID store is corrupt or has an unsupported format")

func (s *state) encode() []byte {
	out := make([]byte, 0, stateBytes)
	out = append(out, stateVersion)
	for _, n := range []int64{
		int64(s.savedEnds[PartitionLog]), int64(s.savedEnds[StagingLog]), s.ids, s.bytes,
		int64(s.sweptMs),
	} {
		out = binary.BigEndian.AppendUint64(out, uint64(n))
	}
	return out
}

// stateOf decodes a state. ok is false for a different version, in which case the store is rebuilt.
func stateOf(p []byte) (s state, ok bool) {
	if len(p) != stateBytes || p[0] != stateVersion {
		return s, false
	}
	n := func(i int) int64 { return int64(binary.BigEndian.Uint64(p[1+8*i:])) }
	return state{
		savedEnds: Ends{batch.Offset(n(0)), batch.Offset(n(1))},
		ids:       n(2), bytes: n(3), sweptMs: UnixMs(n(4)),
	}, true
}

func appendTime(dst []byte, at UnixMs) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(at))
}

func timeOf(p []byte) (UnixMs, error) {
	if len(p) != timeBytes {
		return 0, fmt.Errorf("%w: an append time has %d bytes", ErrBadStore, len(p))
	}
	return UnixMs(binary.BigEndian.Uint64(p)), nil
}

// pairBytes returns the size of an ID's key and value.
func pairBytes(id string) int64 { return int64(len(idPrefix) + len(id) + timeBytes) }
