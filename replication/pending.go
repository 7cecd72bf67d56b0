package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	// PendingLimitMax bounds the records of one page.
	PendingLimitMax = 1000
	// pendingScanMax and pendingScanBytesMax bound the records that one page reads: to find those
	// with a key, which the index does not know, it may read many that it does not show. The bytes
	// may be one record more.
	pendingScanMax      = 10_000
	pendingScanBytesMax = 64 << 20
)

// States of a pending record.
const (
	StatePending    = "pending"
	StateDelivering = "delivering" // on its way to the partition log: too late to be steered
)

// PendingFilter says which pending records are meant.
type PendingFilter struct {
	Topic     string       // empty: all topics
	Partition int32        // -1: all
	Key       []byte       // nil: any; records are read to find it, so a page may be short
	ID        string       // empty: any
	IDPrefix  string       // empty: any; else pages are in the order of the ids. Not with ID
	DueFrom   timer.UnixMs // due from here on; 0 with a DueTo of 0: whenever
	DueTo     timer.UnixMs // and before this; 0: no end
	Limit     int          // 1 to PendingLimitMax
	Cursor    string       // where the last page ended; empty: from the beginning
}

// PendingRecord is a record that waits.
type PendingRecord struct {
	Topic     string
	Partition int32
	Position  timer.Position // names it, with topic and partition
	Due       timer.UnixMs   // when it is due next
	ID        string         // empty: it has none
	Key       []byte
	State     string
	Appended  timer.UnixMs // when it was accepted
	Created   timer.UnixMs // its producer's timestamp
	Expire    timer.UnixMs // 0: never
	Cron, Tz  string
	Every     time.Duration // 0: it does not recur, or by Cron
	Count     int32         // most deliveries; 0: no limit
	Until     timer.UnixMs  // 0: no end
	Bytes     int32         // of key and value
	Value     []byte        // from GetPending only
	Headers   []batch.Header
}

// pendingNode is the node whose pending records are meant.
type pendingNode interface {
	Image() *metadata.Image
	Partition(id metadata.TopicID, index int32) (*Partition, error)
	Clock() clock.Clock
}

// pendingPartitions returns the partitions of a topic, or of all in the order of their names, that
// have a schedule. Partitions that are offline are left out unless one of them is asked for.
func pendingPartitions(n pendingNode, topic string, index int32) ([]*Partition, error) {
	topics := n.Image().Topics()
	if topic != "" {
		t := n.Image().Topic(topic)
		if t == nil {
			return nil, fmt.Errorf("%w: %.249q", metadata.ErrUnknownTopic, topic)
		}
		topics = []*metadata.Topic{t}
	}
	var all []*Partition
	for _, t := range topics {
		for i := range t.Partitions {
			if index >= 0 && int32(i) != index {
				continue
			}
			p, err := n.Partition(t.ID, int32(i))
			if err != nil && topic != "" && index >= 0 {
				return nil, err
			}
			if err == nil && p.Schedule() != nil {
				all = append(all, p)
			}
		}
		if topic != "" && int(index) >= len(t.Partitions) {
			return nil, fmt.Errorf("%w: topic %s has no partition %d", ErrUnknownPartition, topic, index)
		}
	}
	return all, nil
}

// listPending returns one page of what is pending, in the order of topics' names, partitions and
// due times, and the cursor of the next page; empty: there is none. A page can be short, or empty,
// and have a next one all the same: it reads at most pendingScanMax records.
func listPending(
	ctx context.Context, n pendingNode, f PendingFilter,
) (records []PendingRecord, next string, err error) {
	after, err := f.check()
	if err != nil {
		return nil, "", err
	}
	parts, err := pendingPartitions(n, f.Topic, f.Partition)
	if err != nil {
		return nil, "", err
	}
	l := lister{ctx: ctx, f: &f, reads: pendingScanMax, bytes: pendingScanBytesMax}
	for _, in := range parts {
		begin := cursor{topic: in.Topic(), partition: in.Index(), byID: f.IDPrefix != ""}
		begin.key, begin.id = f.first()
		switch c := after.compare(in); {
		case c > 0:
			continue
		case c == 0 && begin.less(after):
			begin = after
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
func (f *PendingFilter) check() (after cursor, err error) {
	switch {
	case f.Limit < 1 || f.Limit > PendingLimitMax:
		return after, fmt.Errorf("%w: limit %d; ask for 1 to %d", ErrBadFilter, f.Limit,
			PendingLimitMax)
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
func (f *PendingFilter) first() (timer.Key, string) {
	if f.DueFrom != 0 || f.DueTo != 0 {
		return timer.PendingKey(f.DueFrom), f.IDPrefix
	}
	return timer.PendingKey(math.MinInt64), f.IDPrefix
}

// isDue says whether a due time is in the filter's range.
func (f *PendingFilter) isDue(due timer.UnixMs) bool {
	return (f.DueFrom == 0 && f.DueTo == 0 || due >= f.DueFrom) && (f.DueTo == 0 || due < f.DueTo)
}

// lister makes one page.
type lister struct {
	ctx     context.Context
	f       *PendingFilter
	records []PendingRecord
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
func (l *lister) list(in *Partition, from cursor) (full bool, err error) {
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
			limit = min(PendingLimitMax, l.reads) // most are none of those
		}
		var entries []timer.Entry
		over := false
		err := in.Schedule().ScanPending(from.key, limit, func(e timer.Entry) bool {
			over = l.f.DueTo != 0 && e.Due >= l.f.DueTo
			if over {
				return false
			}
			entries = append(entries, e)
			return true
		})
		if err != nil {
			return false, in.scheduleError(err)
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
func (l *lister) named(in *Partition, from cursor) (full bool, err error) {
	entries, err := in.Schedule().WaitingUnder(l.f.ID)
	if err != nil {
		return false, in.scheduleError(err)
	}
	entries = slices.DeleteFunc(entries, func(e timer.Entry) bool {
		return e.Key.Less(from.key) || !l.f.isDue(e.Due)
	})
	slices.SortFunc(entries, func(a, b timer.Entry) int { return a.Key.Compare(b.Key) })
	seen, err := l.add(in, entries)
	if err != nil || seen == len(entries) {
		return false, err
	}
	l.next = from
	l.next.key = entries[seen].Key
	return true, nil
}

// prefixed adds the records whose ids have the filter's prefix, from an id on.
func (l *lister) prefixed(in *Partition, from cursor) (full bool, err error) {
	for {
		if l.isFull() {
			l.next = from
			return true, nil
		}
		ids, err := in.Schedule().PendingIDs(l.f.IDPrefix, from.id, l.f.Limit)
		if err != nil {
			return false, in.scheduleError(err)
		}
		for _, id := range ids {
			if l.isFull() {
				l.next = from
				return true, nil
			}
			e, ok, err := in.Schedule().NamedPending(id)
			if err != nil {
				return false, in.scheduleError(err)
			}
			from.id = id + "\x00" // the smallest one behind it
			if !ok || !l.f.isDue(e.Due) {
				l.reads--
				continue
			}
			if _, err := l.add(in, []timer.Entry{e}); err != nil {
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
func (l *lister) add(in *Partition, entries []timer.Entry) (seen int, err error) {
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
		r, staged, err := readPending(in, e)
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

// errSettledMeanwhile: the record was settled, and its segment is gone.
var errSettledMeanwhile = errors.New("settled meanwhile")

// read reads the record of an entry.
func readPending(in *Partition, e timer.Entry) (PendingRecord, timer.StagedRecord, error) {
	staged, err := in.Schedule().ReadPending(e)
	if err != nil {
		if e.Offset < in.StagingStart() || errors.Is(err, timer.ErrSettled) {
			return PendingRecord{}, staged, errSettledMeanwhile
		}
		return PendingRecord{}, staged, in.scheduleError(err)
	}
	terms, err := staged.Decision.Terms()
	if err != nil {
		return PendingRecord{}, staged, in.scheduleError(err)
	}
	r := PendingRecord{
		Topic: in.Topic(), Partition: in.Index(), Position: e.Position, Due: e.Due,
		ID: string(terms.ID), Key: bytes.Clone(staged.Record.Key), State: StatePending,
		Appended: staged.Decision.Appended, Created: staged.Decision.Timestamp,
		Cron: terms.Recur.Cron, Tz: terms.Recur.Tz, Every: terms.Recur.Every,
		Count: terms.Recur.Count,
		Bytes: int32(len(staged.Record.Key) + len(staged.Record.Value)),
	}
	if terms.HasExpire() {
		r.Expire = terms.Expire
	}
	if terms.Recur.HasUntil() {
		r.Until = terms.Recur.Until
	}
	return r, staged, nil
}

// getPending returns one record with its payload: ErrNotPending if it does not wait. A recurring
// record is found by earlier positions as well.
func getPending(
	n pendingNode, topic string, partition int32, p timer.Position,
) (PendingRecord, error) {
	in, e, err := findPending(n, topic, partition, p)
	if err != nil {
		return PendingRecord{}, err
	}
	r, staged, err := readPending(in, e)
	if errors.Is(err, errSettledMeanwhile) {
		err = notPending(topic, partition, p)
	}
	if err != nil {
		return PendingRecord{}, err
	}
	if in.Schedule().Delivering([]timer.Entry{e})[0] {
		r.State = StateDelivering
	}
	r.Value = staged.Record.Value
	left := staged.Record.Headers.Count - 1 // the last one is the decision
	err = staged.Record.EachHeader(func(key, value []byte) bool {
		if left--; left < 0 {
			return false
		}
		r.Headers = append(r.Headers, batch.Header{Key: string(key), Value: value})
		return true
	})
	return r, err
}

// findPending finds one record.
func findPending(
	n pendingNode, topic string, partition int32, p timer.Position,
) (*Partition, timer.Entry, error) {
	parts, err := pendingPartitions(n, topic, max(partition, 0))
	if err != nil {
		return nil, timer.Entry{}, err
	}
	if len(parts) == 0 {
		return nil, timer.Entry{}, notPending(topic, partition, p)
	}
	e, ok, err := parts[0].Schedule().FindPending(p)
	switch {
	case err != nil:
		return nil, timer.Entry{}, parts[0].scheduleError(err)
	case !ok:
		return nil, timer.Entry{}, notPending(topic, partition, p)
	}
	return parts[0], e, nil
}

func notPending(topic string, partition int32, p timer.Position) error {
	return fmt.Errorf("%w: position %s of partition %s-%d: it was delivered, cancelled or replaced,"+
		" has expired, or never was", ErrNotPending, p, topic, partition)
}

// scheduleError says which partition's schedule could not be read.
func (p *Partition) scheduleError(err error) error {
	if p.closed.Load() {
		return fmt.Errorf("%w: %s: %w", ErrClosed, p.Name(), err)
	}
	return fmt.Errorf("schedule of partition %s: %w", p.Name(), err)
}
