package relay

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// A chunk ends when it has chunkBytes. At most chunksMax wait for the session.
	chunkBytes, chunksMax = 64 << 10, 256
	// slabRecords are allocated together.
	slabRecords = 64
	// fetchPause lets records accumulate after a fetch that has reached the end.
	fetchPause = 4 * time.Millisecond
)

// chunk has consecutive results of one fetcher: records, or a cursor that has failed.
type chunk struct {
	records []*record
	bytes   int
	failed  *cursor
}

// reader runs one fetcher for each leader of the source. A partition stops at its first error.
type reader struct {
	*route
	fetchers *task.Group
	chunks   chan chunk
	memory   *semaphore.Weighted // for the bytes of the waiting chunks
	merger   *merger             // nil if the partitions are read in any order
	// unverified counts the cursors that are not yet known to continue at their marks.
	unverified atomic.Int64
}

// read starts a reader. If order has the partitions' marks, it merges them. That includes a single
// one, because the source may have gained another.
func (r *route) read(source topic, cursors []*cursor, order []mark) *reader {
	reader := &reader{
		route: r, fetchers: task.NewGroup(), chunks: make(chan chunk, chunksMax),
		memory: semaphore.NewWeighted(int64(r.roundBytes)),
	}
	byLeader, room := map[int32][]*cursor{}, map[int32]task.Signal{}
	for _, c := range cursors {
		id := source.leaders[c.partition].broker
		byLeader[id], room[id] = append(byLeader[id], c), task.NewSignal()
	}
	reader.unverified.Store(int64(len(cursors)))
	if len(order) > 0 && len(cursors) > 0 {
		reader.merger = &merger{
			fetched: make(chan chunk, chunksMax), bytes: make([]atomic.Int64, len(order)),
			share: int64(max(r.roundBytes/len(order), chunkBytes)),
		}
		for _, l := range source.leaders {
			reader.merger.room = append(reader.merger.room, room[l.broker])
		}
		reader.fetchers.Go(func() { reader.merge(source.identity(), order) })
	}
	for id, led := range byLeader {
		f := &fetcher{
			reader: reader, link: link{broker(r.from, id), r.Source, source}, cursors: led,
			bytes: r.roundBytes / 2 / len(byLeader), room: room[id],
		}
		reader.fetchers.Go(f.follow)
	}
	return reader
}

// fetcher reads the partitions of one leader.
type fetcher struct {
	*reader
	link    link
	cursors []*cursor
	bytes   int // of a response
	room    task.Signal
	next    chunk
	slab    []record // has the room for the next records
}

// errEnough ends the reading of one partition of a response, which the next fetch continues.
var errEnough = errors.New("the partition has used up its share of the memory")

func (f *fetcher) add(one record) error {
	if len(f.slab) == cap(f.slab) {
		f.slab = make([]record, 0, slabRecords)
	}
	f.slab = append(f.slab, one)
	f.next.records = append(f.next.records, &f.slab[len(f.slab)-1])
	f.next.bytes += one.size()
	if f.merger != nil {
		f.merger.bytes[one.partition].Add(int64(one.size()))
	}
	if f.next.bytes >= chunkBytes {
		f.pass(f.next)
		f.next = chunk{records: make([]*record, 0, len(f.next.records))}
		if err := f.fetchers.Context().Err(); err != nil {
			return err
		}
	}
	if one.endsBatch && f.merger.isFull(one.partition) {
		return errEnough
	}
	return nil
}

func (f *fetcher) pass(c chunk) {
	if f.merger == nil {
		f.send(c)
		return
	}
	select {
	case f.merger.fetched <- c:
	case <-f.fetchers.Done():
	}
}

func (f *fetcher) follow() {
	ctx, err := f.fetchers.Context(), service.ErrorOf(kerr.LeaderNotAvailable.Code, nil)
	if f.link.topic.leaders[f.cursors[0].partition].broker >= 0 {
		err = f.link.verify(ctx, f.cursors)
	}
	for _, c := range f.cursors {
		if err == nil && c.err == nil && c.Next == service.Earliest { // The session stores the start.
			c.mark = markAt(c.start)
			err = f.add(record{
				partition: c.partition, offset: c.start - 1, epoch: -1, isSkipped: true, isAbsent: true,
			})
		}
	}
	for hasMore := true; ctx.Err() == nil; {
		if len(f.next.records) > 0 {
			f.pass(f.next)
			f.next, f.slab = chunk{}, nil // The records pin their response.
		}
		for _, c := range f.cursors {
			c.err = cmp.Or(c.err, err)
			if c.err != nil {
				f.pass(chunk{failed: c})
			} else if c.Sum == 0 && !c.isVerified {
				c.isVerified = true
				f.unverified.Add(-1)
			}
		}
		f.cursors = slices.DeleteFunc(f.cursors, func(c *cursor) bool { return c.err != nil })
		if len(f.cursors) == 0 {
			return
		}
		hasMore, err = f.fetch(hasMore)
		// The first partitions may fill a response, so those that have waited longest go first.
		slices.SortStableFunc(f.cursors, func(a, b *cursor) int { return b.idle - a.idle })
	}
}

// fetch reads the partitions that have room. While one has none, it does not wait at the broker.
func (f *fetcher) fetch(hadMore bool) (hasMore bool, err error) {
	isFull := func(c *cursor) bool { return f.merger.isFull(c.partition) }
	size := fetchSize{f.bytes, f.bytes, fetchWait}
	if slices.ContainsFunc(f.cursors, isFull) && !hadMore {
		timer := f.o.Clock.NewTimer(mergeInterval)
		defer timer.Stop()
		select {
		case <-f.room:
		case <-timer.C():
		case <-f.fetchers.Done():
		}
	} else if !hadMore {
		task.Sleep(f.o.Clock, fetchPause, f.fetchers.Done())
	}
	wanted := slices.DeleteFunc(slices.Clone(f.cursors), isFull)
	if len(wanted) == 0 {
		return false, nil
	} else if len(wanted) < len(f.cursors) {
		size.wait = 0
	}
	if f.merger != nil {
		size.partition = min(f.bytes, int(f.merger.share))
	}
	hasMore, err = f.link.fetch(f.fetchers.Context(), wanted, size, f.add)
	if err == nil {
		f.status.noteReadable(wanted)
	}
	return hasMore, err
}

// send gives up when the reader stops.
func (r *reader) send(c chunk) {
	c.bytes = min(c.bytes, r.roundBytes)
	if r.memory.Acquire(r.fetchers.Context(), int64(c.bytes)) == nil {
		select {
		case r.chunks <- c:
		case <-r.fetchers.Done():
		}
	}
}

// take returns a received chunk and those that are waiting, until they have bytesMax.
func (r *reader) take(first chunk, bytesMax int) (records []*record, failed []*cursor, bytes int) {
	for c := first; ; c = <-r.chunks {
		records = append(records, c.records...)
		if c.failed != nil {
			failed = append(failed, c.failed)
		}
		bytes += c.bytes
		if bytes >= bytesMax || len(r.chunks) == 0 {
			r.memory.Release(int64(bytes))
			return records, failed, bytes
		}
	}
}
