package progress

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Sizes are the appends above a last stable offset, in their order: how many bytes it and the high
// watermark pass when they move. The number of those above the high watermark is bounded by the
// requests in flight.
type Sizes struct {
	items []appendSize // above the high watermark
	held  []heldSize   // below it, and above the last stable offset; at most heldMax
}

type appendSize struct {
	end   batch.Offset
	bytes int64
}

// heldSize is one append, or several that follow each other.
type heldSize struct {
	from  batch.Offset
	bytes int64
}

// heldMax bounds how many appends are told apart while a transaction is open. Beyond it the last
// one stands for more: their bytes count when the first of them can be read, which wakes early.
const heldMax = 4096

// Push takes an append, behind which the log ends.
func (q *Sizes) Push(end batch.Offset, bytes int) {
	q.items = append(q.items, appendSize{end, int64(bytes)})
}

// Pop removes the appends that lie below the marks and returns their bytes. The high watermark has
// moved between two offsets, and the last stable offset with it.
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

// release returns the bytes of what can be read below a last stable offset.
func (q *Sizes) release(lastStable batch.Offset) (bytes int64) {
	n := 0
	for n < len(q.held) && q.held[n].from < lastStable {
		bytes += q.held[n].bytes
		n++
	}
	q.held = slices.Delete(q.held, 0, n)
	return bytes
}
