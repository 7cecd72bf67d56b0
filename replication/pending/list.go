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
	// pageScanMax and pageScanBytesMax bound the records that one page reads: to find those
	// with a key, which the index does not know, it may read many that it does not show. The bytes
	// may be one record more.
	pageScanMax      = 10_000
	pageScanBytesMax = 64 << 20
)

// Filter says which pending records are meant.
type Filter struct {
	Topic     string `json:"Topic"`     // empty: all topics
	Partition int32  `json:"Partition"` // -1: all
	// Key matches all records if nil. Matching a key reads the records, so a page may be short.
	Key []byte `json:"Key"`
	ID  string `json:"ID"` // empty: any
	// IDPrefix matches all records if empty. Otherwise pages are sorted by ID, and ID must be unset.
	IDPrefix string       `json:"IDPrefix"`
	DueFrom  timer.UnixMs `json:"DueFrom"` // due from here on; 0 with a DueTo of 0: whenever
	DueTo    timer.UnixMs `json:"DueTo"`   // and before this; 0: no end
	Limit    int          `json:"Limit"`   // 1 to LimitMax
	Cursor   string       `json:"Cursor"`  // where the last page ended; empty: from the beginning
	// ForOrder says that the records are looked up in order to be cancelled or moved. Then List fails
	// with ErrUnavailable rather than miss an acknowledged one, as it does with an ID.
	ForOrder bool `json:"ForOrder,omitempty"`
}

// List returns one page of what is pending, in the order of topics' names, partitions and
// due times, and the cursor of the next page; empty: there is none. A page can be short, or empty,
// and have a next one all the same: it reads at most pageScanMax records.
func List(
	ctx context.Context, n Node, f Filter,
) (records []Record, next string, err error) {
	after, err := f.check()
	if err != nil {
		return nil, "", err
	}
	parts, err := partitionsIn(n, f.Topic, f.Partition)
	if err != nil {
		return nil, "", err
	}
	l := lister{ctx: ctx, f: &f, reads: pageScanMax, bytes: pageScanBytesMax}
	patience, cancel := f.patience(ctx)
	defer cancel()
	for _, in := range parts {
		begin := cursor{topic: in.Topic(), partition: in.Index(), byID: f.IDPrefix != ""}
		begin.key, begin.id = f.first()
		switch c := after.compare(in); {
		case c > 0:
			continue
		case c == 0 && begin.less(after):
			begin = after
		}
		if err := f.updateIndex(patience, in); err != nil {
			return nil, "", err
		}
		full, err := l.list(in, begin)
		if err != nil {
			return nil, "", err
		}
		if full {
			return l.records, l.next.text(), nil
		}
	}
	return l.records, "", nil
}

// check refuses a filter that makes no sense, and reads its cursor.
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

// first returns the smallest key and the smallest id that the filter lets pass.
func (f *Filter) first() (entry.Key, string) {
	if f.DueFrom != 0 || f.DueTo != 0 {
		return entry.FirstKeyAt(f.DueFrom), f.IDPrefix
	}
	return entry.FirstKeyAt(math.MinInt64), f.IDPrefix
}

// isDue says whether a due time is in the filter's range.
func (f *Filter) isDue(due timer.UnixMs) bool {
	return (f.DueFrom == 0 && f.DueTo == 0 || due >= f.DueFrom) && (f.DueTo == 0 || due < f.DueTo)
}

// lister makes one page.
type lister struct {
	ctx     context.Context
	f       *Filter
	records []Record
	next    cursor // where the next page begins, if this one is full

	reads    int // records that may still be read
	bytes    int // of them, that may still be read
	keyBytes int // of the records of this page
}

// pageKeyBytesMax ends a page early: keys may be as large as records.
const pageKeyBytesMax = 4 << 20

// isFull says that the page ends here.
func (l *lister) isFull() bool {
	return len(l.records) == l.f.Limit || l.keyBytes >= pageKeyBytesMax || l.reads <= 0 || l.bytes <= 0
}

// list adds what a partition has from a place on; full says that there may be more.
func (l *lister) list(in *partition.Partition, from cursor) (full bool, err error) {
	switch {
	case l.f.ID != "":
		return l.named(in, from)
	case l.f.IDPrefix != "":
		return l.prefixed(in, from)
	}
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		limit := min(l.f.Limit-len(l.records), l.reads)
		if l.f.Key != nil {
			limit = min(LimitMax, l.reads) // most are none of those
		}
		var entries []entry.Entry
		over := false
		err := in.Schedule().ScanPending(from.key, limit, func(e entry.Entry) bool {
			over = l.f.DueTo != 0 && e.Due >= l.f.DueTo
			if over {
				return false
			}
			entries = append(entries, e)
			return true
		})
		if err != nil {
			return false, in.ScheduleError(err)
		}
		seen, err := l.add(in, entries)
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

// named adds the records of the filter's id.
func (l *lister) named(in *partition.Partition, from cursor) (full bool, err error) {
	entries, err := in.Schedule().WaitingUnder(l.f.ID)
	if err != nil {
		return false, in.ScheduleError(err)
	}
	entries = slices.DeleteFunc(entries, func(e entry.Entry) bool {
		return e.Key.Less(from.key) || !l.f.isDue(e.Due)
	})
	slices.SortFunc(entries, func(a, b entry.Entry) int { return a.Key.Compare(b.Key) })
	seen, err := l.add(in, entries)
	if err != nil || seen == len(entries) {
		return false, err
	}
	l.next = from
	l.next.key = entries[seen].Key
	return true, nil
}

// prefixed adds the records whose ids have the filter's prefix, from an id on.
func (l *lister) prefixed(in *partition.Partition, from cursor) (full bool, err error) {
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		ids, err := in.Schedule().PendingIDs(l.f.IDPrefix, from.id, l.f.Limit)
		if err != nil {
			return false, in.ScheduleError(err)
		}
		for _, id := range ids {
			if l.isFull() {
				l.next = from
				return true, nil
			}
			e, ok, err := in.Schedule().NamedPending(id)
			if err != nil {
				return false, in.ScheduleError(err)
			}
			from.id = id + "\x00" // the smallest one behind it
			if !ok || !l.f.isDue(e.Due) {
				l.reads--
				continue
			}
			if _, err := l.add(in, []entry.Entry{e}); err != nil {
				return false, err
			}
		}
		if len(ids) < l.f.Limit {
			return false, nil
		}
	}
}

// add reads the records of entries, adds those that the filter lets pass until the page is full,
// and returns how many it has looked at.
func (l *lister) add(in *partition.Partition, entries []entry.Entry) (seen int, err error) {
	if len(entries) == 0 {
		return 0, nil
	}
	delivering := in.Schedule().Delivering(entries)
	for i, e := range entries {
		if l.isFull() {
			return i, nil
		}
		if err := l.ctx.Err(); err != nil {
			return i, err
		}
		l.reads--
		l.bytes -= int(e.Length)
		r, staged, err := read(in, e)
		if errors.Is(err, errSettledMeanwhile) {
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
