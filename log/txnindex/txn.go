package txnindex

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Txn is an aborted transaction.
type Txn struct {
	Producer batch.ProducerID
	First    batch.Offset // First is the offset of its first record.
	Marker   batch.Offset // Marker is the offset of its abort marker.
	// LastStable is the last stable offset right after the abort. Every transaction with a later
	// marker begins at or after it.
	LastStable batch.Offset
}

const (
	magic         uint32 = 0x43485458 // "CHTX"
	formatVersion uint32 = 1
	// entryBytes is the size of an entry, and of the header before the first.
	entryBytes = 36
	sumAt      = entryBytes - 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal appends the checksum of the unfinished entry at the end of p.
func seal(p []byte) []byte {
	return binary.BigEndian.AppendUint32(p, crc32.Checksum(p[len(p)-sumAt:], castagnoli))
}

func isSealed(p []byte) bool {
	return crc32.Checksum(p[:sumAt], castagnoli) == binary.BigEndian.Uint32(p[sumAt:])
}

func appendHeader(p []byte) []byte {
	p = binary.BigEndian.AppendUint32(p, magic)
	p = binary.BigEndian.AppendUint32(p, formatVersion)
	return seal(append(p, make([]byte, sumAt-8)...))
}

func checkHeader(p []byte) error {
	be := binary.BigEndian
	if !isSealed(p) || be.Uint32(p) != magic {
		return fmt.Errorf("%w: invalid header", ErrCorrupt)
	}
	if v := be.Uint32(p[4:]); v != formatVersion {
		return fmt.Errorf("%w: its format is %d, not %d", ErrCorrupt, v, formatVersion)
	}
	return nil
}

func (t Txn) append(p []byte) []byte {
	be := binary.BigEndian
	p = be.AppendUint64(p, uint64(t.Producer))
	p = be.AppendUint64(p, uint64(t.First))
	p = be.AppendUint64(p, uint64(t.Marker))
	return seal(be.AppendUint64(p, uint64(t.LastStable)))
}

func decode(p []byte) (t Txn, err error) {
	if !isSealed(p) {
		return t, fmt.Errorf("%w: the checksum of an entry is wrong", ErrCorrupt)
	}
	be := binary.BigEndian
	return Txn{
		Producer: batch.ProducerID(be.Uint64(p)), First: batch.Offset(be.Uint64(p[8:])),
		Marker: batch.Offset(be.Uint64(p[16:])), LastStable: batch.Offset(be.Uint64(p[24:])),
	}, nil
}
