package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// ref locates an entry from a previous run.
type ref struct {
	file   *file
	record uint32 // position of the record, in blocks
	entry  uint32 // position of the entry in the body
}

// scan holds the state for reading and verifying all files after an unclean shutdown.
type scan struct {
	files []*file // files with a valid header, oldest generation first
	next  Sequence
	buf   []byte
	visit func(f *file, h recordHeader, body []byte) error

	newest     recordHeader // header of the newest intact record
	newestFile *file        // the file with that record, or nil

	clean bool // a valid clean-shutdown file makes all records obsolete
	// released is the highest released sequence in any header or record. Records up to it may be
	// missing.
	released Sequence
	// minSequence is the highest header.minSequence. All records below it were once durable.
	minSequence Sequence
	end         location // the end of the newest record
	empty       *file    // the first later file without records
	gaps        []gap    // at most one per intact record
	// torn is the location of a partial record after the newest intact one, if any.
	torn location
}

// location is a byte position in a file.
type location struct {
	file *file
	pos  int64
}

// gap describes missing records before an intact record. err applies unless they were released.
type gap struct {
	upTo Sequence
	err  error
}

// run reads every record, oldest first, and verifies that no required record is missing.
func (s *scan) run() error {
	sortByGeneration(s.files)
	for _, f := range s.files {
		s.released = max(s.released, f.header.released)
		s.minSequence = max(s.minSequence, f.header.minSequence)
	}
	for _, f := range s.files {
		if err := s.scanFile(f); err != nil {
			return err
		}
	}
	return s.verify()
}

// scanFile reads the records of one file. After an invalid record it continues at the next intact
// one.
func (s *scan) scanFile(f *file) error {
	if s.end.file == nil {
		s.end = location{f, firstRecord}
	}
	pos := int64(firstRecord)
	for pos+recordHeaderBytes <= f.header.fileBytes {
		h, body, ok, err := s.read(f, pos)
		if err != nil {
			return err
		}
		if !ok {
			if s.torn.file == nil &&
				resemblesRecord(s.buf, f.header, max(s.next, f.header.minSequence), pos) {
				s.torn = location{f, pos}
			}
			pos += blockBytes
			continue
		}
		if h.sequence < s.next {
			return f.corrupt(pos, "commit record %d follows record %d", h.sequence, s.next-1)
		}
		s.trackGap(f, h)
		if err := s.visit(f, h, body); err != nil {
			return err
		}
		s.released = max(s.released, h.sequence-1-Sequence(h.unreleased))
		f.last, s.next = h.sequence, h.sequence+1
		s.newest, s.newestFile = h, f
		pos += recordBytes(h.bodyBytes)
		s.end, s.empty, s.torn = location{f, pos}, nil, location{}
	}
	if s.end.file != f && s.empty == nil {
		s.empty = f
	}
	return nil
}

// trackGap records a gap if records are missing before h, with their most likely location.
func (s *scan) trackGap(f *file, h recordHeader) {
	if h.sequence == max(s.next, 1) {
		return
	}
	at := s.end
	switch {
	case s.empty != nil:
		at = location{s.empty, firstRecord} // The missing record was alone in its file.
	case at.file != f && h.position > firstRecord:
		at = location{f, firstRecord} // The missing record was the first in this file.
	}
	s.gaps = append(s.gaps, gap{h.sequence - 1, at.file.corrupt(at.pos, "a commit record before %d "+
		"is missing or corrupt; record %d is intact at byte %d of %s", h.sequence, h.sequence,
		h.position, f.path)})
}

// verify returns a *CorruptError if a required record is missing. Only released records, and a last
// record whose commit was in progress, may be missing.
func (s *scan) verify() error {
	for _, g := range s.gaps {
		if g.upTo > s.released {
			return g.err
		}
	}
	if durable := s.minSequence; durable > max(s.next, s.released+1) {
		return s.end.file.corrupt(s.end.pos, "commit record %d is missing or corrupt; a later file's "+
			"header shows that it was durable", durable-1)
	}
	// A truncated file may have lost the last records, which would leave no gap to detect.
	for _, f := range s.files {
		if f.size < f.header.fileBytes && !s.clean {
			return f.corrupt(f.size, "the file is truncated; expected %d bytes", f.header.fileBytes)
		}
	}
	return nil
}

// rewriteNewest rewrites and syncs the newest record. If the previous run died before or during its
// fdatasync, the record is readable but not durable, and a power failure could lose it after later
// records are written. All older records were durable before it was written.
func (s *scan) rewriteNewest() error {
	if s.newestFile == nil {
		return nil
	}
	p := vfs.AlignedBuffer(int(recordBytes(s.newest.bodyBytes)))
	if err := readExisting(s.newestFile, p, s.newest.position); err != nil {
		return err
	}
	intact := p[:recordHeaderBytes+s.newest.bodyBytes]
	if recordCRC(intact, s.newestFile.header.salt) != s.newest.crc {
		return s.newestFile.corrupt(s.newest.position, "the record has changed since it was read")
	}
	if err := s.newestFile.log.WriteDirect(p, s.newest.position); err != nil {
		return fmt.Errorf("write %s again: %w", s.newestFile.path, err)
	}
	if err := s.newestFile.log.SyncData(); err != nil {
		return fmt.Errorf("fdatasync %s: %w", s.newestFile.path, err)
	}
	return nil
}

// sortByGeneration sorts files oldest first. Files are recycled in this order, so that the
// remaining records have consecutive sequences.
func sortByGeneration(files []*file) {
	slices.SortFunc(files, func(a, b *file) int {
		return cmp.Compare(a.header.generation, b.header.generation)
	})
}

// read reads the record at pos. ok is false if no intact record of the file's generation starts
// there. body is valid until the next call.
func (s *scan) read(f *file, pos int64) (h recordHeader, body []byte, ok bool, err error) {
	if cap(s.buf) < recordHeaderBytes {
		s.buf = make([]byte, blockBytes)
	}
	head := s.buf[:recordHeaderBytes]
	if intact, err := readFull(f, head, pos); !intact {
		return h, nil, false, err
	}
	h, ok = decodeRecordHeader(head, f.header, pos)
	if !ok {
		return h, nil, false, nil
	}
	n := recordHeaderBytes + h.bodyBytes
	if cap(s.buf) < n {
		s.buf = make([]byte, n)
	}
	p := s.buf[:n]
	if intact, err := readFull(f, p, pos); !intact {
		return h, nil, false, err
	}
	return h, p[recordHeaderBytes:], recordCRC(p, f.header.salt) == h.crc, nil
}

// readFull fills p, or returns false if the file ends first.
func readFull(f *file, p []byte, pos int64) (bool, error) {
	n, err := f.log.ReadAt(p, pos)
	if n == len(p) {
		return true, nil
	}
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return false, fmt.Errorf("read %s at byte %d: %w", f.path, pos, err)
}

// readExisting fills p with bytes that are known to exist, so a short read means corruption.
func readExisting(f *file, p []byte, pos int64) error {
	intact, err := readFull(f, p, pos)
	if err == nil && !intact {
		err = f.corrupt(pos, "the file ends inside the record")
	}
	return err
}

// hasRecords searches a file without a valid header for a block that looks like a record. An unused
// file has only zeros after its header.
func hasRecords(f *file) (pos int64, found bool, err error) {
	size, err := f.log.Size()
	if err != nil {
		return 0, false, err
	}
	head := make([]byte, recordHeaderBytes)
	for pos = firstRecord; pos+recordHeaderBytes <= size; pos += blockBytes {
		if intact, err := readFull(f, head, pos); !intact {
			return 0, false, err
		}
		be := binary.BigEndian
		if be.Uint32(head) == recordMagic && int64(be.Uint32(head[24:]))*blockBytes == pos {
			return pos, true, nil
		}
	}
	return 0, false, nil
}

// eachEntry calls fn with each entry of a record and the entry's position in body.
func eachEntry(f *file, h recordHeader, body []byte, fn func(at int, e Entry) error) error {
	rest := body
	for range h.entries {
		e, after, err := decodeEntry(rest)
		if err != nil {
			return f.corrupt(h.position, "commit record %d: %w", h.sequence, err)
		}
		if err := fn(len(body)-len(rest), e); err != nil {
			return err
		}
		rest = after
	}
	if len(rest) > 0 {
		return f.corrupt(h.position, "commit record %d has %d bytes too many", h.sequence, len(rest))
	}
	return nil
}
