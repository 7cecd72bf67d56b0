package relay

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file puts the records of several source partitions into the order of their append times.
// Records from before the source had those are merged by their producers' timestamps.

// mergeInterval is the least time between two reads of the watermarks.
const mergeInterval = 50 * time.Millisecond

// sorter has the fetched records of each partition. It reads no clock and sends no request.
type sorter struct {
	queues [][]*record
	next   []int64 // the offset after the last record that has left its queue
	// The records below existed were there before the source was asked for bound. Whatever the source
	// had acknowledged before them is therefore below bound.
	existed, bound []int64
}

func newSorter(marks []mark) *sorter {
	s := &sorter{queues: make([][]*record, len(marks))}
	for _, m := range marks {
		s.next = append(s.next, m.Next)
	}
	s.existed, s.bound = slices.Clone(s.next), slices.Clone(s.next)
	return s
}

// known returns the offsets below which the records are known to exist.
func (s *sorter) known() []int64 {
	known := slices.Clone(s.bound)
	for p, queue := range s.queues {
		if len(queue) > 0 {
			known[p] = max(known[p], queue[len(queue)-1].offset+1)
		}
	}
	return known
}

// pop returns the next records of one partition. Without any, it needs more records, or else new
// bounds if needsBounds is set.
func (s *sorter) pop() (run []*record, needsBounds bool) {
	first, isOwed, lacksHead := -1, false, false
	var oldest, second batch.UnixMs = math.MaxInt64, math.MaxInt64
	for p, queue := range s.queues {
		if len(queue) > 0 && queue[0].isSkipped {
			return s.take(p, func(r *record) bool { return r.isSkipped }), false
		}
		isOwed = isOwed || s.next[p] < s.existed[p]
		switch {
		case s.next[p] >= s.bound[p]:
			needsBounds = needsBounds || len(queue) > 0
		case len(queue) == 0:
			lacksHead = true
		case queue[0].timestamp < oldest:
			first, oldest, second, needsBounds = p, queue[0].timestamp, oldest, true
		default:
			second = min(second, queue[0].timestamp)
		}
	}
	if !isOwed || lacksHead || first < 0 {
		return nil, needsBounds && !isOwed
	}
	limit := s.bound[first]
	if s.next[first] < s.existed[first] { // A later record may be the last that this partition owes.
		limit = s.existed[first]
	}
	return s.take(first, func(r *record) bool {
		return !r.isSkipped && r.timestamp <= second && r.offset < limit
	}), false
}

// take removes a partition's first record, and those after it that fit.
func (s *sorter) take(p int, fits func(*record) bool) []*record {
	queue, n := s.queues[p], 1
	for n < len(queue) && fits(queue[n]) {
		n++
	}
	run := slices.Clone(queue[:n])
	clear(queue[:n]) // The records pin their fetch responses.
	s.queues[p], s.next[p] = queue[n:], run[n-1].offset+1
	return run
}

// merger stands between a reader's fetchers and its session. Each partition has a share of the
// memory, because the merger needs the next record of all of them.
type merger struct {
	fetched chan chunk
	bytes   []atomic.Int64 // fetched and not passed on, by partition
	share   int64
	// room has a signal for each partition, which its leader's fetcher shares with the others.
	room []task.Signal
}

func (m *merger) isFull(partition int32) bool {
	return m != nil && m.bytes[partition].Load() >= m.share
}

// merge runs until the reader stops.
func (r *reader) merge(source identity, marks []mark) {
	s, out := newSorter(marks), chunk{}
	flush := func() {
		if len(out.records) > 0 {
			r.send(out)
			out = chunk{}
		}
	}
	for askAt := time.Duration(0); r.fetchers.Context().Err() == nil; {
		run, needsBounds := s.pop()
		for _, one := range run {
			out.records, out.bytes = append(out.records, one), out.bytes+one.size()
			r.merger.release(one)
			if out.bytes >= chunkBytes {
				flush()
			}
		}
		switch {
		case len(run) > 0:
		case len(r.merger.fetched) > 0:
			r.receive(s, <-r.merger.fetched)
		case needsBounds && r.o.Clock.Elapsed() < askAt:
			flush()
			task.Sleep(r.o.Clock, askAt-r.o.Clock.Elapsed(), r.fetchers.Done())
		case needsBounds:
			flush()
			askAt = r.o.Clock.Elapsed() + mergeInterval
			known := s.known()
			// After a change of the topic, the session replaces this reader.
			id, ends, ok := r.watermarks(r.fetchers.Context())
			if ok && id == source && len(ends) == len(known) {
				s.setBounds(known, ends)
			}
		default:
			flush()
			select {
			case c := <-r.merger.fetched:
				r.receive(s, c)
			case <-r.fetchers.Done():
			}
		}
	}
}

func (s *sorter) setBounds(known, ends []int64) {
	s.existed = known
	for p := range ends {
		s.bound[p] = max(ends[p], known[p])
	}
}

func (r *reader) receive(s *sorter, c chunk) {
	if c.failed != nil {
		r.send(c)
	}
	for _, one := range c.records {
		s.queues[one.partition] = append(s.queues[one.partition], one)
	}
}

// release gives a record's memory back, and wakes its fetcher once half of the share is free.
func (m *merger) release(r *record) {
	size := int64(r.size())
	if left := m.bytes[r.partition].Add(-size); left <= m.share/2 && left+size > m.share/2 {
		m.room[r.partition].Notify()
	}
}
