package jobindex

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/index"
)

// A key of the store for each record would cost more than the record's job. A run of records is
// therefore stored as one value for each bucket of hashes. The runs of a generation of offsets have
// adjacent keys for the same bucket, so a lookup seeks once in each generation.

const (
	offsetBits, bucketBits = 20, 10
	generationOffsets      = 1 << offsetBits
	buckets                = 1 << bucketBits
	entryBytes             = 8
)

// Key is the hash under which a record is found.
type Key uint64

// KeyOf hashes a text. The result is the same in every process.
func KeyOf(text []byte) Key { return Key(xxhash.Sum64(text)) }

// entry has the upper bits of a key, and then an offset within its generation.
type entry uint64

func entryOf(k Key, at batch.Offset) entry {
	return entry(k).withoutOffset() | entry(at%generationOffsets)
}

func (e entry) withoutOffset() entry { return e &^ (generationOffsets - 1) }
func (e entry) bucket() uint16       { return uint16(e >> (64 - bucketBits)) }

// offset needs the first offset of the entry's generation.
func (e entry) offset(base batch.Offset) batch.Offset {
	return base + batch.Offset(e%generationOffsets)
}

// byBucket yields the parts of sorted entries that have the same bucket.
func byBucket(sorted []entry) iter.Seq[[]entry] {
	return func(yield func([]entry) bool) {
		for rest := sorted; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].bucket() == rest[0].bucket() {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// stateKey precedes all other keys of its kind.
func stateKey(k Kind) []byte { return []byte{byte(k)} }

// generationKey precedes the keys of an offset's generation.
func generationKey(k Kind, at batch.Offset) []byte {
	const longest = 1 + 8 + 2 + 8
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, longest), byte(k)),
		uint64(at/generationOffsets))
}

func bucketKey(k Kind, at batch.Offset, bucket uint16, runEnd batch.Offset) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(generationKey(k, at), bucket),
		uint64(runEnd))
}

// pairsOf sorts and encodes the entries of a run, which lies within one generation.
func pairsOf(k Kind, entries []entry, runEnd batch.Offset) (pairs []index.AuxPair) {
	slices.Sort(entries)
	values := make([]byte, 0, len(entries)*entryBytes)
	for some := range byBucket(entries) {
		first := len(values)
		for _, e := range some {
			values = binary.BigEndian.AppendUint64(values, uint64(e))
		}
		key := bucketKey(k, runEnd-1, some[0].bucket(), runEnd)
		pairs = append(pairs, index.AuxPair{Key: key, Value: values[first:]})
	}
	return pairs
}

func entriesIn(value []byte) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		for rest := value; len(rest) >= entryBytes && yield(entry(binary.BigEndian.Uint64(rest))); {
			rest = rest[entryBytes:]
		}
	}
}
