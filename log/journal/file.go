package journal

import (
	"errors"
	"fmt"
	"io"

	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// file is one file of the journal. Journal.mu guards its mutable fields, except those that only
// Commit uses while the file is current.
type file struct {
	path string
	slot uint32
	log  vfs.LogFile
	size int64 // size when opened or last filled

	header     header
	mismatched bool     // the header copies differ, as after an interrupted writeHeader
	torn       int64    // the header copy that a full disk may have torn, otherwise 0
	pos        int64    // where the next record goes; current file only, owned by Commit
	last       Sequence // sequence of the newest record, or 0

	isBlank   bool // no record has been written since the file was created or erased
	mustErase bool // see Journal.Erase
}

// suffix ends the name of every file of a journal.
const suffix = ".journal"

// fileName returns the name of a file.
func fileName(slot uint32) string { return fmt.Sprintf("%04d%s", slot, suffix) }

// parseFileName is the inverse of fileName.
func parseFileName(name string) (slot uint32, ok bool) {
	var n uint32
	if _, err := fmt.Sscanf(name, "%04d"+suffix, &n); err != nil || fileName(n) != name {
		return 0, false
	}
	return n, true
}

// zeros is the buffer with which new files are filled.
var zeros = vfs.AlignedBuffer(1 << 20)

// fill extends the file to size with zeros and syncs it, which also detects a full disk early. It
// stops at a smaller size that isEnough accepts.
func (f *file) fill(size int64, limiter *background.Limiter, isEnough func(size int64) bool) error {
	for pos := f.size; pos < size; pos += int64(len(zeros)) {
		if isEnough(pos) {
			size = pos
			break
		}
		if err := f.writeZeros(pos, size, limiter); err != nil {
			return err
		}
	}
	if err := f.log.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", f.path, err)
	}
	f.size = size
	return nil
}

// writeZeros writes one buffer of zeros at pos, but not beyond end.
func (f *file) writeZeros(pos, end int64, limiter *background.Limiter) error {
	err := limiter.Do(int(min(end-pos, int64(len(zeros)))), func(from, to int) error {
		return f.log.WriteDirect(zeros[from:to], pos+int64(from))
	})
	if err != nil {
		return fmt.Errorf("fill %s: %w", f.path, err)
	}
	return nil
}

// erase overwrites the records of earlier generations. A shortage is no error, because recycling a
// file must not depend on free space.
func (f *file) erase(limiter *background.Limiter) (isErased bool, err error) {
	for pos := int64(firstRecord); pos < f.size && err == nil; pos += int64(len(zeros)) {
		err = f.writeZeros(pos, f.size, limiter)
	}
	if err == nil {
		err = f.log.SyncData()
	}
	if vfs.IsShortage(err) {
		return false, nil
	}
	return err == nil, err
}

// writeHeader durably starts generation h of the file, which invalidates the records of earlier
// generations.
//
// It syncs one copy of the header before it writes the other, so a crash leaves at least one
// intact. For the same reason, a retry after a full disk starts with the copy that may be torn.
// Once both copies are durable, no crash can restore the old generation.
func (f *file) writeHeader(h header) error {
	block := vfs.AlignedBuffer(blockBytes)
	h.encode(block)
	first := f.torn
	for k := range int64(headerCopies) {
		f.torn = (first + k) % headerCopies
		if err := f.log.WriteDirect(block, f.torn*blockBytes); err != nil {
			return fmt.Errorf("write the header of %s: %w", f.path, err)
		}
		if err := f.log.SyncData(); err != nil {
			err = fmt.Errorf("sync the header of %s: %w", f.path, err)
			if vfs.IsOutOfFDs(err) {
				return err
			}
			return fmt.Errorf("%w: %w", errSyncFailed, err)
		}
	}
	f.torn = 0
	return nil
}

// reset updates the in-memory state after writeHeader.
func (f *file) reset(h header) {
	f.header, f.pos, f.last = h, firstRecord, 0
}

// usable reports whether the file has a size that the options allow, and so can be recycled. A file
// that is longer than its header says was being extended, and may have holes.
func (f *file) usable(o *Options) bool {
	return f.size == f.header.fileBytes && f.size >= o.FileBytesMin && f.size <= o.FileBytes
}

// loadHeader reads the newest intact copy of the header. ok is false if there is none.
func (f *file) loadHeader() (ok bool, err error) {
	f.size, err = f.log.Size()
	if err != nil {
		return false, fmt.Errorf("size of %s: %w", f.path, err)
	}
	block := make([]byte, headerBytes)
	f.mismatched = false
	for i := range int64(headerCopies) {
		n, err := f.log.ReadAt(block, i*blockBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return false, fmt.Errorf("read %s: %w", f.path, err)
		}
		h, intact, err := decodeHeader(block[:n])
		if errors.Is(err, errHeader) {
			return false, f.corrupt(i*blockBytes, "%w", err)
		}
		if err != nil {
			return false, fmt.Errorf("%s: %w", f.path, err)
		}
		intact = intact && h.slot == f.slot
		f.mismatched = f.mismatched || !intact || (ok && h != f.header)
		if intact && (!ok || h.generation > f.header.generation) {
			f.header, ok = h, true
		}
	}
	return ok, nil
}

// corrupt returns a *CorruptError for position pos of the file.
func (f *file) corrupt(pos int64, format string, args ...any) error {
	return &CorruptError{File: f.path, Position: pos, Err: fmt.Errorf(format, args...)}
}
