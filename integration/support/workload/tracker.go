package workload

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
)

// The kinds of record in the workload. Each kind is a separate producer in a history.Key.
const (
	plain       = iota
	scheduled   // scheduled with a short delay
	withID      // scheduled with a schedule ID, and then cancelled or replaced
	replacement // replaces a withID record
	duplicated  // sent to two partitions with one message ID
	stray       // sent by a scenario to a broker that should reject it
	kinds
)

// The control headers.
const (
	HeaderTs        = "chronos-schedule-ts"
	HeaderDelay     = "chronos-schedule-delay"
	HeaderID        = "chronos-schedule-id"
	HeaderCancel    = "chronos-schedule-cancel"
	HeaderMessageID = "chronos-message-id"
)

// violationsMax limits the number of violations that are kept for the report.
const violationsMax = 20

// entry is the producer's view of one record.
type entry struct {
	partitions []int32 // partitions to which the record was sent
	dueMs      int64
	isAcked    bool
	offset     int64 // offset in the acknowledgement; -1 if not recorded
	// mayEnd is set before a cancellation or replacement is sent. endedMs is the time of its
	// acknowledgement.
	mayEnd   bool
	endedMs  int64
	replaces *history.Key // nil unless the record is a replacement
}

type recordKey struct {
	partition int32
	offset    int64
}

// progress has the statistics of the successful operations of one kind.
type progress struct {
	count   int
	longest time.Duration // highest latency
	newest  time.Time     // latest start time of a successful operation
}

// Tracker records the responses that the clients received, for the oracles to check.
type Tracker struct {
	sync.Mutex
	next       [kinds]int
	entries    map[history.Key]*entry
	seen       map[recordKey]history.Read // the first record read at each offset
	committed  map[int32]int64            // highest known committed offsets of the readers group
	aborted    map[int]bool               // the copier's aborted transactions, by number
	progress   map[string]*progress
	violations []string
}

func newTracker() *Tracker {
	return &Tracker{
		entries: map[history.Key]*entry{}, seen: map[recordKey]history.Read{},
		committed: map[int32]int64{},
		aborted:   map[int]bool{}, progress: map[string]*progress{},
	}
}

// add registers a record before it is sent, and returns its key.
func (b *Tracker) add(kind int, dueMs int64, partitions ...int32) history.Key {
	b.Lock()
	defer b.Unlock()
	key := history.Key{Producer: kind, Number: b.next[kind]}
	b.next[kind]++
	b.entries[key] = &entry{partitions: partitions, dueMs: dueMs, offset: -1}
	return key
}

func (b *Tracker) change(key history.Key, change func(*entry)) {
	b.Lock()
	defer b.Unlock()
	change(b.entries[key])
}

// mayBeDropped reports whether a cancellation or a replacement may have reached a record's job.
func (b *Tracker) mayBeDropped(key history.Key) bool {
	b.Lock()
	defer b.Unlock()
	return b.entries[key] != nil && b.entries[key].mayEnd
}

// Succeed records a successful operation of the given kind.
func (b *Tracker) Succeed(work string, started time.Time) {
	b.Lock()
	defer b.Unlock()
	if b.progress[work] == nil {
		b.progress[work] = &progress{}
	}
	p := b.progress[work]
	p.count, p.longest = p.count+1, max(p.longest, time.Since(started))
	if started.After(p.newest) {
		p.newest = started
	}
}

// AddStray registers a record for partition 0 of Events that the caller sends itself. It returns
// the record's value, and the function to call if a broker acknowledges the record.
func (b *Tracker) AddStray() (value string, onAck func(offset int64)) {
	key := b.add(stray, 0, 0)
	return ValueOf(key, 0), func(offset int64) {
		b.change(key, func(e *entry) { e.isAcked, e.offset = true, offset })
	}
}

// Committed returns the highest known committed offsets of the group Readers, by partition.
func (b *Tracker) Committed() map[int32]int64 {
	b.Lock()
	defer b.Unlock()
	return maps.Clone(b.committed)
}

// Longest returns the highest latency of the operations of one kind.
func (b *Tracker) Longest(work string) time.Duration {
	return b.progressOf(work).longest.Round(time.Millisecond)
}

func (b *Tracker) progressOf(work string) progress {
	b.Lock()
	defer b.Unlock()
	if p := b.progress[work]; p != nil {
		return *p
	}
	return progress{}
}

// Violation records a failure for End to report. Any goroutine may call it.
func (b *Tracker) Violation(format string, args ...any) {
	b.Lock()
	defer b.Unlock()
	b.violationLocked(format, args...)
}

func (b *Tracker) violationLocked(format string, args ...any) {
	if len(b.violations) < violationsMax {
		b.violations = append(b.violations,
			fmt.Sprintf(format, args...)+time.Now().Format(" (at 15:04:05.000)"))
	}
}

// RecordRead records a consumed record, and checks it against an earlier read of the same offset.
func (b *Tracker) RecordRead(r *kgo.Record) {
	read, at := readOf(r), recordKey{r.Partition, r.Offset}
	read.ArrivedMs = time.Now().UnixMilli()
	b.Lock()
	defer b.Unlock()
	if was, ok := b.seen[at]; !ok {
		b.seen[at] = read
	} else if was.Key != read.Key {
		b.violationLocked("O: %+v was read as %+v, and as %+v", at, was.Key, read.Key)
	}
}

// commit records an offset that the coordinator of the readers group has acknowledged or returned.
func (b *Tracker) commit(partition int32, offset int64) {
	b.Lock()
	defer b.Unlock()
	b.committed[partition] = max(b.committed[partition], offset)
	if _, ok := b.seen[recordKey{partition, offset - 1}]; offset > 0 && !ok {
		b.violationLocked("G: offset %d of partition %d is committed, but no consumer has read that far",
			offset, partition)
	}
}

// ValueOf encodes the data that the oracles need as a record value. readOf decodes it.
func ValueOf(key history.Key, dueMs int64) string {
	return fmt.Sprintf("%d %d %d %s", key.Producer, key.Number, dueMs, strings.Repeat(".", 40))
}

// readOf decodes a consumed record. A malformed value gets the producer -1, so that it counts as a
// phantom.
func readOf(r *kgo.Record) history.Read {
	read := history.Read{Partition: r.Partition, Offset: r.Offset, StampMs: r.Timestamp.UnixMilli()}
	if _, err := fmt.Sscan(string(r.Value), &read.Producer, &read.Number, &read.DueMs); err != nil {
		read.Producer = -1
	}
	return read
}

// RecordOf returns a record, scheduled unless dueMs is 0, with more headers as name, value, name,
// value.
func RecordOf(
	topic string, partition int32, key history.Key, dueMs int64, headers ...string,
) *kgo.Record {
	r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(ValueOf(key, dueMs))}
	if dueMs != 0 {
		headers = append(headers, HeaderTs, strconv.FormatInt(dueMs, 10))
	}
	for i := 0; i < len(headers); i += 2 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: headers[i], Value: []byte(headers[i+1])})
	}
	return r
}

// DueIn returns the time after d, in Unix milliseconds.
func DueIn(d time.Duration) int64 { return time.Now().Add(d).UnixMilli() }

// ResetLatencies excludes the clients' startup from the reported latencies.
func (b *Tracker) ResetLatencies() {
	b.Lock()
	defer b.Unlock()
	for _, p := range b.progress {
		p.longest = 0
	}
}
