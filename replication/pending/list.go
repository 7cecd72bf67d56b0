package pending

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

const (
	// LimitMax bounds the records of one page.
	LimitMax = 1000
	// pageScanMax and pageScanBytesMax bound the reads for one page. The index has no record keys, so
	// a filter by key may read many records that do not match, unless a sieve helps. The byte limit
	// can be exceeded by one record.
	pageScanMax      = 10_000
	pageScanBytesMax = 64 << 20
	// pageEntriesMax bounds the index entries that one page examines without reading their records. A
	// seek in the index costs as much as seekEntries entries.
	pageEntriesMax, seekEntries = 500_000, 100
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
	// Recurring selects only recurring records. ByDue sorts the records of all partitions by due time.
	Recurring bool `json:"Recurring,omitempty"`
	ByDue     bool `json:"ByDue,omitempty"`
	// Reach keeps a list to the records that a preview has counted. It needs Topic, and excludes
	// ByDue.
	Reach *Reach `json:"Reach,omitempty"`
	// Allows is applied by Operations, and also to the cursors, which contain topic names.
	Allows TopicFilter `json:"-"`
}

// Page is one page of a list.
type Page struct {
	Records []Record
	Next    string // the cursor of the following page, or empty at the end
	Gaps
}

// List returns one page of pending records, sorted by topic, partition and due time unless the
// filter has ByDue. next is the cursor of the following page, or empty at the end. A page reads at
// most pageScanMax records, so it can be short or empty without being the last.
func List(
	ctx context.Context, n Node, f Filter,
) (records []Record, next string, err error) {
	l := newLister(ctx, &f)
	next, err = l.run(n)
	return l.records, next, err
}

func newLister(ctx context.Context, f *Filter) *lister {
	return &lister{
		ctx: ctx, f: f, reads: pageScanMax, bytes: pageScanBytesMax, entries: pageEntriesMax,
		sieves: map[*partition.Partition]*sieve{}, sieveBytes: pageSieveBytesMax,
	}
}

// run fills the page, and returns the cursor of the following one.
func (l *lister) run(n Node) (next string, _ error) {
	f := l.f
	after, err := f.check()
	if err != nil {
		return "", err
	}
	parts, err := partitionsIn(n, f.Topic, f.Partition)
	if err != nil {
		return "", err
	}
	list := l.list
	if f.Reach != nil {
		list = l.listBound
		if err := l.bindTopic(n); err != nil {
			return "", err
		}
	}
	if f.Recurring {
		completeSummaries(l.ctx, schedulesOf(parts))
	}
	indexCtx, cancel := f.withTimeout(l.ctx)
	defer cancel()
	if f.ByDue {
		return l.listByDue(indexCtx, parts, after)
	}
	for _, part := range parts {
		begin := cursor{topic: part.Topic(), partition: part.Index(), byID: f.isByID()}
		begin.key, begin.id = f.first()
		switch c := after.compare(part); {
		case c > 0:
			continue
		case c == 0 && begin.less(after):
			begin = after
		}
		if err := l.updateIndex(indexCtx, part); err != nil {
			return "", err
		}
		full, err := list(part, begin)
		if err != nil {
			return "", err
		}
		if full {
			return l.next.text(), nil
		}
	}
	return "", nil
}

// isByID reports whether each partition's records are sorted by ID.
func (f *Filter) isByID() bool { return f.IDPrefix != "" && !f.ByDue }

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
	if err == nil && f.Cursor != "" && (after.byID != f.isByID() || after.byDue != f.ByDue) {
		err = badCursor(f.Cursor)
	}
	return after, err
}

// first returns the smallest index key and the smallest ID that can match the filter.
func (f *Filter) first() (entry.Key, string) {
	if f.HasDueRange() {
		return entry.FirstKeyAt(f.DueFrom), f.IDPrefix
	}
	return entry.FirstKeyAt(math.MinInt64), f.IDPrefix
}

// isDue reports whether a due time is in the filter's range.
func (f *Filter) isDue(due timer.UnixMs) bool {
	return (f.DueFrom == 0 && f.DueTo == 0 || due >= f.DueFrom) && (f.DueTo == 0 || due < f.DueTo)
}

// mayMatch reports whether a record may match the filter, as far as its index entry tells.
func (f *Filter) mayMatch(e entry.Entry) bool {
	return f.isDue(e.Due) && (!f.Recurring || e.Flags.Has(entry.Recurs)) &&
		(f.IDPrefix == "" || e.Flags.Has(entry.HasID))
}

// lister builds one page.
type lister struct {
	ctx     context.Context
	f       *Filter
	source  source // of the current partition, unless the list is by due time
	records []Record
	next    cursor // where the next page begins, if this one is full

	isLagging bool // see Gaps.IsLagging

	reads    int // the remaining budget in records
	bytes    int // the remaining budget in bytes
	entries  int // the remaining budget in index entries
	keyBytes int // the total size of the page's keys

	sieves     map[*partition.Partition]*sieve
	sieveBytes int64 // the remaining budget for filling them

	// counts replaces records if isCounting is set.
	isCounting bool
	counts     []partitionMatches

	binding binding
}

// pageKeyBytesMax ends a page early: keys may be as large as records.
const pageKeyBytesMax = 4 << 20

// isFull reports whether the page has reached one of its limits.
func (l *lister) isFull() bool {
	return len(l.records) == l.f.Limit || l.keyBytes >= pageKeyBytesMax || l.reads <= 0 ||
		l.bytes <= 0 || l.entries <= 0
}

// list adds a partition's records, starting at a cursor. full is set if the page ended before the
// partition did.
func (l *lister) list(part *partition.Partition, from cursor) (full bool, err error) {
	switch {
	case l.f.ID != "":
		return l.listByID(part, from)
	case l.f.IDPrefix != "":
		return l.listByPrefix(part, from)
	case l.isCounting && l.f.Reach == nil && l.matchesAll(part, from.key):
		l.count(part, part.Schedule().Pending())
		return false, nil
	}
	s, listed := &l.source, len(l.records)
	*s = source{part: part, next: from.key, buffer: s.buffer}
	for l.skip(s); !s.isAtEnd(); {
		if l.isFull() {
			l.next = from
			l.next.key = s.key()
			return true, nil
		}
		limit := l.f.Limit - len(l.records)
		if l.f.Key != nil || l.isCounting {
			limit = 4 * LimitMax // Most records do not end up in the page.
		}
		if err := l.fill(s, limit); err != nil {
			return false, err
		}
		seen, err := l.add(part, s.entries)
		if err != nil {
			return false, err
		}
		s.entries = s.entries[seen:]
	}
	// A full page has a cursor even at the end. A client can use it to list records that come later.
	if n := len(l.records); n == l.f.Limit && n > listed {
		l.next = from
		l.next.key = entry.Key{Due: l.records[n-1].Due, Position: l.records[n-1].Position}.After()
		return true, nil
	}
	return false, nil
}

// listByID adds the records that have the filter's ID.
func (l *lister) listByID(part *partition.Partition, from cursor) (full bool, err error) {
	entries, err := part.Schedule().PendingByID(l.f.ID)
	if err != nil {
		return false, part.ScheduleError(err)
	}
	entries = l.f.sorted(entries, from.key)
	seen := 0
	if !l.isFull() {
		seen, err = l.add(part, entries)
	}
	if err != nil || seen == len(entries) {
		return false, err
	}
	l.next = from
	l.next.key = entries[seen].Key
	return true, nil
}

// sorted sorts the entries that may match the filter and are not below from, and drops the others.
func (f *Filter) sorted(entries []entry.Entry, from entry.Key) []entry.Entry {
	entries = slices.DeleteFunc(entries, func(e entry.Entry) bool {
		return e.Key.Less(from) || !f.mayMatch(e)
	})
	entry.Sort(entries)
	return entries
}

// listByPrefix adds the records whose IDs have the filter's prefix, starting at the cursor's ID.
func (l *lister) listByPrefix(part *partition.Partition, from cursor) (full bool, err error) {
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		ids, err := part.Schedule().PendingMappings(l.f.IDPrefix, from.id, l.f.Limit)
		if err != nil {
			return false, part.ScheduleError(err)
		}
		for i := range ids {
			if l.isFull() {
				l.next = from
				return true, nil
			}
			from.id = ids[i].ID + "\x00" // the smallest ID after this one
			if err := l.addMapped(part, &ids[i]); err != nil {
				return false, err
			}
		}
		if len(ids) < l.f.Limit {
			return false, nil
		}
	}
}

// addMapped adds the record of a schedule ID if it matches. Most counts need only the mapping.
func (l *lister) addMapped(part *partition.Partition, m *index.IDMapping) (err error) {
	e, ok, budget, v := m.Entry, true, &l.entries, l.sieveOf(part)
	if v.excludes(e) {
		l.entries--
		return nil
	}
	if !m.IsWhole() || l.needsRecord(e, v) {
		budget = &l.reads
		e, ok, err = part.Schedule().LookupID(m.ID)
	}
	if err != nil {
		return part.ScheduleError(err)
	}
	mayMatch := ok && l.f.mayMatch(e) && l.isInReach(e)
	if !mayMatch || !l.needsRecord(e, v) { // add charges for a record that it reads.
		*budget--
	}
	if mayMatch {
		_, err = l.add(part, []entry.Entry{e})
	}
	return err
}

// add reads the records of the entries and adds those that match, until the page is full. It
// returns the number of entries that it has processed, which includes the first.
func (l *lister) add(part *partition.Partition, entries []entry.Entry) (seen int, err error) {
	if len(entries) == 0 {
		return 0, nil
	}
	if l.isCounting && l.f.Key == nil && l.f.Reach == nil {
		l.count(part, int64(len(entries)))
		return len(entries), l.ctx.Err()
	}
	var delivering []bool
	if !l.isCounting {
		delivering = part.Schedule().Delivering(entries)
	}
	v := l.sieveOf(part)
	for i, e := range entries {
		if i > 0 && l.isFull() {
			return i, nil
		}
		if !l.isInReach(e) || v.excludes(e) {
			continue
		}
		var r Record
		if l.needsRecord(e, v) {
			var isMatch bool
			if r, isMatch, err = l.readMatch(part, e); err != nil {
				return i, err
			}
			if !isMatch || l.isCounting {
				l.waste(part, v)
			}
			if !isMatch {
				continue
			}
		}
		if l.isCounting {
			l.count(part, 1)
			if l.f.Reach != nil {
				l.foresee(e, r.Expire, v)
			}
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

// needsRecord reports whether an index entry and the sieve say too little. The preview of a move
// needs the expiry of a series, and of a record that it postpones. No other expiry precedes a due
// time. Once the sieve knows which records expire, one of them is read for the reason.
func (l *lister) needsRecord(e entry.Entry, v *sieve) bool {
	switch {
	case !l.isCounting:
		return true
	case v.covers(e):
		return v.expires(e) && l.outlook().Reason == ""
	case l.f.Key != nil:
		return true
	case l.f.Reach == nil || l.f.Reach.Due == 0:
		return false
	}
	isPostponed := e.Due < max(l.f.Reach.Due, l.binding.now)
	return e.Flags.Has(entry.Recurs) || isPostponed && e.Flags.Has(entry.HasOptions)
}

// readMatch reads the record of an entry, and applies the rest of the filter.
func (l *lister) readMatch(
	part *partition.Partition, e entry.Entry,
) (_ Record, isMatch bool, _ error) {
	if err := l.ctx.Err(); err != nil {
		return Record{}, false, err
	}
	l.reads--
	l.bytes -= int(e.Length)
	r, staged, err := read(part, e)
	if errors.Is(err, errNoLongerPending) {
		return r, false, nil
	}
	hasKey := l.f.Key == nil || staged.Record.Key != nil && bytes.Equal(l.f.Key, r.Key)
	return r, hasKey && strings.HasPrefix(r.ID, l.f.IDPrefix), err
}
