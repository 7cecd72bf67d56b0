package sorted

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"slices"
	"sort"
	"sync"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// blockBytes is the unit of reads. The page cache keeps the rest of a block for the next records.
// The kernel's own read-ahead is turned off, because it would read megabytes of each file at once.
const blockBytes = 32 << 10

// Read calls found(i, record) for each i in order for which entries[i] has an intact copy. order
// must be sorted by staging offset. The record is valid only during the call.
func (s *Store) Read(entries []entry.Entry, order []int32, found func(i int32, record []byte)) {
	files := s.list()
	for len(order) > 0 {
		first := entries[order[0]].Offset
		files = files[sort.Search(len(files), func(i int) bool { return files[i].To > first }):]
		if len(files) == 0 {
			return
		}
		f := files[0]
		n := sort.Search(len(order), func(i int) bool { return entries[order[i]].Offset >= f.To })
		if entries[order[n-1]].Offset >= f.From && !f.isBroken.Load() {
			s.report(f, s.readFile(f, entries, order[:n], found))
		}
		if order = order[n:]; len(order) > 0 {
			runtime.Gosched() // Deliveries must not wait until hundreds of files are read.
		}
	}
}

// report has a file that could not be read written again, unless it has just been replaced.
func (s *Store) report(f *file, err error) {
	if err == nil || vfs.IsShortage(err) || !slices.Contains(s.list(), f) || f.isBroken.Swap(true) {
		return
	}
	s.logger.Warn("cannot read the sorted copies of scheduled records; "+
		"the staging log serves them until the file has been written again",
		zap.String("file", s.path(f.name())), zap.Error(err))
	s.hasChores.Store(true)
}

// fileReader reads a file in whole blocks, and keeps the last of them.
type fileReader struct {
	file   io.ReaderAt
	buf    []byte
	at     int64 // byte position of buf
	places []place
}

// place is the byte position of the copy of entry i.
type place struct {
	at uint32
	i  int32
}

var fileReaders = sync.Pool{New: func() any { return &fileReader{} }}

func (s *Store) readFile(
	f *file, entries []entry.Entry, order []int32, found func(i int32, record []byte),
) error {
	if c := f.contents.Load(); c != nil && !slices.ContainsFunc(order, func(i int32) bool {
		return c.offsets.Contains(uint64(entries[i].Offset))
	}) {
		return nil
	}
	opened, err := s.fs.Open(s.path(f.name()), pebblevfs.RandomReadsOption)
	if err != nil {
		return err
	}
	defer opened.Close()
	r := fileReaders.Get().(*fileReader)
	defer fileReaders.Put(r)
	*r = fileReader{file: opened, buf: r.buf[:0], places: r.places[:0]}
	c, err := r.contentsOf(f)
	if err != nil {
		return err
	}
	for _, i := range order {
		if offset := uint64(entries[i].Offset); c.offsets.Contains(offset) {
			slot, err := r.bytes(c.tableAt+slotBytes*int64(c.offsets.Rank(offset)-1), slotBytes)
			if err != nil {
				return err
			}
			r.places = append(r.places, place{binary.BigEndian.Uint32(slot), i})
		}
	}
	slices.SortFunc(r.places, func(a, b place) int { return cmp.Compare(a.at, b.at) })
	for _, p := range r.places {
		e := &entries[p.i]
		b, err := r.bytes(int64(p.at), sumBytes+int64(e.Length))
		if err != nil {
			return err
		}
		if binary.BigEndian.Uint32(b) != sumOf(e.Position, b[sumBytes:]) {
			return fmt.Errorf("the copy of record %s at byte %d is corrupt", e.Position, p.at)
		}
		found(p.i, b[sumBytes:])
	}
	return nil
}

// contents says which records a file has. The table has their byte positions in offset order.
type contents struct {
	offsets roaring64.Bitmap
	tableAt int64
}

var errCorruptSet = errors.New("the set of offsets at byte 0 is corrupt")

func (r *fileReader) contentsOf(f *file) (*contents, error) {
	if c := f.contents.Load(); c != nil {
		return c, nil
	}
	header, err := r.bytes(0, headerBytes)
	if err != nil {
		return nil, err
	}
	n, sum := int64(binary.BigEndian.Uint32(header)), binary.BigEndian.Uint32(header[4:])
	if n > int64(f.bytes)+blockBytes {
		return nil, errCorruptSet
	}
	set, err := r.bytes(headerBytes, n)
	if err != nil {
		return nil, err
	}
	c := &contents{tableAt: headerBytes + n}
	if crc32.Checksum(set, castagnoli) != sum || c.offsets.UnmarshalBinary(set) != nil {
		return nil, errCorruptSet
	}
	f.contents.Store(c)
	return c, nil
}

// bytes returns n bytes from a byte position. They are valid until the next call.
func (r *fileReader) bytes(at, n int64) ([]byte, error) {
	if at < r.at || at+n > r.at+int64(len(r.buf)) {
		size := int((at+n+blockBytes-1)&^(blockBytes-1) - at&^(blockBytes-1))
		r.at, r.buf = at&^(blockBytes-1), slices.Grow(r.buf[:0], size)[:size]
		got, err := r.file.ReadAt(r.buf, r.at)
		r.buf = r.buf[:got]
		if r.at+int64(got) < at+n {
			return nil, fmt.Errorf("read %d bytes at byte %d: %w", n, at, err)
		}
	}
	return r.buf[at-r.at:][:n], nil
}
