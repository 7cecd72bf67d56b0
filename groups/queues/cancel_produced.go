package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file is needed only below feature level 5. See partition.JobCanceller.

const (
	// cancelBatchesMax and cancelIDsMax limit the batches that wait for their sweep. The last batch
	// may exceed the number of IDs.
	cancelBatchesMax, cancelIDsMax = 20_000, 500_000
	// sweepIDsMax limits the IDs of one sweep, and so the size of its RPCs.
	sweepIDsMax = 8192
	// plainSweepMax limits each step of a sweep whose failure need not fail the producer.
	plainSweepMax = 2 * time.Second
	// retryAwaitedFor is the default delivery.timeout.ms of Kafka's producer. awaitedIDsMax limits the
	// IDs of failed batches that are expected again.
	retryAwaitedFor, awaitedIDsMax = 2 * time.Minute, 100_000
)

// MissedWarning begins the warning that a producer gets for an incomplete cancellation.
const MissedWarning = "the cancellation may have missed jobs in share groups"

// These warnings are about the jobs that no sweep reaches.
const (
	unreachedDead = MissedWarning + ": below feature level 5, it does not reach dead jobs; " +
		"remove those with chronos queue drop, or run chronos cluster upgrade"
	unreachedByPrefix = MissedWarning + ": below feature level 5, a prefix reaches only pending " +
		"records; cancel each ID, or run chronos cluster upgrade"
)

var errTooManyCancellations = errors.New("too many cancellations are in progress")

// canceller applies the cancellations in produced batches to the jobs of share groups. Each batch
// has a goroutine that waits for its commit. A topic has one sweep at a time, which covers all the
// batches that were committed during the previous sweep.
type canceller struct {
	n     *Node
	tasks *task.Group

	awaitedIDs atomic.Int64 // see expectRetry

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
	ids []string // the keys of Before
	ack *progress.Ack
	// swept ends the dispatcher's expectation of the cancellations.
	swept func()
}

func newCanceller(n *Node) *canceller {
	c := &canceller{n: n, tasks: task.NewGroup()}
	c.mu.committed = map[string][]cancellingBatch{}
	return c
}

// MayHaveJobs implements partition.JobCanceller.
func (c *canceller) MayHaveJobs(topic string) bool {
	image := c.n.o.Replicas.Image()
	return len(c.n.shardsFor(image, image.Topic(topic))) > 0 || c.n.hasPlainGroups(topic)
}

// BeforeAppend implements partition.JobCanceller.
func (c *canceller) BeforeAppend(stored partition.Cancellations) (done func()) {
	byTime := map[clock.UnixMs][]string{}
	for id, before := range stored.Before {
		byTime[before] = append(byTime[before], id)
	}
	var ends []func()
	for before, ids := range byTime {
		ends = append(ends, c.n.ExpectCancellations(stored.Topic, ids, before))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// AfterAppend implements partition.JobCanceller.
func (c *canceller) AfterAppend(stored partition.Cancellations) *progress.Ack {
	b := cancellingBatch{
		stored, slices.Sorted(maps.Keys(stored.Before)), progress.NewAck(progress.AppendResult{}),
		c.BeforeAppend(stored),
	}
	if err := c.start(b); err != nil {
		c.expectRetry(c.n.o.Replicas.Clock(), b)
		b.ack.Complete(notCancelled(err))
	}
	return b.ack
}

func (c *canceller) start(b cancellingBatch) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.batches >= cancelBatchesMax || c.mu.ids >= cancelIDsMax {
		return errTooManyCancellations
	}
	if isStarted := c.tasks.Go(func() { c.run(b) }); !isStarted {
		return context.Canceled
	}
	c.mu.batches, c.mu.ids = c.mu.batches+1, c.mu.ids+len(b.ids)
	return nil
}

// MissedText describes why a cancellation is incomplete. It hides the text of an unexpected cause,
// which may contain file paths.
func MissedText(cause error) string {
	if IsTransient(cause) || errors.Is(cause, errIgnoresBacklogs) {
		return cause.Error()
	}
	return "a group coordinator or a partition leader has failed or has not responded in time"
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
	case <-c.tasks.Done():
		c.finish(b, progress.AppendResult{}, notCancelled(context.Canceled))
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
	if len(batches) == 0 {
		return
	}
	var all []dispatch.Cancellation
	for _, b := range batches {
		for _, id := range b.ids {
			all = append(all, dispatch.Cancellation{ID: []byte(id), Before: b.Before[id]})
		}
	}
	var results []dispatch.Cancelled
	missed, hasDead := c.n.checkBacklogVersions(topic), false
	for some := range slices.Chunk(all, sweepIDsMax) {
		reached, err := c.cancelSome(topic, some)
		if err != nil {
			for _, b := range batches {
				c.finish(b, progress.AppendResult{}, notCancelled(cmp.Or(c.tasks.Context().Err(), err)))
			}
			return
		}
		results, missed = append(results, reached.results...), cmp.Or(missed, reached.missed)
		hasDead = hasDead || reached.hasDead
	}
	for _, b := range batches {
		result, _ := b.Append.Result()
		for i, id := range b.ids {
			if results[i].Dropped+results[i].Running > 0 {
				result.Warnings = partition.WithoutWarningFor(result.Warnings, id)
			}
		}
		if len(b.ids) > 0 && results[0].Unsearched > 0 {
			result.Warnings = append(slices.Clip(result.Warnings), fmt.Sprintf("the cancellation did not "+
				"reach the newest %d records of a share group's backlog", results[0].Unsearched))
		}
		if missed != nil { // The API that has received the batch logs this with the client.
			result.Warnings = append(slices.Clip(result.Warnings),
				fmt.Sprintf("%s (%s); send it again later", MissedWarning, MissedText(missed)))
		}
		if hasDead {
			result.Warnings = append(slices.Clip(result.Warnings), unreachedDead)
		}
		results = results[len(b.ids):]
		c.finish(b, result, nil)
	}
}

// partialSweep is the result of cancelSome.
type partialSweep struct {
	results []dispatch.Cancelled // one for each cancellation
	missed  error                // the cause of a failure that need not fail the producer
	hasDead bool                 // a group of the topic has had a dead job
}

// cancelSome fails only for the groups that mayHoldJobs selects, so that the producers of other
// topics do not depend on the coordinators.
func (c *canceller) cancelSome(topic string, some []dispatch.Cancellation) (partialSweep, error) {
	ctx, q, sum := c.tasks.Context(), cancelRequest{Cancellations: some}, sweepResults{}
	var holding []busyPartition
	missed, err := c.n.sweep(ctx, func() (_ []busyPartition, err error) {
		holding, err = c.n.findBusy(ctx, topic, -1)
		return holding, err
	}, q, sum)
	if err != nil {
		return partialSweep{}, err
	}
	plain, unasked := c.n.findPlainBusy(ctx, topic)
	short, cancel := context.WithTimeout(ctx, plainSweepMax)
	defer cancel()
	idle, busy := c.n.cancelAtLeaders(short, plain, q, sum)
	results := make([]dispatch.Cancelled, len(some))
	addCancelled(results, sum[""])
	hasDead := haveDeadJobs(holding) || haveDeadJobs(plain)
	return partialSweep{results, cmp.Or(missed, unasked, busy, idle), hasDead}, nil
}

func (c *canceller) finish(b cancellingBatch, result progress.AppendResult, err error) {
	c.mu.Lock()
	c.mu.batches, c.mu.ids = c.mu.batches-1, c.mu.ids-len(b.ids)
	c.mu.Unlock()
	if err != nil {
		c.expectRetry(c.n.o.Replicas.Clock(), b)
	} else {
		b.swept()
	}
	b.ack.CompleteWith(result, err)
}

// expectRetry keeps expecting the cancellations of a failed batch for a while. A unique job that
// follows them would otherwise be dropped as a duplicate of the job that the retry then cancels.
func (c *canceller) expectRetry(by clock.Clock, b cancellingBatch) {
	ids, swept := int64(len(b.ids)), b.swept
	end := func() {
		c.awaitedIDs.Add(-ids)
		swept()
	}
	if c.awaitedIDs.Add(ids) > awaitedIDsMax {
		end()
	} else {
		by.AfterFunc(retryAwaitedFor, end) // It only frees memory, so Close need not stop it.
	}
}
