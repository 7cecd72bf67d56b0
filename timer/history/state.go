package history

import (
	"encoding/binary"

	"github.com/chronosdb/chronosdb/log/base/varint"
)

// Store reads the keys of one partition's journal. The bytes are valid during the call of fn.
type Store interface {
	// Get calls fn with the value of a key, if it exists.
	Get(key []byte, fn func(value []byte) error) error
	// Scan calls fn for the keys in [from, to) in order, until fn returns false.
	Scan(from, to []byte, fn func(key, value []byte) bool) error
}

// Writer collects the writes of one atomic change of a Store.
type Writer interface {
	// SetHistory sets a key. It keeps both slices until the change is applied.
	SetHistory(key, value []byte)
	// DeleteHistory deletes the keys in [from, to).
	DeleteHistory(from, to []byte)
}

// seq numbers the events of a journal. It differs between replicas.
type seq = int64

// The first byte of a key selects its table.
const (
	tableState   byte = iota // the State
	tableChunks              // number of the first event -> events
	tableOutline             // the same number -> the chunk's outline
	tableBuckets             // generation, bucket, number of the run's first event -> hashes
)

func seqKey(table byte, n seq) []byte {
	return binary.BigEndian.AppendUint64([]byte{table}, uint64(n))
}

// seqOf returns the number that ends a key.
func seqOf(key []byte) seq { return seq(binary.BigEndian.Uint64(key[len(key)-8:])) }

// Stamp identifies the state of the index with which a journal was stored. A version without
// history changes the index and leaves the stamp behind.
type Stamp struct {
	Staging Offset
	Pending int64
}

// State describes a journal. Stored events never change, so a copy stays valid for lookups.
type State struct {
	// Since is the time from which the journal lacks no event.
	Since UnixMs
	// FirstArchive is the staging offset of the first archive, or 0 if none is known.
	FirstArchive Offset

	stamp Stamp
	have  Ends // the events that the logs show below these offsets have been added
	// The journal has the events [first, next), and its buckets those below indexed.
	first, indexed, next seq
	unindexed            int64 // chunks from indexed on
	bytes                int64
	undecided            int64 // 1 or 0; see Journal.IsUndecided

	archived      Ends   // To of the latest seal
	archivedSince UnixMs // the greatest Since of all seals
	archivedAt    UnixMs // time of the latest archive
	// All events below unarchived are archived. It moves to candidate when a seal reaches
	// candidateEnds, which covers the events below candidate.
	unarchived, candidate seq
	candidateEnds         Ends
}

const stateVersion = 1

func (s *State) fields() [20]*int64 {
	return [...]*int64{
		(*int64)(&s.Since), (*int64)(&s.FirstArchive), (*int64)(&s.stamp.Staging), &s.stamp.Pending,
		(*int64)(&s.have.Staging), (*int64)(&s.have.PartitionLog), &s.first, &s.indexed, &s.next,
		&s.unindexed, &s.bytes, &s.undecided, (*int64)(&s.archived.Staging),
		(*int64)(&s.archived.PartitionLog), (*int64)(&s.archivedSince), (*int64)(&s.archivedAt),
		&s.unarchived, &s.candidate, (*int64)(&s.candidateEnds.Staging),
		(*int64)(&s.candidateEnds.PartitionLog),
	}
}

func (s *State) append(dst []byte) []byte {
	dst = append(dst, stateVersion)
	for _, f := range s.fields() {
		dst = binary.AppendVarint(dst, *f)
	}
	return dst
}

func (s *State) decode(p []byte) error {
	d := varint.NewReader(p)
	d.Require(d.Byte() == stateVersion)
	for _, f := range s.fields() {
		*f = d.Signed()
	}
	if !d.IsDone() {
		return errMalformed
	}
	return nil
}

// Have returns the offsets below which the events of the logs have been added.
func (s *State) Have() Ends { return s.have }
