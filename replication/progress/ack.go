package progress

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// AppendResult is the content of a produce response for one partition.
type AppendResult struct {
	// BaseOffset is the first record's offset. It is -1 for a batch in the staging log (the hidden log
	// of scheduled records), whose records get their offsets on delivery.
	BaseOffset batch.Offset
	// HidesOffsets is set if some records have offsets although BaseOffset is -1.
	HidesOffsets bool
	// LogAppendTime is the time that replaced the records' timestamps, or -1 if none did.
	LogAppendTime clock.UnixMs
	// LogStart is the partition log's first offset.
	LogStart batch.Offset
	// Warnings are sent to the producer and logged. They are nil for most batches.
	Warnings []string
	// Notices are sent to a Kafka producer after the warnings. They are usual, and are not logged.
	Notices []string
}

// Ack is the future result of an append. It completes when the batch is below the high watermark,
// or has failed. A retry of a batch in flight shares the original's Ack.
type Ack struct {
	// done is allocated lazily. A response writer usually blocks only on the first batch of a request,
	// and then finds the others complete, so most acks never need a channel.
	done   atomic.Pointer[chan struct{}]
	result AppendResult // constant once done
	err    error        // constant once done
}

// closedDone is the channel that all completed acks share.
var closedDone = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

// NewAck returns an incomplete Ack that will yield result.
func NewAck(result AppendResult) *Ack { return &Ack{result: result} }

// Done returns a channel that is closed when the Ack completes.
func (a *Ack) Done() <-chan struct{} {
	if c := a.done.Load(); c != nil {
		return *c
	}
	c := make(chan struct{})
	if a.done.CompareAndSwap(nil, &c) {
		return c
	}
	return *a.done.Load()
}

// IsDone reports whether the Ack has completed.
func (a *Ack) IsDone() bool { return a.done.Load() == closedDone }

// Result returns the outcome of the append. It is valid only after the Ack has completed.
func (a *Ack) Result() (AppendResult, error) { return a.result, a.err }

// Complete sets the outcome and wakes the waiters. It must be called only once.
func (a *Ack) Complete(err error) {
	a.err = err
	if waited := a.done.Swap(closedDone); waited != nil {
		close(*waited)
	}
}

// CompleteWith is like Complete, and also replaces the result.
func (a *Ack) CompleteWith(result AppendResult, err error) {
	a.result = result
	a.Complete(err)
}

// QueuedAck is an Ack together with the offset that a watermark must reach to complete it.
type QueuedAck struct {
	// WaitOffset is the offset that the queue's watermark must reach.
	WaitOffset batch.Offset
	// DueNow, in the staging queue, makes the ack also wait for the delivery of the batch's records
	// that are already due.
	DueNow bool
	// ThenOffset is used only in the staging log's queue. If it is not 0, the ack afterwards also
	// waits until the partition log's high watermark reaches it.
	ThenOffset batch.Offset
	Ack        *Ack
}

// AckQueue holds the acks of one log in the order of their offsets. Its length is bounded by the
// requests in flight, which the front end bounds by bytes.
type AckQueue struct {
	items []QueuedAck
	head  int
}

// Push adds an ack. It raises the ack's offset to that of its predecessor if necessary, so that the
// queue stays sorted.
func (q *AckQueue) Push(w QueuedAck) {
	if n := len(q.items); n > q.head {
		w.WaitOffset = max(w.WaitOffset, q.items[n-1].WaitOffset)
	}
	q.items = append(q.items, w)
}

// PopReached removes the acks whose offset the watermark has reached, and appends them to out.
func (q *AckQueue) PopReached(watermark batch.Offset, out []QueuedAck) []QueuedAck {
	for q.head < len(q.items) && q.items[q.head].WaitOffset <= watermark {
		out = append(out, q.items[q.head])
		q.items[q.head] = QueuedAck{}
		q.head++
	}
	if q.head == len(q.items) {
		q.items, q.head = q.items[:0], 0
	} else if q.head > 1024 && q.head > len(q.items)/2 {
		q.items = append(q.items[:0], q.items[q.head:]...)
		q.head = 0
	}
	return out
}

// Waiting returns the queued acks, oldest first. The result is valid until the queue changes, and
// must not be modified.
func (q *AckQueue) Waiting() []QueuedAck { return q.items[q.head:] }

// PopAll empties the queue, for a partition that closes or fails.
func (q *AckQueue) PopAll(out []QueuedAck) []QueuedAck {
	out = append(out, q.items[q.head:]...)
	q.items, q.head = nil, 0
	return out
}
