package stream

import (
	"container/heap"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Place is a partition of a topic.
type Place struct {
	Topic     string
	Partition int32
}

// Merge puts the records of several partitions in the order of their times, as far as they were
// there when it began. For that it waits until it has one of each partition, so it keeps some in
// memory: Full says which partitions need not be read on for now. What comes later is passed on as
// it comes, since nobody knows what is still to come elsewhere.
type Merge struct {
	flows map[Place]*flow
	heads heads // of the flows that have records
	wait  int   // flows that have none, and may still get one of before the beginning
}

// flow is one partition.
type flow struct {
	records []*kgo.Record // from next on not passed on yet
	next    int
	end     int64 // where the partition ended when the merge began
	reached bool  // everything below end has come
	at      int   // in heads; -1: not there
}

// flowMax is how many records of a partition are kept before it is full.
const flowMax = 5000

// NewMerge begins with the partitions' offsets: where each is read from, and where it ends now.
func NewMerge(starts, ends map[Place]int64) *Merge {
	m := &Merge{flows: map[Place]*flow{}}
	for place, end := range ends {
		f := &flow{end: end, reached: starts[place] >= end, at: -1}
		m.flows[place] = f
		if !f.reached {
			m.wait++
		}
	}
	return m
}

// Include adds a partition that was made after the beginning, so nothing of it is waited for.
func (m *Merge) Include(place Place) { m.flows[place] = &flow{reached: true, at: -1} }

// Add takes a record. Those of one partition come in the order of their offsets; markers of
// transactions only tell how far the partition has come.
func (m *Merge) Add(r *kgo.Record) {
	f := m.flows[Place{r.Topic, r.Partition}]
	if f == nil {
		return
	}
	waited := f.isWaited()
	if !r.Attrs.IsControl() {
		f.records = append(f.records, r)
	}
	f.reached = f.reached || r.Offset+1 >= f.end
	m.follow(f, waited)
}

// Reach says that nothing more comes of a partition below where it ended at the beginning: the last
// offsets may have no records.
func (m *Merge) Reach(place Place) {
	if f := m.flows[place]; f != nil {
		waited := f.isWaited()
		f.reached = true
		m.follow(f, waited)
	}
}

// Waits lists the partitions that others wait for.
func (m *Merge) Waits() (all []Place) {
	for place, f := range m.flows {
		if f.isWaited() {
			all = append(all, place)
		}
	}
	return all
}

// Full says whether a partition has enough records here.
func (m *Merge) Full(place Place) bool {
	f := m.flows[place]
	return f != nil && len(f.records)-f.next >= flowMax
}

// Next returns the record that comes next, or nil while it is not known.
func (m *Merge) Next() *kgo.Record {
	if m.wait > 0 || len(m.heads) == 0 {
		return nil
	}
	f := m.heads[0]
	waited := f.isWaited()
	r := f.records[f.next]
	f.records[f.next] = nil
	f.next++
	if f.next == len(f.records) {
		f.records, f.next = f.records[:0], 0
	}
	m.follow(f, waited)
	return r
}

// IsDone says whether all that was there at the beginning was passed on.
func (m *Merge) IsDone() bool { return m.wait == 0 && len(m.heads) == 0 }

func (f *flow) isWaited() bool { return f.next == len(f.records) && !f.reached }

// follow keeps the heap and the count in step with a flow that has changed.
func (m *Merge) follow(f *flow, waited bool) {
	switch now := f.isWaited(); {
	case now && !waited:
		m.wait++
	case waited && !now:
		m.wait--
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

func (f *flow) time() time.Time { return f.records[f.next].Timestamp }

// heads is a heap of the flows that have records, by the time of the first.
type heads []*flow

func (h heads) Len() int { return len(h) }

func (h heads) Less(i, j int) bool { return h[i].time().Before(h[j].time()) }

func (h heads) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push implements heap.Interface.
func (h *heads) Push(x any) {
	f := x.(*flow) //nolint:errcheck // the heap has nothing else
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
