package faults

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/history"
)

// The kinds of records, each of which counts as a producer of its own.
const (
	plain     = iota
	scheduled // a little ahead
	named     // scheduled under an id, and then cancelled or replaced
	successor // what replaces one of those
	twice     // sent to two partitions with one message id
	stray     // sent by a row, to a broker that should not take it
	kinds
)

const (
	headerTs, headerID, headerCancel = "chronos-schedule-ts", "chronos-schedule-id", "chronos-schedule-cancel"
	headerMessageID                  = "chronos-message-id"
	// breachesMax bounds what is kept of the failures that are found while the load runs.
	breachesMax = 20
)

// entry is what the producer of a record knows.
type entry struct {
	partitions []int32 // to which it was sent
	dueMs      int64
	isAcked    bool
	offset     int64 // of the acknowledgement; -1 if that had none
	// mayEnd says that a cancel or a successor was sent; endedMs, when that was acknowledged.
	mayEnd  bool
	endedMs int64
}

type place struct {
	partition int32
	offset    int64
}

// pace is how one kind of work has fared.
type pace struct {
	count   int
	longest time.Duration // from a beginning to its success
	newest  time.Time     // the latest beginning that has had success
}

// book is all that the clients were told.
type book struct {
	sync.Mutex
	next      [kinds]int
	entries   map[history.Key]*entry
	seen      map[place]history.Read // by the group of readers, at first
	committed map[int32]int64        // the highest offsets of that group that anybody was told
	aborted   map[int]bool           // the copier's transactions, by number
	paces     map[string]*pace
	breaches  []string
}

func newBook() *book {
	return &book{
		entries: map[history.Key]*entry{}, seen: map[place]history.Read{}, committed: map[int32]int64{},
		aborted: map[int]bool{}, paces: map[string]*pace{},
	}
}

// open notes a record before it is sent.
func (b *book) open(kind int, dueMs int64, partitions ...int32) history.Key {
	b.Lock()
	defer b.Unlock()
	key := history.Key{Producer: kind, Number: b.next[kind]}
	b.next[kind]++
	b.entries[key] = &entry{partitions: partitions, dueMs: dueMs, offset: -1}
	return key
}

func (b *book) change(key history.Key, change func(*entry)) {
	b.Lock()
	defer b.Unlock()
	change(b.entries[key])
}

// succeed notes that some work has ended well.
func (b *book) succeed(work string, begun time.Time) {
	b.Lock()
	defer b.Unlock()
	if b.paces[work] == nil {
		b.paces[work] = &pace{}
	}
	p := b.paces[work]
	p.count, p.longest = p.count+1, max(p.longest, time.Since(begun))
	if begun.After(p.newest) {
		p.newest = begun
	}
}

func (b *book) paceOf(work string) pace {
	b.Lock()
	defer b.Unlock()
	if p := b.paces[work]; p != nil {
		return *p
	}
	return pace{}
}

func (b *book) breach(format string, args ...any) {
	b.Lock()
	defer b.Unlock()
	b.breachLocked(format, args...)
}

func (b *book) breachLocked(format string, args ...any) {
	if len(b.breaches) < breachesMax {
		b.breaches = append(b.breaches, fmt.Sprintf(format, args...)+time.Now().Format(" (at 15:04:05.000)"))
	}
}

// see notes what a reader has got.
func (b *book) see(r *kgo.Record) {
	read, at := readOf(r), place{r.Partition, r.Offset}
	read.ArrivedMs = time.Now().UnixMilli()
	b.Lock()
	defer b.Unlock()
	if was, ok := b.seen[at]; !ok {
		b.seen[at] = read
	} else if was.Key != read.Key {
		b.breachLocked("O: %+v was read as %+v, and as %+v", at, was.Key, read.Key)
	}
}

// commit notes an offset that the readers' coordinator has taken or told.
func (b *book) commit(partition int32, offset int64) {
	b.Lock()
	defer b.Unlock()
	b.committed[partition] = max(b.committed[partition], offset)
	if _, ok := b.seen[place{partition, offset - 1}]; offset > 0 && !ok {
		b.breachLocked("G: offset %d of partition %d is committed, and nobody has read so far", offset, partition)
	}
}

// valueOf returns the value of a record, from which readOf has all that the oracles need.
func valueOf(key history.Key, dueMs int64) string {
	return fmt.Sprintf("%d %d %d %s", key.Producer, key.Number, dueMs, strings.Repeat(".", 40))
}

// readOf makes a record that it cannot understand one of no producer, and so a phantom.
func readOf(r *kgo.Record) history.Read {
	read := history.Read{Partition: r.Partition, Offset: r.Offset, StampMs: r.Timestamp.UnixMilli()}
	if _, err := fmt.Sscan(string(r.Value), &read.Producer, &read.Number, &read.DueMs); err != nil {
		read.Producer = -1
	}
	return read
}

// recordOf returns a record, scheduled unless dueMs is 0, with more headers as name, value, name, value.
func recordOf(topic string, partition int32, key history.Key, dueMs int64, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(valueOf(key, dueMs))}
	if dueMs != 0 {
		headers = append(headers, headerTs, strconv.FormatInt(dueMs, 10))
	}
	for i := 0; i < len(headers); i += 2 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: headers[i], Value: []byte(headers[i+1])})
	}
	return r
}

func dueIn(d time.Duration) int64 { return time.Now().Add(d).UnixMilli() }

// forgetWaits keeps the first steps of the clients out of the figures.
func (b *book) forgetWaits() {
	b.Lock()
	defer b.Unlock()
	for _, p := range b.paces {
		p.longest = 0
	}
}
