package txnindex

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Name is the name of the index file in the directory of a partition log.
const Name = "txnindex"

// ErrCorrupt means that the file is missing, incomplete or corrupt. Rebuild repairs it.
var ErrCorrupt = errors.New("transaction index is corrupt")

// Index is the transaction index of one log. Add, Collect and the accessors are safe for concurrent
// use. The owner must serialize Save, Trim and Rebuild.
type Index struct {
	fs   vfs.FS
	path string

	end      atomic.Int64 // see End; stored under mu
	removals atomic.Int64 // see Removals; stored under mu

	mu struct { // held during a rename, and never during a read, a write or a sync
		lockorder.Mutex[lockorder.Files]
		saved    int64        // entries in the file
		savedEnd batch.Offset // one past the marker offset of the last entry in the file
		tail     []Txn        // unsaved entries; existing elements are never modified
		corrupt  bool
	}
}

// Open opens the index of the log in dir. end is the value of End in the owner's last snapshot.
// Later entries are truncated, because the owner adds them again from the log. With ErrCorrupt,
// Open also returns an Index, which needs a Rebuild before use.
func Open(fsys vfs.FS, dir string, end batch.Offset) (*Index, error) {
	x := &Index{fs: fsys, path: fsys.PathJoin(dir, Name)}
	x.end.Store(int64(end))
	x.mu.savedEnd = end
	if end == 0 {
		if err := fsys.Remove(x.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("remove old transaction index: %w", err)
		}
		return x, nil
	}
	saved, err := x.truncate(end)
	x.mu.saved, x.mu.corrupt = saved, errors.Is(err, ErrCorrupt)
	if err != nil && !x.mu.corrupt {
		return nil, err
	}
	return x, err
}

// truncate removes the entries after the one with marker offset end-1, and returns the number that
// remain.
func (x *Index) truncate(end batch.Offset) (saved int64, err error) {
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return 0, err
	}
	at, err := f.search(f.entries, end-1)
	if err == nil && at == f.entries {
		err = fmt.Errorf("%w: %s ends before offset %d", ErrCorrupt, x.path, end-1)
	}
	var last Txn
	if err == nil {
		last, err = f.entry(at)
	}
	if err == nil && last.Marker != end-1 {
		err = fmt.Errorf("%w: %s has no marker at offset %d", ErrCorrupt, x.path, end-1)
	}
	more := f.entries > at+1
	if err := errors.Join(err, f.Close()); err != nil || !more {
		return at + 1, err
	}
	return at + 1, x.write(at+1, nil)
}

// End returns one past the marker of the last transaction that was aborted, 0 if none was.
func (x *Index) End() batch.Offset { return batch.Offset(x.end.Load()) }

// Removals counts how often entries were removed.
func (x *Index) Removals() int64 { return x.removals.Load() }

// IsCorrupt reports whether a read has found corruption. Until Rebuild, Collect fails if it needs
// the file.
func (x *Index) IsCorrupt() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.mu.corrupt
}

// Add appends the next aborted transaction, and returns the number of unsaved entries.
func (x *Index) Add(t Txn) (unsaved int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	invariant.Check(t.Marker >= x.End(), "the marker at offset %d comes after one at %d", t.Marker,
		x.End()-1)
	x.mu.tail = append(x.mu.tail, t)
	x.end.Store(int64(t.Marker) + 1)
	return len(x.mu.tail)
}

// Collect appends to dst the aborted transactions that overlap the offsets [from, to), in marker
// order. Errors other than ErrCorrupt are transient.
func (x *Index) Collect(dst []Txn, from, to batch.Offset) ([]Txn, error) {
	if from >= x.End() {
		return dst, nil
	}
	for {
		x.mu.Lock()
		saved, savedEnd, tail, corrupt := x.mu.saved, x.mu.savedEnd, x.mu.tail, x.mu.corrupt
		removals := x.Removals()
		x.mu.Unlock()
		out, complete := dst, false
		var err error
		if from < savedEnd {
			if corrupt {
				return dst, fmt.Errorf("%w: %s", ErrCorrupt, x.path)
			}
			out, complete, err = x.collectSaved(dst, saved, from, to)
		}
		if x.Removals() != removals {
			continue // The file was replaced; removals are rare.
		}
		if err != nil {
			return dst, x.handleReadError(err)
		}
		if !complete {
			out, _ = collect(out, tail[searchTxns(tail, from):], to)
		}
		return out, nil
	}
}

// handleReadError marks the index as corrupt, unless err is a shortage, such as of file
// descriptors.
func (x *Index) handleReadError(err error) error {
	if vfs.IsShortage(err) {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.corrupt = true
	if errors.Is(err, ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// searchTxns returns the index of the first transaction whose marker is at or after from.
func searchTxns(txns []Txn, from batch.Offset) int {
	i, _ := slices.BinarySearchFunc(txns, from, func(t Txn, o batch.Offset) int {
		return cmp.Compare(t.Marker, o)
	})
	return i
}

// collect appends the transactions in txns that begin below to. complete reports that no later
// transaction can begin below to.
func collect(dst, txns []Txn, to batch.Offset) (out []Txn, complete bool) {
	for _, t := range txns {
		if t.First < to && t.Producer != batch.NoProducerID {
			dst = append(dst, t)
		}
		if t.LastStable >= to {
			return dst, true
		}
	}
	return dst, false
}

// collectSaved is the part of Collect that searches the first saved entries of the file.
func (x *Index) collectSaved(
	dst []Txn, saved int64, from, to batch.Offset,
) (out []Txn, complete bool, err error) {
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return dst, false, err
	}
	defer f.Close()
	at, err := f.search(min(saved, f.entries), from)
	if err != nil {
		return dst, false, err
	}
	err = f.each(at, saved, func(txns []Txn) bool {
		dst, complete = collect(dst, txns, to)
		return !complete
	})
	return dst, complete, err
}

// Save appends the unsaved entries to the file and syncs it.
func (x *Index) Save() error {
	x.mu.Lock()
	saved, tail := x.mu.saved, x.mu.tail
	x.mu.Unlock()
	if len(tail) == 0 {
		return nil
	}
	if err := x.write(saved, tail); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.saved += int64(len(tail))
	x.mu.savedEnd = tail[len(tail)-1].Marker + 1
	x.mu.tail = slices.Clone(x.mu.tail[len(tail):]) // Release the saved entries' memory.
	return nil
}

// Trim removes the entries whose marker offset is less than below, once they make up half of the
// file. Their records must have left the log. The last entry is kept, because it shows how far the
// file is complete.
func (x *Index) Trim(below batch.Offset) error {
	x.mu.Lock()
	saved, corrupt := x.mu.saved, x.mu.corrupt
	x.mu.Unlock()
	if saved < trimMin || corrupt {
		return nil
	}
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return x.handleReadError(err)
	}
	defer f.Close()
	first, err := f.search(saved, below)
	if err != nil {
		return x.handleReadError(err)
	}
	if first = min(first, saved-1); 2*first < saved {
		return nil
	}
	return x.replace(func(add func(Txn) error) (err error) {
		readErr := f.each(first, saved, func(txns []Txn) bool {
			for _, t := range txns {
				if err = add(t); err != nil {
					return false
				}
			}
			return true
		})
		if readErr != nil {
			return x.handleReadError(readErr)
		}
		return err
	})
}

// trimMin is the number of entries (36 KiB) below which a file is not worth trimming.
const trimMin = 1 << 10

// Rebuild rewrites the file. scan must call add, in marker order, for each aborted transaction of
// the log whose marker offset is less than below.
func (x *Index) Rebuild(scan func(below batch.Offset, add func(Txn) error) error) error {
	x.mu.Lock()
	below := x.mu.savedEnd
	x.mu.Unlock()
	return x.replace(func(add func(Txn) error) error {
		last := batch.NoOffset
		err := scan(below, func(t Txn) error {
			last = t.Marker
			return add(t)
		})
		if err != nil || last == below-1 {
			return err
		}
		// The last marker, or all records of its transaction, have left the log. Add a placeholder
		// without a producer to show how far the file is complete. Its LastStable is 0, because later
		// transactions may have begun at any offset.
		return add(Txn{Producer: batch.NoProducerID, First: below - 1, Marker: below - 1})
	})
}
