package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// blockBytes is the unit of all writes.
	blockBytes = vfs.DirectAlign
	// headerCopies is the number of copies of a file's header. A power failure tears at most one.
	headerCopies = 2
	// firstRecord is the position of a file's first record.
	firstRecord = headerCopies * blockBytes

	headerMagic   uint32 = 0x434a4631 // "CJF1"
	headerVersion uint32 = 2
	headerBytes          = 56 // of which the last 4 are the checksum
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header identifies the generation of a file, which its valid records must match.
type header struct {
	slot       uint32 // number of the file
	generation uint64 // higher than all earlier generations of any file
	salt       uint64 // goes into the checksums of the records
	fileBytes  int64
	// minSequence was the next sequence when this generation started. Its records have at least this
	// sequence, and all earlier records were durable. Without it, sequences would restart if every
	// file were recycled and still empty.
	minSequence Sequence
	// released was the highest released sequence when this generation started. Records up to it may be
	// missing.
	released Sequence
}

// encode fills a block.
func (h header) encode(block []byte) {
	clear(block)
	be := binary.BigEndian
	be.PutUint32(block[0:], headerMagic)
	be.PutUint32(block[4:], headerVersion)
	be.PutUint32(block[8:], h.slot)
	be.PutUint64(block[12:], h.generation)
	be.PutUint64(block[20:], h.salt)
	be.PutUint64(block[28:], uint64(h.fileBytes))
	be.PutUint64(block[36:], uint64(h.minSequence))
	be.PutUint64(block[44:], uint64(h.released))
	be.PutUint32(block[52:], crc32.Checksum(block[:52], castagnoli))
}

// errHeader means that a header has a valid checksum but invalid fields. A crash cannot cause this.
var errHeader = errors.New("malformed header")

// decodeHeader returns the header in block, if it is intact. A newer version is an error, because
// the file may hold acknowledged data.
func decodeHeader(block []byte) (h header, ok bool, err error) {
	be := binary.BigEndian
	if len(block) < headerBytes || be.Uint32(block) != headerMagic ||
		be.Uint32(block[52:]) != crc32.Checksum(block[:52], castagnoli) {
		return header{}, false, nil
	}
	if v := be.Uint32(block[4:]); v == 0 || v > headerVersion {
		return header{}, false, fmt.Errorf("format version %d, this server knows %d; start the newer"+
			" server", v, headerVersion)
	}
	h = header{
		slot:        be.Uint32(block[8:]),
		generation:  be.Uint64(block[12:]),
		salt:        be.Uint64(block[20:]),
		fileBytes:   int64(be.Uint64(block[28:])),
		minSequence: Sequence(be.Uint64(block[36:])),
		released:    Sequence(be.Uint64(block[44:])),
	}
	if h.generation == 0 || !validFileBytes(h.fileBytes) || h.released >= h.minSequence {
		return header{}, false, fmt.Errorf("%w: generation %d, %d bytes, released up to %d of %d",
			errHeader, h.generation, h.fileBytes, h.released, h.minSequence)
	}
	return h, true, nil
}

// randomSalt returns a cryptographically random number.
func randomSalt() uint64 {
	var p [8]byte
	_, _ = rand.Read(p[:]) // Read crashes the process instead of returning an error.
	return binary.BigEndian.Uint64(p[:])
}
