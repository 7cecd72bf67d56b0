package shares

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// cancelBatchesMax and cancelIDsMax limit the batches that wait for their sweep. The last batch
	// may exceed the number of IDs.
	cancelBatchesMax, cancelIDsMax = 20_000, 500_000
	// sweepIDsMax limits the IDs of one sweep, and so the size of its RPCs.
	sweepIDsMax = 8192
	// plainSweepMax is how long a producer waits for the groups that mayHoldJobs does not select.
	plainSweepMax = 2 * time.Second
)

var errTooManyCancellations = errors.New("too many cancellations are in progress")

// canceller applies the cancellations in produced batches to the jobs of share groups. Each batch
// has a goroutine that waits for its commit. A topic has one sweep at a time, which covers all the
// batches that were committed during the previous sweep.
type canceller struct {
	n       *Node
	ctx     context.Context // close cancels it.
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		batches, ids int
		// committed has an entry for each topic that is being swept.
		committed map[string][]cancellingBatch
	}
}

// cancellingBatch is a batch with cancellations, and the ack that its producer waits for.
type cancellingBatch struct {
	partition.Cancellations
	ack *progress.Ack
}

func newCanceller(n *Node) *canceller {
	c := &canceller{n: n}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mu.committed = map[string][]cancellingBatch{}
	return c
}

func (c *canceller) close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
}

// afterAppend is a partition.JobCanceller.
func (c *canceller) afterAppend(appended partition.Cancellations) *progress.Ack {
	image := c.n.o.Replicas.Image()
	if len(c.n.shardsFor(image, image.Topic(appended.Topic))) == 0 &&
		!c.n.hasPlainGroups(appended.Topic) {
		return appended.Append
	}
	b := cancellingBatch{appended, progress.NewAck(progress.AppendResult{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ctx.Err() != nil:
		b.ack.Complete(notCancelled(c.ctx.Err()))
	case c.mu.batches >= cancelBatchesMax || c.mu.ids >= cancelIDsMax:
		b.ack.Complete(notCancelled(errTooManyCancellations))
	default:
		c.mu.batches, c.mu.ids = c.mu.batches+1, c.mu.ids+len(b.IDs)
		// close stops this goroutine and waits for it.
		c.running.Go(func() { c.run(b) })
	}
	return b.ack
}

// notCancelled hides the identity of the cause, which would select another error code, and the text
// of an unexpected cause, which may contain file paths.
func notCancelled(cause error) error {
	if !IsTransient(cause) && !errors.Is(cause, errTooManyCancellations) {
		return fmt.Errorf("%w; send it again", partition.ErrJobsNotCancelled)
	}
	return fmt.Errorf("%w (%s); send it again", partition.ErrJobsNotCancelled, cause.Error())
}

// run queues a batch once it is committed. If the topic has no sweep, it sweeps until the topic's
// queue is empty.
func (c *canceller) run(b cancellingBatch) {
	select {
	case <-b.Append.Done():
	case <-c.ctx.Done():
		c.finish(b, progress.AppendResult{}, notCancelled(c.ctx.Err()))
		return
	}
	if result, err := b.Append.Result(); err != nil {
		c.finish(b, result, err)
		return
	}
	c.mu.Lock()
	queue, isSwept := c.mu.committed[b.Topic]
	c.mu.committed[b.Topic] = append(queue, b)
	c.mu.Unlock()
	for !isSwept {
		c.mu.Lock()
		batches := c.mu.committed[b.Topic]
		c.mu.committed[b.Topic] = nil
		if isSwept = len(batches) == 0; isSwept {
			delete(c.mu.committed, b.Topic)
		}
		c.mu.Unlock()
		c.sweep(b.Topic, batches)
	}
}

// sweep cancels the jobs of committed batches, and completes their acks.
func (c *canceller) sweep(topic string, batches []cancellingBatch) {
	var all []dispatch.Cancellation
	for _, b := range batches {
		for _, id := range b.IDs {
			all = append(all, dispatch.Cancellation{ID: []byte(id), Before: b.Before})
		}
	}
	var results []dispatch.Cancelled
	for some := range slices.Chunk(all, sweepIDsMax) {
		reached, err := c.cancelSome(topic, some)
		if err != nil {
			for _, b := range batches {
				c.finish(b, progress.AppendResult{}, notCancelled(cmp.Or(c.ctx.Err(), err)))
			}
			return
		}
		results = append(results, reached...)
	}
	for _, b := range batches {
		result, _ := b.Append.Result()
		for i, id := range b.IDs {
			if results[i].Dropped+results[i].Running > 0 {
				result.Warnings = partition.WithoutWarningFor(result.Warnings, id)
			}
		}
		if len(b.IDs) > 0 && results[0].Unsearched > 0 {
			result.Warnings = append(slices.Clip(result.Warnings), fmt.Sprintf("the cancellation did not "+
				"reach the newest %d records of a share group's backlog", results[0].Unsearched))
		}
		results = results[len(b.IDs):]
		c.finish(b, result, nil)
	}
}

// cancelSome returns one result for each cancellation. It fails only for the groups that
// mayHoldJobs selects, so that the producers of other topics do not depend on the coordinators.
func (c *canceller) cancelSome(
	topic string, some []dispatch.Cancellation,
) ([]dispatch.Cancelled, error) {
	q, results := cancelRequest{Cancellations: some}, make([]dispatch.Cancelled, len(some))
	sum, err := c.n.sweep(c.ctx,
		func() ([]busyPartition, error) { return c.n.findBusy(c.ctx, topic, -1) }, q)
	if err == nil {
		ctx, cancel := context.WithTimeout(c.ctx, plainSweepMax)
		defer cancel()
		_ = c.n.cancelAtLeaders(ctx, c.n.findPlainBusy(ctx, topic), q, sum)
	}
	addCancelled(results, sum[""])
	return results, err
}

func (c *canceller) finish(b cancellingBatch, result progress.AppendResult, err error) {
	c.mu.Lock()
	c.mu.batches, c.mu.ids = c.mu.batches-1, c.mu.ids-len(b.IDs)
	c.mu.Unlock()
	b.ack.CompleteWith(result, err)
}
