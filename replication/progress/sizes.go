package progress

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Sizes remembers the sizes of the appends above the last stable offset. It tells waiting fetches
// how many bytes become readable when that offset or the high watermark moves. The requests in
// flight bound the number of appends above the high watermark.
type Sizes struct {
	items []appendSize // above the high watermark
	held  []heldSize   // between the last stable offset and the high watermark
}

type appendSize struct {
	end   batch.Offset
	bytes int64
}

// heldSize is one append, or several consecutive appends.
type heldSize struct {
	from  batch.Offset
	bytes int64
}

// heldMax bounds Sizes.held while a transaction is open. Further appends are merged into the last
// entry. Their bytes then count too early, which only wakes a fetch early.
const heldMax = 4096

// Push records an append that ends at offset end.
func (q *Sizes) Push(end batch.Offset, bytes int) {
	q.items = append(q.items, appendSize{end, int64(bytes)})
}

// Pop returns the bytes that have become readable at each isolation level, after the high watermark
// has moved from from to highWatermark.
func (q *Sizes) Pop(from, highWatermark, lastStable batch.Offset) (bytes [Isolations]int64) {
	n := 0
	holding := lastStable < highWatermark || len(q.held) > 0
	for n < len(q.items) && q.items[n].end <= highWatermark {
		item := q.items[n]
		bytes[readUncommitted] += item.bytes
		if holding {
			q.hold(from, item.bytes)
			from = item.end
		}
		n++
	}
	q.items = slices.Delete(q.items, 0, n)
	bytes[readCommitted] = bytes[readUncommitted]
	if holding {
		bytes[readCommitted] = q.release(lastStable)
	}
	return bytes
}

func (q *Sizes) hold(from batch.Offset, bytes int64) {
	if n := len(q.held); n >= heldMax {
		q.held[n-1].bytes += bytes
		return
	}
	q.held = append(q.held, heldSize{from, bytes})
}

// release removes the appends below lastStable and returns their size.
func (q *Sizes) release(lastStable batch.Offset) (bytes int64) {
	n := 0
	for n < len(q.held) && q.held[n].from < lastStable {
		bytes += q.held[n].bytes
		n++
	}
	q.held = slices.Delete(q.held, 0, n)
	return bytes
}
