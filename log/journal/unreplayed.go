package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	savedMagic   uint32 = 0x434a4b31 // "CJK1"
	savedVersion uint32 = 1
	// savedHeaderBytes is the size of the file header, including a trailing 4-byte checksum.
	savedHeaderBytes = 32
	// savedFrameBytes is the size of the prefix of each entry: checksum, length and sequence.
	savedFrameBytes = 16
	// savedTmpSuffix marks a file that is still being written. Log recovery removes such files.
	savedTmpSuffix = ".tmp"
)

// SaveUnreplayed durably copies all entries of a log to path, so that the journal's files can be
// recycled although the log could not be replayed. ReplaySaved reads the copy. An existing file is
// replaced atomically. If the log has no entries, no file is created or changed. SaveUnreplayed
// must be called before Recovered.
func (j *Journal) SaveUnreplayed(log, path string) error {
	if !j.hasEntries(log) {
		return nil
	}
	w := &savedWriter{fs: j.o.FS, path: path + savedTmpSuffix, pos: savedHeaderBytes}
	w.confirmed = j.Confirmed()
	err := w.open()
	if err == nil {
		err = j.Replay(log, 0, w.add)
	}
	if err = w.finish(err); err != nil {
		return fmt.Errorf("save the unreplayed journal entries of log %q: %w", log, err)
	}
	if err := j.o.FS.Rename(w.path, path); err != nil {
		return fmt.Errorf("save the unreplayed journal entries of log %q: %w", log, err)
	}
	return j.o.FS.SyncDir(j.o.FS.PathDir(path))
}

// hasEntries reports whether log has entries to replay.
func (j *Journal) hasEntries(log string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.mu.index[log]) > 0
}

// savedWriter writes the file for one call of SaveUnreplayed.
type savedWriter struct {
	fs      vfs.FS
	path    string
	file    vfs.LogFile
	pos     int64
	entries uint32
	frame   []byte

	confirmed Sequence
}

func (w *savedWriter) open() (err error) {
	w.file, err = w.fs.OpenLog(w.path)
	if err != nil {
		return err
	}
	return w.file.Truncate(0)
}

func (w *savedWriter) add(s Sequence, e Entry) error {
	be := binary.BigEndian
	p := append(w.frame[:0], make([]byte, savedFrameBytes)...)
	p = e.appendTo(p)
	w.frame = p
	be.PutUint32(p[4:], uint32(len(p)-savedFrameBytes))
	be.PutUint64(p[8:], uint64(s))
	be.PutUint32(p[0:], crc32.Checksum(p[4:], castagnoli))
	if _, err := w.file.WriteAt(p, w.pos); err != nil {
		return err
	}
	w.pos += int64(len(p))
	w.entries++
	return nil
}

// finish writes the header, syncs and closes the file. After any error it removes the file.
func (w *savedWriter) finish(err error) error {
	if w.file == nil {
		return err
	}
	if err == nil {
		_, err = w.file.WriteAt(savedHeader(w.pos, w.entries, w.confirmed), 0)
	}
	if err == nil {
		err = w.file.Sync()
	}
	if err = errors.Join(err, w.file.Close()); err != nil {
		err = errors.Join(err, w.fs.Remove(w.path))
	}
	return err
}

// savedHeader encodes the file size, the entry count and the journal's confirmed sequence.
func savedHeader(size int64, entries uint32, confirmed Sequence) []byte {
	be := binary.BigEndian
	p := make([]byte, savedHeaderBytes)
	be.PutUint32(p[0:], savedMagic)
	be.PutUint32(p[4:], savedVersion)
	be.PutUint64(p[8:], uint64(size))
	be.PutUint32(p[16:], entries)
	be.PutUint64(p[20:], uint64(confirmed))
	be.PutUint32(p[28:], crc32.Checksum(p[:28], castagnoli))
	return p
}

// Saved describes a file written by SaveUnreplayed.
type Saved struct {
	Found     bool     // Found reports whether the file exists.
	Entries   int      // Entries is the number of entries.
	Last      Sequence // Last is the sequence of the last entry.
	Confirmed Sequence // Confirmed is Journal.Confirmed at the time of saving.
}

// ReplaySaved calls fn, in order, for each entry in a file of SaveUnreplayed whose sequence is at
// least from. The payload is valid until fn returns. Corruption is reported as a *CorruptError.
func ReplaySaved(
	fsys vfs.FS, path string, from Sequence, fn func(s Sequence, e Entry) error,
) (k Saved, err error) {
	raw, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return k, err
	}
	f := &file{path: path, log: readOnly{raw}}
	defer func() { err = errors.Join(err, raw.Close()) }()
	if k, err = f.loadSaved(); err != nil {
		return k, err
	}
	pos, frame := int64(savedHeaderBytes), []byte(nil)
	for range k.Entries {
		if frame, err = f.readSaved(frame, pos); err != nil {
			return k, err
		}
		k.Last = Sequence(binary.BigEndian.Uint64(frame[8:]))
		e, rest, err := decodeEntry(frame[savedFrameBytes:])
		if err != nil || len(rest) > 0 {
			return k, f.corrupt(pos, "malformed entry, %d bytes too many: %w", len(rest), err)
		}
		pos += int64(len(frame))
		if k.Last < from {
			continue
		}
		if err := fn(k.Last, e); err != nil {
			return k, fmt.Errorf("replay saved entry of commit record %d: %w", k.Last, err)
		}
	}
	return k, nil
}

// loadSaved reads and verifies the header of a file written by SaveUnreplayed.
func (f *file) loadSaved() (k Saved, err error) {
	f.size, err = f.log.Size()
	if err != nil {
		return k, err
	}
	header := make([]byte, savedHeaderBytes)
	intact, err := readFull(f, header, 0)
	if err != nil {
		return k, err
	}
	be := binary.BigEndian
	if v := be.Uint32(header[4:]); intact && be.Uint32(header) == savedMagic && v > savedVersion {
		return k, fmt.Errorf("%s: format version %d, this server knows %d; start the newer server",
			f.path, v, savedVersion)
	}
	entries, confirmed := be.Uint32(header[16:]), Sequence(be.Uint64(header[20:]))
	if !intact || string(header) != string(savedHeader(f.size, entries, confirmed)) {
		return k, f.corrupt(0, "the header is corrupt, or the file is truncated")
	}
	return Saved{Found: true, Entries: int(entries), Confirmed: confirmed}, nil
}

// readSaved reads and verifies the entry at pos with its prefix, reusing buf if it fits.
func (f *file) readSaved(buf []byte, pos int64) ([]byte, error) {
	head := make([]byte, savedFrameBytes)
	if err := readExisting(f, head, pos); err != nil {
		return nil, err
	}
	be := binary.BigEndian
	n := int64(be.Uint32(head[4:]))
	if n > RecordBytesMax || pos+savedFrameBytes+n > f.size {
		return nil, f.corrupt(pos, "invalid entry length %d", n)
	}
	n += savedFrameBytes
	if int64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if err := readExisting(f, buf, pos); err != nil {
		return nil, err
	}
	if be.Uint32(buf) != crc32.Checksum(buf[4:], castagnoli) {
		return nil, f.corrupt(pos, "the checksum of an entry is wrong")
	}
	return buf, nil
}
