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
	// aheadRecordsMax and aheadBytesMax limit the read-ahead buffer.
	aheadRecordsMax = 8192
	aheadBytesMax   = 2 << 20
	// readBytesMax limits one read of the staging log.
	readBytesMax = 1 << 20
	// readGapMax is the largest gap between two records that a single read spans. Reading that many
	// bytes costs about as much as a second read.
	readGapMax = 64 << 10
)

// readAhead buffers the next records to be delivered. It reads them in staging-log order, combining
// nearby records into one read, and returns them in delivery order. Records that do not fit into
// one delivery stay buffered for the next. The buffers are reused.
type readAhead struct {
	arena   []byte        // record bytes
	records []aheadRecord // in delivery order; records[next:] are unused
	next    int

	buf   []byte  // scratch: one read
	order []int32 // scratch: entry indexes sorted by staging offset
}

// aheadRecord locates a record in the arena.
type aheadRecord struct {
	key      entry.Key
	from, to int
}

// peek returns the record of entries[0], and reads ahead for the other entries. The bytes are valid
// until the next call.
func (r *readAhead) peek(stagingLog *log.Log, entries []entry.Entry, bound Offset) ([]byte, error) {
	for r.next < len(r.records) {
		rec := &r.records[r.next]
		if rec.key == entries[0].Key {
			return r.arena[rec.from:rec.to], nil
		}
		// An earlier entry has arrived since the last read. This is rare, so refill the whole buffer.
		if entries[0].Key.Less(rec.key) {
			break
		}
		r.next++
	}
	if err := r.read(stagingLog, readTogether(entries), bound); err != nil {
		return nil, err
	}
	r.next = 0
	return r.arena[r.records[0].from:r.records[0].to], nil
}

// pop consumes the record that peek returned.
func (r *readAhead) pop() { r.next++ }

// readTogether returns the prefix of entries that fits the read-ahead limits.
func readTogether(entries []entry.Entry) []entry.Entry {
	n, bytes := 0, 0
	for n < len(entries) && n < aheadRecordsMax && (n == 0 || bytes < aheadBytesMax) {
		bytes += int(entries[n].Length)
		n++
	}
	return entries[:n]
}

// read reads the records of all entries.
func (r *readAhead) read(stagingLog *log.Log, entries []entry.Entry, bound Offset) error {
	r.arena, r.records, r.order = r.arena[:0], r.records[:0], r.order[:0]
	for i, e := range entries {
		r.records = append(r.records, aheadRecord{key: e.Key})
		r.order = append(r.order, int32(i))
	}
	inOrder := func(a, b int32) int { return cmp.Compare(entries[a].Offset, entries[b].Offset) }
	if !slices.IsSortedFunc(r.order, inOrder) {
		slices.SortFunc(r.order, inOrder)
	}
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
			r.drop()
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
func (r *readAhead) keep(i int32, rec []byte) {
	from := len(r.arena)
	r.arena = append(r.arena, rec...)
	r.records[i].from, r.records[i].to = from, len(r.arena)
}

// readBatches reads whole batches in one request and extracts the entries' records. It returns the
// number of entries covered.
func (r *readAhead) readBatches(
	stagingLog *log.Log, entries []entry.Entry, order []int32, bound Offset,
) (n int, err error) {
	first := &entries[order[0]]
	r.buf, err = stagingLog.Read(r.buf[:0], log.ReadRequest{
		From: first.Offset, Bound: bound, MaxBytes: readBytesMax, MinOne: true,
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
func (r *readAhead) readWithin(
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

// drop discards the buffered records and frees oversized buffers.
func (r *readAhead) drop() {
	r.records, r.next = r.records[:0], 0
	if cap(r.buf) > 2*readBytesMax {
		r.buf = nil
	}
	if cap(r.arena) > 2*aheadBytesMax {
		r.arena = nil
	}
}

// badEntry returns the error for an index entry that does not point at its record.
func badEntry(e *entry.Entry) error {
	return fmt.Errorf("%w: corrupt entry %s due %d: the %d bytes at byte %d of the staged batch at "+
		"offset %d are not its record",
		index.ErrFailed, e.Position, e.Due, e.Length, e.At, e.Base())
}
