package shared

import (
	"errors"
	"fmt"
	"io"
	"sort"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// pageEntries is how many entries one read covers.
const pageEntries = 128

// mapFile reads one version of a map's file. It skips the entries that are corrupt, and those with
// another salt than the first, which a crash may have exposed in a stale block. The zero value is a
// file without entries.
type mapFile struct {
	file    pebblevfs.File
	path    string
	entries int
	first   Extent // the first valid entry
	salt    uint32

	page   []byte // the entries from number pageAt on
	pageAt int
	err    error // the first failed read; the file then seems to have no further entries
}

func newMapFile(file pebblevfs.File, path string) *mapFile {
	f := &mapFile{file: file, path: path}
	info, err := file.Stat()
	if err != nil {
		f.err = fmt.Errorf("read %s: %w", path, err)
		return f
	}
	f.entries = int(info.Size() / entryBytes)
	for i := range f.entries {
		if e, salt, ok := f.decode(i); ok {
			f.first, f.salt = e, salt
			break
		}
	}
	return f
}

// decode returns entry number i, with any salt.
func (f *mapFile) decode(i int) (e Extent, salt uint32, ok bool) {
	if f.err == nil && (f.page == nil || i < f.pageAt || i >= f.pageAt+pageEntries) {
		if f.page == nil {
			f.page = make([]byte, pageEntries*entryBytes)
		}
		f.pageAt = i - i%pageEntries
		n, err := f.file.ReadAt(f.page, int64(f.pageAt)*entryBytes)
		clear(f.page[n:])
		if err != nil && !errors.Is(err, io.EOF) {
			f.err = fmt.Errorf("read %s at byte %d: %w", f.path, f.pageAt*entryBytes, err)
		}
	}
	if f.err != nil {
		return e, 0, false
	}
	return decodeEntry(f.page[(i-f.pageAt)*entryBytes:])
}

// at returns entry number i, if it is valid.
func (f *mapFile) at(i int) (Extent, bool) {
	e, salt, ok := f.decode(i)
	return e, ok && salt == f.salt
}

// next returns the first valid entry from number i on. Its number is f.entries if there is none.
func (f *mapFile) next(i int) (_ Extent, number int) {
	for ; i < f.entries; i++ {
		if e, ok := f.at(i); ok {
			return e, i
		}
	}
	return Extent{}, f.entries
}

// last returns the last valid entry. Its number is -1 if there is none.
func (f *mapFile) last() (_ Extent, number int) {
	for i := f.entries - 1; i >= 0; i-- {
		if e, ok := f.at(i); ok {
			return e, i
		}
	}
	return Extent{}, -1
}

// between appends the extents from the first that satisfies begins, until one satisfies ends. Both
// conditions must stay true for all later extents.
func (f *mapFile) between(dst []Extent, begins, ends func(Extent) bool) []Extent {
	first := sort.Search(f.entries, func(i int) bool {
		e, number := f.next(i)
		return number == f.entries || begins(e)
	})
	for e, i := f.next(first); i < f.entries && !ends(e); e, i = f.next(i + 1) {
		dst = append(dst, e)
	}
	return dst
}

func always(Extent) bool { return true }
func never(Extent) bool  { return false }
