package pending

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// LimitMax bounds the records of one page.
	LimitMax = 1000
	// pageScanMax and pageScanBytesMax bound the reads for one page. The index has no record keys, so
	// a filter by key may read many records that do not match. The byte limit can be exceeded by one
	// record.
	pageScanMax      = 10_000
	pageScanBytesMax = 64 << 20
)

// Filter selects pending records.
type Filter struct {
	Topic     string `json:"Topic"`     // empty: all topics
	Partition int32  `json:"Partition"` // -1: all
	// Key matches all records if nil. Matching a key reads the records, so a page may be short.
	Key []byte `json:"Key"`
	ID  string `json:"ID"` // empty: any
	// IDPrefix matches all records if empty. Otherwise pages are sorted by ID, and ID must be unset.
	IDPrefix string       `json:"IDPrefix"`
	DueFrom  timer.UnixMs `json:"DueFrom"` // inclusive; ignored if it and DueTo are 0
	DueTo    timer.UnixMs `json:"DueTo"`   // exclusive; 0 means no limit
	Limit    int          `json:"Limit"`   // 1 to LimitMax
	Cursor   string       `json:"Cursor"`  // from the previous page, or empty
	// ForCommand is set if the records are listed in order to be cancelled or moved. List then fails
	// with ErrUnavailable rather than miss an acknowledged record, as it also does for a filter by ID.
	ForCommand bool `json:"ForOrder,omitempty"`
	// Allows also applies to the cursors, which contain topic names.
	Allows TopicFilter `json:"-"`
}

// List returns one page of pending records, sorted by topic, partition and due time. next is the
// cursor of the following page, or empty at the end. A page reads at most pageScanMax records, so
// it can be short or empty without being the last.
func List(
	ctx context.Context, n Node, f Filter,
) (records []Record, next string, err error) {
	after, err := f.check()
	if err != nil {
		return nil, "", err
	}
	parts, err := partitionsIn(f.Allows.Restrict(n, f.Topic), f.Topic, f.Partition)
	if err != nil {
		return nil, "", err
	}
	l := lister{ctx: ctx, f: &f, reads: pageScanMax, bytes: pageScanBytesMax}
	indexCtx, cancel := f.withTimeout(ctx)
	defer cancel()
	for _, part := range parts {
		begin := cursor{topic: part.Topic(), partition: part.Index(), byID: f.IDPrefix != ""}
		begin.key, begin.id = f.first()
		switch c := after.compare(part); {
		case c > 0:
			continue
		case c == 0 && begin.less(after):
			begin = after
		}
		if err := f.updateIndex(indexCtx, part); err != nil {
			return nil, "", err
		}
		full, err := l.list(part, begin)
		if err != nil {
			return nil, "", err
		}
		if full {
			return l.records, l.next.text(), nil
		}
	}
	return l.records, "", nil
}

// check validates the filter and decodes its cursor.
func (f *Filter) check() (after cursor, err error) {
	switch {
	case f.Limit < 1 || f.Limit > LimitMax:
		return after, fmt.Errorf("%w: limit %d; ask for 1 to %d", ErrBadFilter, f.Limit,
			LimitMax)
	case f.ID != "" && f.IDPrefix != "":
		return after, fmt.Errorf("%w: give an id or a prefix of ids, not both", ErrBadFilter)
	}
	after, err = parseCursor(f.Cursor)
	if err == nil && f.Cursor != "" && after.byID != (f.IDPrefix != "") {
		err = badCursor(f.Cursor)
	}
	return after, err
}

// first returns the smallest index key and the smallest ID that can match the filter.
func (f *Filter) first() (entry.Key, string) {
	if f.DueFrom != 0 || f.DueTo != 0 {
		return entry.FirstKeyAt(f.DueFrom), f.IDPrefix
	}
	return entry.FirstKeyAt(math.MinInt64), f.IDPrefix
}

// isDue reports whether a due time is in the filter's range.
func (f *Filter) isDue(due timer.UnixMs) bool {
	return (f.DueFrom == 0 && f.DueTo == 0 || due >= f.DueFrom) && (f.DueTo == 0 || due < f.DueTo)
}

// lister builds one page.
type lister struct {
	ctx     context.Context
	f       *Filter
	records []Record
	next    cursor // where the next page begins, if this one is full

	reads    int // the remaining budget in records
	bytes    int // the remaining budget in bytes
	keyBytes int // the total size of the page's keys
}

// pageKeyBytesMax ends a page early: keys may be as large as records.
const pageKeyBytesMax = 4 << 20

// isFull reports whether the page has reached one of its limits.
func (l *lister) isFull() bool {
	return len(l.records) == l.f.Limit || l.keyBytes >= pageKeyBytesMax || l.reads <= 0 || l.bytes <= 0
}

// list adds a partition's records, starting at a cursor. full is set if the page ended before the
// partition did.
func (l *lister) list(part *partition.Partition, from cursor) (full bool, err error) {
	switch {
	case l.f.ID != "":
		return l.listByID(part, from)
	case l.f.IDPrefix != "":
		return l.listByPrefix(part, from)
	}
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		limit := min(l.f.Limit-len(l.records), l.reads)
		if l.f.Key != nil {
			limit = min(LimitMax, l.reads) // Most records will not match the key.
		}
		var entries []entry.Entry
		over := false
		err := part.Schedule().ScanPending(from.key, limit, func(e entry.Entry) bool {
			over = l.f.DueTo != 0 && e.Due >= l.f.DueTo
			if over {
				return false
			}
			entries = append(entries, e)
			return true
		})
		if err != nil {
			return false, part.ScheduleError(err)
		}
		seen, err := l.add(part, entries)
		if err != nil {
			return false, err
		}
		if seen > 0 {
			from.key = entries[seen-1].Key.After()
		}
		if seen == len(entries) && (seen < limit || over) {
			return false, nil
		}
	}
}

// listByID adds the records that have the filter's ID.
func (l *lister) listByID(part *partition.Partition, from cursor) (full bool, err error) {
	entries, err := part.Schedule().PendingByID(l.f.ID)
	if err != nil {
		return false, part.ScheduleError(err)
	}
	entries = slices.DeleteFunc(entries, func(e entry.Entry) bool {
		return e.Key.Less(from.key) || !l.f.isDue(e.Due)
	})
	slices.SortFunc(entries, func(a, b entry.Entry) int { return a.Key.Compare(b.Key) })
	seen, err := l.add(part, entries)
	if err != nil || seen == len(entries) {
		return false, err
	}
	l.next = from
	l.next.key = entries[seen].Key
	return true, nil
}

// listByPrefix adds the records whose IDs have the filter's prefix, starting at the cursor's ID.
func (l *lister) listByPrefix(part *partition.Partition, from cursor) (full bool, err error) {
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		ids, err := part.Schedule().PendingIDs(l.f.IDPrefix, from.id, l.f.Limit)
		if err != nil {
			return false, part.ScheduleError(err)
		}
		for _, id := range ids {
			if l.isFull() {
				l.next = from
				return true, nil
			}
			e, ok, err := part.Schedule().LookupID(id)
			if err != nil {
				return false, part.ScheduleError(err)
			}
			from.id = id + "\x00" // the smallest ID after id
			if !ok || !l.f.isDue(e.Due) {
				l.reads--
				continue
			}
			if _, err := l.add(part, []entry.Entry{e}); err != nil {
				return false, err
			}
		}
		if len(ids) < l.f.Limit {
			return false, nil
		}
	}
}

// add reads the records of the entries and adds those that match, until the page is full. It
// returns the number of entries that it has processed.
func (l *lister) add(part *partition.Partition, entries []entry.Entry) (seen int, err error) {
	if len(entries) == 0 {
		return 0, nil
	}
	delivering := part.Schedule().Delivering(entries)
	for i, e := range entries {
		if l.isFull() {
			return i, nil
		}
		if err := l.ctx.Err(); err != nil {
			return i, err
		}
		l.reads--
		l.bytes -= int(e.Length)
		r, staged, err := read(part, e)
		if errors.Is(err, errNoLongerPending) {
			continue
		}
		if err != nil {
			return i, err
		}
		if l.f.Key != nil && (staged.Record.Key == nil || !bytes.Equal(l.f.Key, r.Key)) {
			continue
		}
		if delivering[i] {
			r.State = StateDelivering
		}
		l.records = append(l.records, r)
		l.keyBytes += len(r.Key)
	}
	return len(entries), nil
}
