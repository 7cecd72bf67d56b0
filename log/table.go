package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"sort"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	entryBytes = 16
	// tableTailMax is how many entries are buffered before they are written to the file. They fill one
	// page.
	tableTailMax = 256
	// tableBlock is the number of remaining entries at which a binary search reads them all at once.
	tableBlock = 256
)

// The kinds of table. The kind is part of each entry's checksum.
const (
	offsetTable byte = 1 // key: base offset of a batch, value: its position
	timeTable   byte = 2 // key: greatest timestamp before a batch, value: its offset minus base
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errBadIndex means that an index is inconsistent with itself or with its segment, and must be
// rebuilt.
var errBadIndex = errors.New("index is corrupt")

// entry is one index entry. Keys and values never decrease from one entry to the next.
type entry struct {
	key   int64
	value uint32
}

// table is a segment's sparse offset index or time index. The newest entries are in memory and the
// others are in a file. The file is opened for each use, so that an idle log holds no file
// descriptor for it.
type table struct {
	fs   vfs.FS
	path string
	seed uint32 // CRC seed from kind and base; detects entries of another index

	removed  atomic.Bool // the segment is deleted; opening the file would recreate it
	replaced atomic.Bool // the segment was compacted; the path may belong to its replacement

	mu struct { // held during writes of the file, but not during searches or an fdatasync
		lockorder.Mutex[lockorder.Files]
		loaded        bool    // whether stored is known
		stored        int     // entries in the file
		tail          []entry // newer entries; replaced, never changed in place
		unsynced      bool    // whether anything changed since the last sync
		needsTruncate bool    // a truncation failed, so the file ends with stale entries
	}
}

func newTable(fs vfs.FS, path string, kind byte, base Offset) *table {
	var id [9]byte
	id[0] = kind
	binary.BigEndian.PutUint64(id[1:], uint64(base))
	return &table{fs: fs, path: path, seed: crc32.Checksum(id[:], castagnoli)}
}

// snapshot returns how many entries are in the file, and those in memory.
func (t *table) snapshot() (int, []entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.loadLocked(); err != nil {
		return 0, nil, err
	}
	return t.mu.stored, t.mu.tail, nil
}

// loadLocked initializes the entry count from the file's length.
func (t *table) loadLocked() error {
	if t.mu.loaded {
		return nil
	}
	info, err := t.fs.Stat(t.path)
	switch {
	case err == nil:
		t.mu.stored = int(info.Size() / entryBytes)
	case isNotExist(err):
		t.mu.stored = 0
	default:
		return fmt.Errorf("index %s: %w", t.path, err)
	}
	t.mu.loaded = true
	return nil
}

// reset truncates the index to the entry count stored in a recovery point. It returns false if the
// file has fewer entries, or if the last retained entry is corrupt or does not satisfy below.
func (t *table) reset(entries int, below func(e entry) bool) (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.loadLocked(); err != nil {
		return false, err
	}
	t.mu.tail = nil
	if t.mu.stored < entries {
		return false, nil
	}
	if entries > 0 {
		last := entry{}
		err := t.withFile(func(f vfs.LogFile) error {
			block, err := t.read(f, entries-1, 1)
			if err == nil {
				last = block[0]
			}
			return err
		})
		if errors.Is(err, errBadIndex) || (err == nil && !below(last)) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, t.truncateFileLocked(entries)
}

// truncateFileLocked shortens the file to the given number of entries.
func (t *table) truncateFileLocked(entries int) error {
	if t.mu.stored <= entries {
		return nil
	}
	err := t.withFile(func(f vfs.LogFile) error { return f.Truncate(int64(entries) * entryBytes) })
	if err != nil && !isRetryable(err) {
		return err
	}
	// After a shortage, the next sync truncates the file. Nothing relies on its length until then.
	t.mu.needsTruncate = err != nil
	t.mu.stored, t.mu.unsynced = entries, true
	return nil
}

// len returns the number of entries.
func (t *table) len() (int, error) {
	stored, tail, err := t.snapshot()
	return stored + len(tail), err
}

// add appends an entry. If disk space or file descriptors have run out, the entries stay in memory
// and add succeeds.
func (t *table) add(e entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.loadLocked(); err != nil {
		return err
	}
	t.mu.tail = append(t.mu.tail, e)
	t.mu.unsynced = true
	if len(t.mu.tail)%tableTailMax != 0 {
		return nil
	}
	if err := t.spillLocked(); err != nil && !vfs.IsShortage(err) {
		return err
	}
	return nil
}

// spillLocked moves the entries in memory to the file.
func (t *table) spillLocked() error {
	if len(t.mu.tail) == 0 {
		return nil
	}
	p := t.encode(t.mu.stored, t.mu.tail)
	err := t.withFile(func(f vfs.LogFile) error {
		_, err := f.WriteAt(p, int64(t.mu.stored)*entryBytes)
		return err
	})
	if err != nil {
		return err
	}
	t.mu.stored += len(t.mu.tail)
	t.mu.tail = nil // not reused: a search may still read it
	return nil
}

// sync makes the entries durable that were added before the call. It reports whether it did
// anything. Appends can add entries during the fdatasync. Calls must not overlap.
func (t *table) sync() (bool, error) {
	if changed, err := t.beginSync(); !changed || err != nil {
		return false, err
	}
	err := t.withFile(func(f vfs.LogFile) error { return wrapSyncError(f.SyncData()) })
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.mu.unsynced = true
	}
	return err == nil, err
}

// beginSync brings the file up to date, and reports whether it needs a sync.
func (t *table) beginSync() (bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.unsynced {
		return false, nil
	}
	err := t.spillLocked()
	if err == nil && t.mu.needsTruncate {
		size := int64(t.mu.stored) * entryBytes
		err = t.withFile(func(f vfs.LogFile) error { return f.Truncate(size) })
	}
	if err != nil {
		return false, err
	}
	t.mu.unsynced, t.mu.needsTruncate = false, false
	return true, nil
}

// truncate keeps the first n entries.
func (t *table) truncate(n int) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.loadLocked(); err != nil {
		return err
	}
	if n >= t.mu.stored {
		t.mu.tail = t.mu.tail[: n-t.mu.stored : n-t.mu.stored]
		t.mu.unsynced = true
		return nil
	}
	t.mu.tail = nil
	return t.truncateFileLocked(n)
}

// replace atomically replaces the whole index with entries.
func (t *table) replace(entries []entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkUsable(); err != nil {
		return err
	}
	if err := t.fs.WriteFileAtomic(t.path, t.encode(0, entries)); err != nil {
		return err
	}
	t.mu.loaded, t.mu.stored, t.mu.tail, t.mu.needsTruncate = true, len(entries), nil, false
	return nil
}

// search returns the index of the first entry that satisfies match, like sort.Search, and the entry
// before it. It holds no lock while it reads the file.
func (t *table) search(match func(e entry) bool) (i int, before entry, err error) {
	stored, tail, err := t.snapshot()
	if err != nil {
		return 0, entry{}, err
	}
	i = sort.Search(len(tail), func(i int) bool { return match(tail[i]) })
	if i > 0 {
		return stored + i, tail[i-1], nil
	}
	if stored == 0 {
		return 0, entry{}, nil
	}
	err = t.withFile(func(f vfs.LogFile) error {
		i, before, err = t.searchFile(f, stored, match)
		return err
	})
	return i, before, err
}

// searchFile does a binary search of the file's n entries, until the remaining range fits into one
// read.
func (t *table) searchFile(f vfs.LogFile, n int, match func(e entry) bool) (int, entry, error) {
	lo, hi := 0, n
	for hi-lo > tableBlock {
		mid := (lo + hi) / 2
		block, err := t.read(f, mid, 1)
		if err != nil {
			return 0, entry{}, err
		}
		if match(block[0]) {
			hi = mid
		} else {
			lo = mid // not mid+1: the block must include the entry before the result
		}
	}
	p, err := t.readBytes(f, lo, hi-lo)
	if err != nil {
		return 0, entry{}, err
	}
	// Verifying the whole block would cost more than reading it.
	var before entry // stays empty only when lo is 0
	k := sort.Search(hi-lo, func(k int) bool {
		e, bad := t.decode(p[k*entryBytes:], lo+k)
		if err = cmp.Or(err, bad); err != nil || match(e) {
			return true
		}
		before = e
		return false
	})
	if err != nil {
		return 0, entry{}, err
	}
	return lo + k, before, nil
}

// read returns n entries from the file, starting at entry first, and verifies their checksums.
func (t *table) read(f vfs.LogFile, first, n int) ([]entry, error) {
	p, err := t.readBytes(f, first, n)
	if err != nil {
		return nil, err
	}
	entries := make([]entry, n)
	for i := range entries {
		entries[i], err = t.decode(p[i*entryBytes:], first+i)
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}

func (t *table) readBytes(f vfs.LogFile, first, n int) ([]byte, error) {
	p := make([]byte, n*entryBytes)
	if k, err := f.ReadAt(p, int64(first)*entryBytes); k < len(p) {
		return nil, fmt.Errorf("%w: %s: read of entry %d: %w", errBadIndex, t.path, first, err)
	}
	return p, nil
}

// decode verifies and returns the entry at the start of p, which has the given number.
func (t *table) decode(p []byte, number int) (entry, error) {
	if binary.BigEndian.Uint32(p[12:]) != t.sum(number, p[:12]) {
		return entry{}, fmt.Errorf("%w: %s: entry %d fails its checksum", errBadIndex, t.path, number)
	}
	return entry{key: int64(binary.BigEndian.Uint64(p)), value: binary.BigEndian.Uint32(p[8:])}, nil
}

// encode returns the file bytes of entries, the first of which is number first.
func (t *table) encode(first int, entries []entry) []byte {
	p := make([]byte, len(entries)*entryBytes)
	for i, e := range entries {
		q := p[i*entryBytes : (i+1)*entryBytes]
		binary.BigEndian.PutUint64(q, uint64(e.key))
		binary.BigEndian.PutUint32(q[8:], e.value)
		binary.BigEndian.PutUint32(q[12:], t.sum(first+i, q[:12]))
	}
	return p
}

// sum returns an entry's checksum. It covers the index's identity and the entry's number as well as
// the content, so that a misplaced entry is detected.
func (t *table) sum(number int, content []byte) uint32 {
	var n [4]byte
	binary.BigEndian.PutUint32(n[:], uint32(number))
	return crc32.Update(crc32.Update(t.seed, castagnoli, n[:]), castagnoli, content)
}

// withFile opens the file for one use.
func (t *table) withFile(use func(f vfs.LogFile) error) error {
	if err := t.checkUsable(); err != nil {
		return err
	}
	f, err := t.fs.OpenLog(t.path)
	if err != nil {
		return fmt.Errorf("index %s: %w", t.path, err)
	}
	err = use(f)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if t.replaced.Load() {
		return errReplaced // the opened file may have been the new segment's index
	}
	if err != nil {
		return fmt.Errorf("index %s: %w", t.path, err)
	}
	return nil
}

// checkUsable returns an error if the index's segment has been replaced or deleted.
func (t *table) checkUsable() error {
	switch {
	case t.replaced.Load():
		return errReplaced
	case t.removed.Load():
		return errRemoved(t.path)
	}
	return nil
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
