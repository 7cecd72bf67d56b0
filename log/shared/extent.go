package shared

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"strconv"
	"strings"
)

const (
	// DirName is the directory of the shared files in a data directory.
	DirName = "shared"
	// MapSuffix ends the name of a map's file, which lies beside its segment.
	MapSuffix = ".extents"

	fileSuffix = ".shared"
	entryBytes = 32
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// FileID is the number of a shared file. It is positive, and is never reused.
type FileID uint64

// Name returns the file's name.
func (id FileID) Name() string { return fmt.Sprintf("%020d%s", uint64(id), fileSuffix) }

// ParseName is the inverse of FileID.Name.
func ParseName(name string) (FileID, bool) {
	n, err := strconv.ParseUint(strings.TrimSuffix(name, fileSuffix), 10, 64)
	return FileID(n), err == nil && n > 0 && FileID(n).Name() == name
}

// Span is the files from First to Last. The zero value is empty.
type Span struct{ First, Last FileID }

// allFiles is the span of a map that has not been read.
var allFiles = Span{1, math.MaxUint64}

// AllFiles returns the span that contains every file.
func AllFiles() Span { return allFiles }

// With returns the smallest span that contains both spans.
func (s Span) With(other Span) Span {
	switch {
	case s == Span{}:
		return other
	case other == Span{}:
		return s
	}
	return Span{min(s.First, other.First), max(s.Last, other.Last)}
}

func (s Span) has(id FileID) bool { return s.First <= id && id <= s.Last }

func (s Span) overlaps(other Span) bool {
	return s != Span{} && other != Span{} && s.First <= other.Last && other.First <= s.Last
}

// Extent says that whole batches of a segment are stored in a shared file.
type Extent struct {
	Pos, Length int64 // the range of the segment
	File        FileID
	At          int64 // the position in File
	// Padding is the number of zeros after the last extent of a write. With them, the extents of a
	// file add up to its size until one is dropped.
	Padding int64
}

// End returns the position in the segment after the extent.
func (e Extent) End() int64 { return e.Pos + e.Length }

// within returns the part of e in the range [from, to) of the segment. It is empty if its length is
// not positive.
func (e Extent) within(from, to int64) Extent {
	if to < e.End() {
		e.Length, e.Padding = to-e.Pos, 0
	}
	if skip := from - e.Pos; skip > 0 {
		e.Pos, e.At, e.Length = from, e.At+skip, e.Length-skip
	}
	return e
}

// encodeEntries returns the entries of a map's file.
func encodeEntries(extents []Extent, salt uint32) []byte {
	be, p := binary.BigEndian, make([]byte, 0, len(extents)*entryBytes)
	for _, e := range extents {
		p = be.AppendUint32(p, uint32(e.Pos))
		p = be.AppendUint32(p, uint32(e.Length))
		p = be.AppendUint64(p, uint64(e.File))
		p = be.AppendUint32(p, uint32(e.At))
		p = be.AppendUint32(p, uint32(e.Padding))
		p = be.AppendUint32(p, salt)
		p = be.AppendUint32(p, crc32.Checksum(p[len(p)-entryBytes+4:], castagnoli))
	}
	return p
}

// decodeEntry decodes the entry at the start of p. ok is false if it is corrupt.
func decodeEntry(p []byte) (e Extent, salt uint32, ok bool) {
	be := binary.BigEndian
	e = Extent{
		Pos: int64(be.Uint32(p)), Length: int64(be.Uint32(p[4:])), File: FileID(be.Uint64(p[8:])),
		At: int64(be.Uint32(p[16:])), Padding: int64(be.Uint32(p[20:])),
	}
	ok = e.Length > 0 && e.File > 0 && be.Uint32(p[28:]) == crc32.Checksum(p[:28], castagnoli)
	return e, be.Uint32(p[24:]), ok
}

// nextSalt returns the salt of a file that replaces one with the given salt. No two extents have
// the same place in a shared file, so the first extent distinguishes it from all other maps.
func nextSalt(previous uint32, first Extent) uint32 {
	return crc32.Checksum(encodeEntries([]Extent{first}, previous)[:entryBytes-4], castagnoli)
}
