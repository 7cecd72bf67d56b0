package relay

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// A chunk ends when it has chunkBytes. At most chunksMax wait for the session.
	chunkBytes, chunksMax = 64 << 10, 256
	// fetchPause lets records accumulate after a fetch that has reached the end.
	fetchPause = 4 * time.Millisecond
)

// chunk has consecutive results of one fetcher: records, or a cursor that has failed.
type chunk struct {
	records []record
	bytes   int
	failed  *cursor
}

// reader runs one fetcher for each leader of the source. A partition stops at its first error.
type reader struct {
	*route
	fetchers *task.Group
	chunks   chan chunk
	memory   *semaphore.Weighted // for the bytes of the waiting chunks
}

func (r *route) read(source topic, cursors []*cursor) *reader {
	reader := &reader{
		route: r, fetchers: task.NewGroup(), chunks: make(chan chunk, chunksMax),
		memory: semaphore.NewWeighted(int64(r.roundBytes)),
	}
	byLeader := map[int32][]*cursor{}
	for _, c := range cursors {
		id := source.leaders[c.partition].broker
		byLeader[id] = append(byLeader[id], c)
	}
	for id, led := range byLeader {
		l := link{broker(r.from, id), r.Source, source}
		reader.fetchers.Go(func() { reader.follow(l, led, r.roundBytes/2/len(byLeader)) })
	}
	return reader
}

func (r *reader) follow(l link, cursors []*cursor, fetchBytes int) {
	ctx, err := r.fetchers.Context(), service.ErrorOf(kerr.LeaderNotAvailable.Code, nil)
	if l.topic.leaders[cursors[0].partition].broker >= 0 {
		err = l.verify(ctx, cursors)
	}
	var next chunk
	add := func(one record) error {
		next.records, next.bytes = append(next.records, one), next.bytes+one.size()
		if next.bytes < chunkBytes {
			return nil
		}
		r.send(next)
		next = chunk{records: make([]record, 0, len(next.records))}
		return ctx.Err()
	}
	for _, c := range cursors {
		if err == nil && c.err == nil && c.Next == service.Earliest { // The session stores the start.
			c.mark = markAt(c.start)
			err = add(record{
				partition: c.partition, offset: c.start - 1, epoch: -1, isSkipped: true, isAbsent: true,
			})
		}
	}
	for hasMore := true; ctx.Err() == nil; {
		if len(next.records) > 0 {
			r.send(next)
			next = chunk{}
		}
		for _, c := range cursors {
			c.err = cmp.Or(c.err, err)
			if c.err != nil {
				r.send(chunk{failed: c})
			}
		}
		cursors = slices.DeleteFunc(cursors, func(c *cursor) bool { return c.err != nil })
		if len(cursors) == 0 || !hasMore && !task.Sleep(r.o.Clock, fetchPause, ctx.Done()) {
			return
		}
		if hasMore, err = l.fetch(ctx, cursors, fetchBytes, add); err == nil {
			r.status.noteReadable(cursors)
		}
		// The first partitions may fill a response, so those that have waited longest go first.
		slices.SortStableFunc(cursors, func(a, b *cursor) int { return b.idle - a.idle })
	}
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
func (r *reader) take(first chunk, bytesMax int) (records []*record, failed []*cursor) {
	bytes := 0
	for c := first; ; c = <-r.chunks {
		for i := range c.records {
			records = append(records, &c.records[i])
		}
		if c.failed != nil {
			failed = append(failed, c.failed)
		}
		bytes += c.bytes
		if bytes >= bytesMax || len(r.chunks) == 0 {
			r.memory.Release(int64(bytes))
			return records, failed
		}
	}
}
