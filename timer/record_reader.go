package timer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// readBytesMax limits one read of the staging log.
	readBytesMax = 1 << 20
	// readGapMax is the largest gap between two records that a single read spans. Reading that many
	// bytes costs about as much as a second read.
	readGapMax = 64 << 10
)

// recordReader reads many records at once, from the sorted copies or else from the staging log. It
// combines nearby records into one read, and returns them in delivery order.
type recordReader struct {
	entries []entry.Entry // in delivery order; entries[next:] are unused
	next    int
	records []span // of each entry; empty if it has not been read
	arena   []byte // record bytes

	buf   []byte  // scratch: one read
	order []int32 // scratch: entry indexes sorted by staging offset
}

// span locates a record in the arena.
type span struct{ from, to int }

// find returns the record with key k if it has been read, and passes over all earlier ones. The
// bytes are valid until the next read.
func (r *recordReader) find(k entry.Key) []byte {
	for r.next < len(r.records) && r.entries[r.next].Key.Less(k) {
		r.next++
	}
	if r.next == len(r.records) || r.entries[r.next].Key != k {
		return nil
	}
	return r.at(r.next)
}

// at returns the record of entries[i], which is empty if it could not be read.
func (r *recordReader) at(i int) []byte { return r.arena[r.records[i].from:r.records[i].to] }

// unused iterates over the records that have been read, and that find has not passed.
func (r *recordReader) unused(yield func(k entry.Key, record []byte) bool) {
	for i := r.next; i < len(r.records); i++ {
		if r.records[i].to > 0 && !yield(r.entries[i].Key, r.at(i)) {
			return
		}
	}
}

// read reads the records of r.entries, which are below the staging offset bound.
func (r *recordReader) read(from storage, bound Offset) error {
	stagingLog, entries, size := from.stagingLog, r.entries, 0
	r.records, r.order, r.next = r.records[:0], r.order[:0], 0
	for i := range entries {
		r.records, r.order = append(r.records, span{}), append(r.order, int32(i))
		size += int(entries[i].Length)
	}
	r.arena = slices.Grow(r.arena[:0], size)
	inOrder := func(a, b int32) int { return cmp.Compare(entries[a].Offset, entries[b].Offset) }
	if !slices.IsSortedFunc(r.order, inOrder) {
		slices.SortFunc(r.order, inOrder)
	}
	from.copies.Read(entries, r.order, r.keep)
	r.order = slices.DeleteFunc(r.order, func(i int32) bool { return r.records[i].to > 0 })
	for left := r.order; len(left) > 0; {
		n, batches := neighbors(entries, left)
		var err error
		if !batches {
			err = r.readWithin(stagingLog, entries, left[:n])
			batches = errors.Is(err, errRelocated)
		}
		if batches {
			n, err = r.readBatches(stagingLog, entries, left[:n], bound)
		}
		if err != nil {
			return err
		}
		left = left[n:]
	}
	return nil
}

// neighbors returns how many leading entries of order are close enough for one read, and whether
// they span several staged batches. It estimates distances across batches from the record size.
func neighbors(entries []entry.Entry, order []int32) (n int, batches bool) {
	first := &entries[order[0]]
	before, bytes := first, int64(first.Length)
	for n = 1; n < len(order); n++ {
		e := &entries[order[n]]
		gap := int64(e.Offset-before.Offset-1) * int64(e.Length)
		if e.Base() == before.Base() {
			gap = int64(e.At) - int64(before.At) - int64(before.Length)
		} else {
			gap = max(gap, int64(first.At)) // Batches are read from their start.
		}
		bytes += gap + int64(e.Length)
		if gap < 0 || gap > readGapMax || bytes > readBytesMax {
			break
		}
		batches = batches || e.Base() != before.Base()
		before = e
	}
	return n, batches
}

// keep copies a record into the arena.
func (r *recordReader) keep(i int32, rec []byte) {
	from := len(r.arena)
	r.arena = append(r.arena, rec...)
	r.records[i].from, r.records[i].to = from, len(r.arena)
}

// readBatches reads whole batches in one request and extracts the entries' records. It returns the
// number of entries covered.
func (r *recordReader) readBatches(
	stagingLog *log.Log, entries []entry.Entry, order []int32, bound Offset,
) (n int, err error) {
	first, last := &entries[order[0]], &entries[order[len(order)-1]]
	size := int(first.At) + 2*int(last.Offset-first.Offset+1)*(int(first.Length)+batch.HeaderBytes)
	r.buf, err = stagingLog.Read(r.buf[:0], log.ReadRequest{
		From: first.Offset, Bound: bound, MaxBytes: min(size, readBytesMax), MinOne: true,
	})
	if err != nil {
		return 0, fmt.Errorf("read staging offset %d: %w", first.Offset, err)
	}
	for rest := r.buf; len(rest) > 0 && n < len(order); {
		b, after, err := batch.Next(rest)
		if err != nil {
			return 0, fmt.Errorf("read staging offset %d: %w", first.Offset, err)
		}
		find := staging.NewFinder(b)
		for ; n < len(order) && entries[order[n]].Base() == b.BaseOffset(); n++ {
			e := &entries[order[n]]
			rec := find.Record(e)
			if rec == nil {
				return 0, badEntry(e)
			}
			r.keep(order[n], rec)
		}
		rest = after
	}
	if n == 0 {
		return 0, badEntry(first)
	}
	return n, nil
}

// readWithin reads several records of one staged batch as one byte range. It returns errRelocated
// if a record is not at the byte position in its entry.
func (r *recordReader) readWithin(
	stagingLog *log.Log, entries []entry.Entry, order []int32,
) (err error) {
	first, last := &entries[order[0]], &entries[order[len(order)-1]]
	at, n := int(first.At), int(last.At)+int(last.Length)-int(first.At)
	r.buf, err = stagingLog.ReadWithin(r.buf[:0], first.Base(), at, n)
	if errors.Is(err, log.ErrOffsetOutOfRange) || err == nil && len(r.buf) != n {
		return errRelocated
	}
	if err != nil {
		return fmt.Errorf("read staging offset %d: %w", first.Offset, err)
	}
	for _, i := range order {
		from := int(entries[i].At) - at
		rec := r.buf[from : from+int(entries[i].Length)]
		if !staging.IsAt(&entries[i], rec) {
			return errRelocated
		}
		r.keep(i, rec)
	}
	return nil
}

// drop discards the records, and frees the buffers that exceed twice the given size.
func (r *recordReader) drop(usualBytes int) {
	r.entries, r.records, r.next = r.entries[:0], r.records[:0], 0
	if max(cap(r.buf), cap(r.arena)) > 2*usualBytes {
		*r = recordReader{}
	}
}

// badEntry returns the error for an index entry that does not point at its record.
func badEntry(e *entry.Entry) error {
	return fmt.Errorf("%w: corrupt entry %s due %d: the %d bytes at byte %d of the staged batch at "+
		"offset %d are not its record",
		index.ErrFailed, e.Position, e.Due, e.Length, e.At, e.Base())
}
