package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Sequence is the number of a commit record, starting at 1.
type Sequence uint64

const (
	recordMagic uint32 = 0x434a5231 // "CJR1"
	// recordHeaderBytes is the size of the header before a record's entries.
	recordHeaderBytes = 40
	// entryHeaderBytes is the size of the header before an entry's log name and payload.
	entryHeaderBytes = 1 + 2 + 4*8 + 4 + 4
	// PlaceBytes is the size of the place that a Shared entry has instead of a payload.
	PlaceBytes = 8 + 4 + 4
)

// recordHeader is the header of a commit record.
type recordHeader struct {
	generation uint64
	sequence   Sequence
	position   int64 // byte position in the file
	bodyBytes  int   // total size of the entries
	entries    int
	// unreleased is the number of preceding records that were unreleased when this record was written.
	// Recovery requires those records, and tolerates the loss of earlier ones.
	unreleased uint32
	crc        uint32
}

// putRecordHeader writes the header of a record that is otherwise complete in p, and the checksum
// over all of it.
func putRecordHeader(p []byte, h recordHeader, salt uint64) {
	be := binary.BigEndian
	be.PutUint32(p[0:], recordMagic)
	be.PutUint64(p[8:], h.generation)
	be.PutUint64(p[16:], uint64(h.sequence))
	be.PutUint32(p[24:], uint32(h.position/blockBytes))
	be.PutUint32(p[28:], uint32(h.bodyBytes))
	be.PutUint32(p[32:], uint32(h.entries))
	be.PutUint32(p[36:], h.unreleased)
	be.PutUint32(p[4:], recordCRC(p[:recordHeaderBytes+h.bodyBytes], salt))
}

// recordCRC covers the salt and everything of a record but its checksum.
func recordCRC(p []byte, salt uint64) uint32 {
	var s [8]byte
	binary.BigEndian.PutUint64(s[:], salt)
	crc := crc32.Update(0, castagnoli, s[:])
	crc = crc32.Update(crc, castagnoli, p[:4])
	return crc32.Update(crc, castagnoli, p[8:])
}

// decodeRecordHeader decodes p, and reports whether it is a plausible record header for this
// generation and position. The caller must still verify the checksum.
func decodeRecordHeader(p []byte, f header, position int64) (recordHeader, bool) {
	be := binary.BigEndian
	if be.Uint32(p) != recordMagic {
		return recordHeader{}, false
	}
	h := recordHeader{
		crc:        be.Uint32(p[4:]),
		generation: be.Uint64(p[8:]),
		sequence:   Sequence(be.Uint64(p[16:])),
		position:   int64(be.Uint32(p[24:])) * blockBytes,
		bodyBytes:  int(be.Uint32(p[28:])),
		entries:    int(be.Uint32(p[32:])),
		unreleased: be.Uint32(p[36:]),
	}
	fits := h.bodyBytes <= RecordBytesMax && position+recordBytes(h.bodyBytes) <= f.fileBytes
	validSequence := h.sequence > 0 && uint64(h.unreleased) < uint64(h.sequence)
	return h, h.generation == f.generation && h.position == position && validSequence && fits &&
		(h.entries > 0 || h.bodyBytes == 0) && h.entries <= h.bodyBytes/entryHeaderBytes
}

// recordBytes returns the size of a record on disk, padded to whole blocks.
func recordBytes(bodyBytes int) int64 {
	return (int64(recordHeaderBytes+bodyBytes) + blockBytes - 1) &^ (blockBytes - 1)
}

// Kind says where the bytes of an entry are.
type Kind uint8

const (
	// Inline entries hold the bytes.
	Inline Kind = iota + 1
	// Ref entries refer to bytes that were written directly to the segment, in parallel with the
	// record.
	Ref
	// Shared entries refer to bytes in a shared file, which are durable before the record is.
	Shared
)

// Place is where the bytes of a Shared entry are. Package log/shared defines the fields.
type Place struct {
	File        uint64
	At, Padding uint32
}

// Entry is the part of a commit that belongs to one segment of one log.
type Entry struct {
	Kind Kind
	// Log is the log's directory, relative to the data directory, in at most LogNameBytesMax bytes.
	Log string
	// Segment is the base offset of the segment.
	Segment int64
	// Position is the byte position of the data in the segment.
	Position int64
	// First and End are the offset range [First, End) of the data.
	First, End int64
	// Length is the size of the data. For an inline entry, Commit computes it from Payload.
	Length uint32
	// Digest identifies the batches of a Ref entry. Package log computes it.
	Digest uint32
	// Place locates the data of a Shared entry.
	Place Place
	// Payload holds the data of an inline entry as consecutive chunks.
	Payload [][]byte
}

// encodedBytes returns the size of the entry in a record.
func (e *Entry) encodedBytes() int {
	n := entryHeaderBytes + len(e.Log)
	if e.Kind == Shared {
		n += PlaceBytes
	}
	for _, chunk := range e.Payload {
		n += len(chunk)
	}
	return n
}

// check rejects an entry that could not be decoded again.
func (e *Entry) check() error {
	switch {
	case e.Kind < Inline || e.Kind > Shared:
		return fmt.Errorf("entry of log %q has kind %d", e.Log, e.Kind)
	case e.Log == "" || len(e.Log) > LogNameBytesMax:
		return fmt.Errorf("entry has a log name of %d bytes, 1 to %d are allowed", len(e.Log),
			LogNameBytesMax)
	case e.Kind != Inline && len(e.Payload) > 0:
		return fmt.Errorf("entry of log %q is by reference and has a payload", e.Log)
	}
	return nil
}

// appendTo appends the entry's bytes.
func (e *Entry) appendTo(p []byte) []byte {
	be := binary.BigEndian
	length := e.Length
	if e.Kind == Inline {
		length = 0
		for _, chunk := range e.Payload {
			length += uint32(len(chunk))
		}
	}
	p = append(p, byte(e.Kind))
	p = be.AppendUint16(p, uint16(len(e.Log)))
	p = be.AppendUint64(p, uint64(e.Segment))
	p = be.AppendUint64(p, uint64(e.Position))
	p = be.AppendUint64(p, uint64(e.First))
	p = be.AppendUint64(p, uint64(e.End))
	p = be.AppendUint32(p, length)
	p = be.AppendUint32(p, e.Digest)
	p = append(p, e.Log...)
	if e.Kind == Shared {
		p = be.AppendUint64(p, e.Place.File)
		p = be.AppendUint32(be.AppendUint32(p, e.Place.At), e.Place.Padding)
	}
	for _, chunk := range e.Payload {
		p = append(p, chunk...)
	}
	return p
}

// errEntry means that a record has a valid checksum but an invalid entry. A crash cannot cause
// this.
var errEntry = errors.New("malformed entry")

// decodeEntry returns the first entry in p and the remaining bytes. The payload aliases p.
func decodeEntry(p []byte) (Entry, []byte, error) {
	if len(p) < entryHeaderBytes {
		return Entry{}, nil, fmt.Errorf("%w: %d bytes are left", errEntry, len(p))
	}
	be := binary.BigEndian
	e := Entry{
		Kind:    Kind(p[0]),
		Segment: int64(be.Uint64(p[3:])), Position: int64(be.Uint64(p[11:])),
		First: int64(be.Uint64(p[19:])), End: int64(be.Uint64(p[27:])),
		Length: be.Uint32(p[35:]), Digest: be.Uint32(p[39:]),
	}
	name := int(be.Uint16(p[1:]))
	rest := p[entryHeaderBytes:]
	payload := entrySpan(p) - entryHeaderBytes - name
	if name+payload > len(rest) {
		return Entry{}, nil, fmt.Errorf("%w: its length is %d bytes, %d are left", errEntry, name+payload,
			len(rest))
	}
	e.Log = string(rest[:name])
	if e.Kind == Inline {
		e.Payload = [][]byte{rest[name : name+payload]}
	} else if q := rest[name:]; e.Kind == Shared {
		e.Place = Place{File: be.Uint64(q), At: be.Uint32(q[8:]), Padding: be.Uint32(q[12:])}
	}
	if err := e.check(); err != nil {
		return Entry{}, nil, fmt.Errorf("%w: %w", errEntry, err)
	}
	return e, rest[name+payload:], nil
}

// entrySpan returns the total entry size that the header in p declares, or 0 if p is too short.
func entrySpan(p []byte) int {
	if len(p) < entryHeaderBytes {
		return 0
	}
	be := binary.BigEndian
	n := entryHeaderBytes + int(be.Uint16(p[1:]))
	if Kind(p[0]) == Inline {
		n += int(be.Uint32(p[35:]))
	} else if Kind(p[0]) == Shared {
		n += PlaceBytes
	}
	return n
}
