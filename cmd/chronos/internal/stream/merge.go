package stream

import (
	"container/heap"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TopicPartition identifies a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Merge orders the records of several partitions by timestamp.
//
// The order applies to the records below the initial end offsets, which are the end offsets when
// the merge started. Merge releases a record only when every partition has a buffered record or has
// reached its initial end offset. It therefore buffers records, and Full reports which partitions
// the caller should pause.
//
// Newer records are released as they arrive, because the future records of other partitions are
// unknown.
type Merge struct {
	queues      map[TopicPartition]*queue
	heads       heads // the non-empty queues
	numBlocking int   // the number of queues that block the merge
}

// queue buffers the records of one partition.
type queue struct {
	records []*kgo.Record // records[next:] have not been released yet.
	next    int
	end     int64 // the initial end offset
	arrived int64 // all records below this offset have arrived
	skipped int64 // the offset of the last SkipTo
	at      int   // index in heads, or -1 if the queue is not in the heap
}

// queueMax is the number of buffered records at which a partition counts as full.
const queueMax = 5000

// NewMerge returns a Merge for partitions that are read from starts and have the initial end
// offsets in ends.
func NewMerge(starts, ends map[TopicPartition]int64) *Merge {
	m := &Merge{queues: map[TopicPartition]*queue{}}
	for tp, end := range ends {
		f := &queue{end: end, arrived: starts[tp], at: -1}
		m.queues[tp] = f
		if f.isBlocking() {
			m.numBlocking++
		}
	}
	return m
}

// Include adds a partition that was created after the merge started. The merge never waits for it.
func (m *Merge) Include(tp TopicPartition) { m.queues[tp] = &queue{at: -1} }

// Add buffers a record. The records of a partition must be added in offset order. Transaction
// markers are not buffered, but count toward reaching the end offset.
func (m *Merge) Add(r *kgo.Record) {
	f := m.queues[TopicPartition{r.Topic, r.Partition}]
	if f == nil || r.Offset < f.skipped {
		return
	}
	wasBlocking := f.isBlocking()
	if !r.Attrs.IsControl() {
		f.records = append(f.records, r)
	}
	f.arrived = max(f.arrived, r.Offset+1)
	m.update(f, wasBlocking)
}

// Position returns the offset below which all records of a partition have arrived.
func (m *Merge) Position(tp TopicPartition) int64 {
	f := m.queues[tp]
	if f == nil {
		return 0
	}
	return f.arrived
}

// Progress returns a number that grows whenever a partition gets nearer to its initial end offset.
func (m *Merge) Progress() (sum int64) {
	for _, f := range m.queues {
		sum += min(f.arrived, f.end)
	}
	return sum
}

// SkipTo declares that all records of a partition below offset have arrived, which Add cannot tell
// if the last offsets have none. Add then ignores second copies of those records.
func (m *Merge) SkipTo(tp TopicPartition, offset int64) {
	if f := m.queues[tp]; f != nil {
		wasBlocking := f.isBlocking()
		f.arrived, f.skipped = max(f.arrived, offset), offset
		m.update(f, wasBlocking)
	}
}

// Blocking returns the partitions that the merge is waiting for.
func (m *Merge) Blocking() (all []TopicPartition) {
	for tp, f := range m.queues {
		if f.isBlocking() {
			all = append(all, tp)
		}
	}
	return all
}

// Full reports whether a partition has at least queueMax buffered records.
func (m *Merge) Full(tp TopicPartition) bool {
	f := m.queues[tp]
	return f != nil && len(f.records)-f.next >= queueMax
}

// Next returns the next record in timestamp order, or nil if more input is needed.
func (m *Merge) Next() *kgo.Record {
	if m.numBlocking > 0 || len(m.heads) == 0 {
		return nil
	}
	f := m.heads[0]
	wasBlocking := f.isBlocking()
	r := f.records[f.next]
	f.records[f.next] = nil
	f.next++
	if f.next == len(f.records) {
		f.records, f.next = f.records[:0], 0
	}
	m.update(f, wasBlocking)
	return r
}

// IsDone reports whether all partitions have reached their initial end offsets and all buffered
// records were released.
func (m *Merge) IsDone() bool { return m.numBlocking == 0 && len(m.heads) == 0 }

// isBlocking reports whether the queue is empty and may still receive a record below its initial
// end offset.
func (f *queue) isBlocking() bool { return f.next == len(f.records) && f.arrived < f.end }

// update adjusts the heap and the count of blocking queues after f has changed.
func (m *Merge) update(f *queue, wasBlocking bool) {
	switch now := f.isBlocking(); {
	case now && !wasBlocking:
		m.numBlocking++
	case wasBlocking && !now:
		m.numBlocking--
	}
	switch has := f.next < len(f.records); {
	case has && f.at < 0:
		heap.Push(&m.heads, f)
	case has:
		heap.Fix(&m.heads, f.at)
	case f.at >= 0:
		heap.Remove(&m.heads, f.at)
	}
}

func (f *queue) time() time.Time { return f.records[f.next].Timestamp }

// heads is a min-heap of the non-empty queues, ordered by the timestamp of their first record.
type heads []*queue

func (h heads) Len() int { return len(h) }

func (h heads) Less(i, j int) bool { return h[i].time().Before(h[j].time()) }

func (h heads) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push implements heap.Interface.
func (h *heads) Push(x any) {
	f := x.(*queue) //nolint:errcheck // the heap has nothing else
	f.at = len(*h)
	*h = append(*h, f)
}

// Pop implements heap.Interface.
func (h *heads) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last], f.at = nil, -1
	*h = (*h)[:last]
	return f
}
