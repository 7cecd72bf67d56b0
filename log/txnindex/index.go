package txnindex

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/invariant"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Name is the name of the file in the folder of a partition log.
const Name = "txnindex"

// ErrDamaged means that the file has not what it should have: Rebuild makes it anew.
var ErrDamaged = errors.New("transaction index is damaged")

// Index is the transaction index of one log. Add, Collect and the small questions may be asked from
// any goroutine; Save, Trim and Rebuild are their owner's, one at a time.
type Index struct {
	fs   vfs.FS
	path string

	end      atomic.Int64 // see End; stored under mu
	removals atomic.Int64 // see Removals; stored under mu

	mu struct { // held during a rename, and never during a read, a write or a sync
		lockorder.Mutex[lockorder.Files]
		filed    int64        // entries in the file
		filedEnd batch.Offset // one past the marker of the last one there
		tail     []Txn        // those that are not; what is in the slice is never changed
		damaged  bool
	}
}

// Open opens the index of the log in a folder. end is what End has said when the owner's last
// snapshot was made: what the file has beyond is cut off, as the owner reads it from the log again.
// With ErrDamaged there is an Index that needs a Rebuild before it is asked anything.
func Open(fsys vfs.FS, dir string, end batch.Offset) (*Index, error) {
	x := &Index{fs: fsys, path: fsys.PathJoin(dir, Name)}
	x.end.Store(int64(end))
	x.mu.filedEnd = end
	if end == 0 {
		if err := fsys.Remove(x.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("remove old transaction index: %w", err)
		}
		return x, nil
	}
	filed, err := x.cut(end)
	x.mu.filed, x.mu.damaged = filed, errors.Is(err, ErrDamaged)
	if err != nil && !x.mu.damaged {
		return nil, err
	}
	return x, err
}

// cut finds the entry whose marker lies just before end, removes those behind it, and returns how
// many are left.
func (x *Index) cut(end batch.Offset) (filed int64, err error) {
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return 0, err
	}
	at, err := f.search(f.entries, end-1)
	if err == nil && at == f.entries {
		err = fmt.Errorf("%w: %s ends before offset %d", ErrDamaged, x.path, end-1)
	}
	var last Txn
	if err == nil {
		last, err = f.entry(at)
	}
	if err == nil && last.Marker != end-1 {
		err = fmt.Errorf("%w: %s has no marker at offset %d", ErrDamaged, x.path, end-1)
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

// IsDamaged says that a look at the file has found damage: until a Rebuild, Collect fails.
func (x *Index) IsDamaged() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.mu.damaged
}

// Add takes the next transaction that was aborted, and returns how many are only in memory.
func (x *Index) Add(t Txn) (unsaved int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	invariant.Check(t.Marker >= x.End(), "the marker at offset %d comes after one at %d", t.Marker,
		x.End()-1)
	x.mu.tail = append(x.mu.tail, t)
	x.end.Store(int64(t.Marker) + 1)
	return len(x.mu.tail)
}

// Collect appends to dst the aborted transactions that have a record or their marker in [from, to),
// in the order of their markers. An error that is not ErrDamaged may pass.
func (x *Index) Collect(dst []Txn, from, to batch.Offset) ([]Txn, error) {
	if from >= x.End() {
		return dst, nil
	}
	for {
		x.mu.Lock()
		filed, filedEnd, tail, damaged := x.mu.filed, x.mu.filedEnd, x.mu.tail, x.mu.damaged
		removals := x.Removals()
		x.mu.Unlock()
		out, complete := dst, false
		var err error
		if from < filedEnd {
			if damaged {
				return dst, fmt.Errorf("%w: %s", ErrDamaged, x.path)
			}
			out, complete, err = x.collectFiled(dst, filed, from, to)
		}
		if x.Removals() != removals {
			continue // The file was replaced; removals are rare.
		}
		if err != nil {
			return dst, x.judge(err)
		}
		if !complete {
			out, _ = collect(out, tail[searchTxns(tail, from):], to)
		}
		return out, nil
	}
}

// judge notes damage. A want of file handles is none.
func (x *Index) judge(err error) error {
	if vfs.IsShortage(err) {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.damaged = true
	if errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// searchTxns returns the first transaction whose marker is not below an offset.
func searchTxns(txns []Txn, from batch.Offset) int {
	i, _ := slices.BinarySearchFunc(txns, from, func(t Txn, o batch.Offset) int {
		return cmp.Compare(t.Marker, o)
	})
	return i
}

// collect appends those of the transactions that begin below to. complete says that no later one
// does.
func collect(dst, txns []Txn, to batch.Offset) (out []Txn, complete bool) {
	for _, t := range txns {
		if t.First < to && t.Producer != batch.NoProducerID {
			dst = append(dst, t)
		}
		if t.Undecided >= to {
			return dst, true
		}
	}
	return dst, false
}

// collectFiled is Collect for the first entries of the file.
func (x *Index) collectFiled(
	dst []Txn, filed int64, from, to batch.Offset,
) (out []Txn, complete bool, err error) {
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return dst, false, err
	}
	defer f.Close()
	at, err := f.search(min(filed, f.entries), from)
	if err != nil {
		return dst, false, err
	}
	err = f.each(at, filed, func(txns []Txn) bool {
		dst, complete = collect(dst, txns, to)
		return !complete
	})
	return dst, complete, err
}

// Save makes durable what is only in memory.
func (x *Index) Save() error {
	x.mu.Lock()
	filed, tail := x.mu.filed, x.mu.tail
	x.mu.Unlock()
	if len(tail) == 0 {
		return nil
	}
	if err := x.write(filed, tail); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.filed += int64(len(tail))
	x.mu.filedEnd = tail[len(tail)-1].Marker + 1
	x.mu.tail = slices.Clone(x.mu.tail[len(tail):]) // so that the memory of the others goes
	return nil
}

// Trim removes the transactions whose marker lies below an offset, once they are half of the file.
// Nothing is left of their records. The last one stays: it says up to where the file is whole.
func (x *Index) Trim(below batch.Offset) error {
	x.mu.Lock()
	filed, damaged := x.mu.filed, x.mu.damaged
	x.mu.Unlock()
	if filed < trimMin || damaged {
		return nil
	}
	f, err := openFile(x.fs, x.path)
	if err != nil {
		return x.judge(err)
	}
	defer f.Close()
	first, err := f.search(filed, below)
	if err != nil {
		return x.judge(err)
	}
	if first = min(first, filed-1); 2*first < filed {
		return nil
	}
	return x.replace(func(add func(Txn) error) (err error) {
		readErr := f.each(first, filed, func(txns []Txn) bool {
			for _, t := range txns {
				if err = add(t); err != nil {
					return false
				}
			}
			return true
		})
		if readErr != nil {
			return x.judge(readErr)
		}
		return err
	})
}

// trimMin is how many entries are not worth a removal: 36 KiB.
const trimMin = 1 << 10

// Rebuild makes the file anew. scan passes to add, in the order of their markers, the aborted
// transactions of the log that have a marker below an offset.
func (x *Index) Rebuild(scan func(below batch.Offset, add func(Txn) error) error) error {
	x.mu.Lock()
	below := x.mu.filedEnd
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
		// The last marker, or all records of its transaction, have left the log. An entry of nobody says
		// up to where the file is whole. What comes behind it may have begun anywhere.
		return add(Txn{Producer: batch.NoProducerID, First: below - 1, Marker: below - 1})
	})
}
