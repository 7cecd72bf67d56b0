package faults

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/history"
)

const (
	// Producers write to the topic events. The group readers consumes it, and the copier copies it to
	// the topic copies in transactions.
	events, copies  = "events", "copies"
	readers, copier = "readers", "copier"
	partitions      = 6

	sendEvery   = 10 * time.Millisecond // per pair of a plain and a scheduled record
	idEvery     = 40 * time.Millisecond // per call of sendWithIDs, for each of two senders
	commitEvery = 100 * time.Millisecond
	ahead       = 400 * time.Millisecond
	// A record that will be cancelled or replaced has one of these delays. With longDelay, a lost
	// cancellation leaves the record pending at the end of the test.
	shortDelay, longDelay = time.Second, time.Hour
	// requestTimeout is how long a client waits for a broker's response.
	requestTimeout = time.Second
	sessionTimeout = 6 * time.Second // the minimum session timeout
)

// The kinds of operation whose progress is tracked. acksOf adds one kind per partition.
const (
	acks, idOps, transactions, commits = "acks", "names", "transactions", "commits"
)

func acksOf(partition int32) string { return fmt.Sprint("acks of partition ", partition) }

// loopGroup is a set of goroutines that stop together.
type loopGroup struct {
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func newLoopGroup() *loopGroup {
	c := &loopGroup{}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// repeat calls step in a new goroutine until stop, with a pause after each call.
func (c *loopGroup) repeat(pause time.Duration, step func(n int)) {
	// The stop method ends this goroutine and waits for it.
	c.done.Go(func() {
		for n := 0; c.ctx.Err() == nil; n++ {
			step(n)
			time.Sleep(pause)
		}
	})
}

func (c *loopGroup) stop() {
	c.cancel()
	c.done.Wait()
}

// clientOptions makes kgo retry quickly, so that the measured latencies reflect the brokers and not
// the client's backoff.
func clientOptions(addrs []string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(250 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }), kgo.RequestRetries(1000),
		kgo.ProduceRequestTimeout(requestTimeout), kgo.RequestTimeoutOverhead(requestTimeout), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics(),
		// Without this option, kgo assumes that SASL is required if a broker dies during a connection's
		// first request.
		kgo.AlwaysRetryEOF(),
	}, more...)
}

func memberOptions(group string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(events), kgo.DisableAutoCommit(), kgo.SessionTimeout(sessionTimeout),
		kgo.RebalanceTimeout(sessionTimeout), kgo.HeartbeatInterval(250 * time.Millisecond),
	}, more...)
}

func (w *world) client(more ...kgo.Opt) *kgo.Client {
	w.Helper()
	cl, err := kgo.NewClient(clientOptions(w.Addrs(), more...)...)
	w.must(err)
	w.Cleanup(cl.CloseAllowingRebalance)
	return cl
}

func (w *world) startLoad() {
	// An idempotent producer must reset its sequence numbers only after data loss, so treat that as a
	// failure.
	strict := kgo.StopProducerOnDataLossDetected()
	w.producer = w.client(strict)
	w.senders.repeat(sendEvery, w.send)
	for range 2 {
		cl := w.client(strict)
		w.senders.repeat(idEvery, func(n int) { w.sendWithIDs(cl, n) })
	}
	w.reader = w.addReader()
	w.startCopier()
	w.startWatchers()
}

// send produces a plain and a scheduled record without waiting for the responses.
func (w *world) send(n int) {
	partition, started := int32(n%partitions), time.Now()
	for kind, dueMs := range []int64{plain: 0, scheduled: dueIn(ahead)} {
		key := w.tracker.add(kind, dueMs, partition)
		w.producer.Produce(w.others.ctx, recordOf(events, partition, key, dueMs), func(_ *kgo.Record, err error) {
			if !w.isAcked(err) {
				return
			}
			w.tracker.change(key, func(e *entry) { e.isAcked = true })
			w.tracker.succeed(acks, started)
			w.tracker.succeed(acksOf(partition), started)
		})
	}
}

// isAcked reports whether a produce succeeded. Producers retry without limit, so any error during
// the test is a violation.
func (w *world) isAcked(err error) bool {
	if err != nil && w.others.ctx.Err() == nil {
		w.tracker.violation("V: a producer has failed: %v", err)
	}
	return err == nil
}

// sendWithIDs produces a record with an ID and then cancels, replaces or duplicates it, always
// through another partition.
func (w *world) sendWithIDs(cl *kgo.Client, n int) {
	here := upTo[int32](w, partitions)
	there := (here + 1 + upTo[int32](w, partitions-1)) % partitions
	if n%3 == 2 {
		dueMs := []int64{0, dueIn(ahead)}[n%2]
		key := w.tracker.add(duplicated, dueMs, here, there)
		id := strconv.Itoa(key.Number)
		w.sendNow(cl, key, recordOf(events, here, key, dueMs, headerMessageID, id),
			recordOf(events, there, key, dueMs, headerMessageID, id))
		return
	}
	dueMs := dueIn([]time.Duration{shortDelay, longDelay}[n%2])
	key := w.tracker.add(withID, dueMs, here)
	id := strconv.Itoa(key.Number)
	w.sendNow(cl, key, recordOf(events, here, key, dueMs, headerID, id))
	w.tracker.change(key, func(e *entry) { e.mayEnd = true })
	endKey, end := key, recordOf(events, there, history.Key{Producer: -1}, 0, headerCancel, id)
	if n%3 == 1 {
		dueMs = dueIn(ahead)
		endKey = w.tracker.add(replacement, dueMs, there)
		end = recordOf(events, there, endKey, dueMs, headerID, id)
	}
	if w.sendNow(cl, endKey, end) {
		w.tracker.change(key, func(e *entry) { e.endedMs = time.Now().UnixMilli() })
	}
}

func (w *world) sendNow(cl *kgo.Client, key history.Key, records ...*kgo.Record) bool {
	started, results := time.Now(), make(chan error, len(records))
	for _, r := range records {
		cl.Produce(w.others.ctx, r, func(_ *kgo.Record, err error) { results <- err })
	}
	for range records {
		select {
		case err := <-results:
			if !w.isAcked(err) {
				return false
			}
		case <-w.others.ctx.Done(): // kgo does not abandon a request in flight.
			return false
		}
	}
	w.tracker.change(key, func(e *entry) { e.isAcked = true })
	w.tracker.succeed(idOps, started)
	return true
}

// addReader adds a member to the readers group. The member commits after each poll.
func (w *world) addReader() *kgo.Client {
	cl, started := w.client(memberOptions(readers, kgo.BlockRebalanceOnPoll())...), time.Now()
	w.others.repeat(commitEvery, func(int) {
		defer cl.AllowRebalance()
		fetches := cl.PollFetches(w.others.ctx)
		w.checkFetchErrors(fetches)
		fetches.EachRecord(w.tracker.recordRead)
		cl.CommitOffsetsSync(w.others.ctx, cl.UncommittedOffsets(),
			func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
				if err == nil && w.recordCommit(req, resp) {
					w.tracker.succeed(commits, started)
					started = time.Now()
				}
			})
	})
	return cl
}

func (w *world) recordCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) (isAccepted bool) {
	if len(resp.Topics) == 0 {
		return false
	}
	for _, result := range resp.Topics[0].Partitions {
		for _, p := range req.Topics[0].Partitions {
			if p.Partition == result.Partition && result.ErrorCode == 0 {
				w.tracker.commit(p.Partition, p.Offset)
				isAccepted = true
			}
		}
	}
	return isAccepted
}

func (w *world) checkFetchErrors(fetches kgo.Fetches) {
	fetches.EachError(func(_ string, _ int32, err error) {
		if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok || errors.Is(err, kerr.OffsetOutOfRange) {
			w.tracker.violation("L: a consumer got the error: %v", err)
		}
	})
}

// startCopier copies each event to the next partition of the topic copies, in transactions that
// include its group's offsets. It aborts every third transaction. A copy's value has the event's
// partition and offset, and its key is the transaction's number.
func (w *world) startCopier() {
	var session *kgo.GroupTransactSession
	end := func() {
		if session != nil {
			session.Close()
			session = nil
		}
	}
	// Closing the client ends a transaction in progress.
	ctx, started := w.others.ctx, time.Now()
	w.Cleanup(end)
	w.others.repeat(commitEvery, func(n int) {
		var err error
		if session == nil {
			session, err = w.newCopier(ctx)
		}
		isCommitted := false
		if err == nil {
			isCommitted, err = w.copyOnce(session, n)
		}
		if isCommitted {
			w.tracker.succeed(transactions, started)
			started = time.Now()
		}
		if err != nil && ctx.Err() == nil {
			w.Logf("%s the copier restarts: %v", time.Now().Format("15:04:05.000"), err)
			end()
		}
	})
}

// newCopier creates a session and aborts any transaction that the previous session left open. That
// transaction's offsets would block reading until it timed out. kgo by itself aborts it only in
// Begin, which follows the first read.
func (w *world) newCopier(ctx context.Context) (*kgo.GroupTransactSession, error) {
	session, err := kgo.NewGroupTransactSession(clientOptions(w.Addrs(), memberOptions(copier,
		kgo.TransactionalID(copier), kgo.InstanceID(copier), kgo.WithContext(ctx))...)...)
	if err == nil {
		_, _, err = session.Client().ProducerID(ctx)
	}
	return session, err
}

func (w *world) copyOnce(session *kgo.GroupTransactSession, n int) (isCommitted bool, err error) {
	ctx := w.others.ctx
	fetches := session.PollFetches(ctx)
	w.checkFetchErrors(fetches)
	if fetches.NumRecords() == 0 {
		return false, nil
	}
	if err := session.Begin(); err != nil {
		return false, err
	}
	var records []*kgo.Record
	fetches.EachRecord(func(r *kgo.Record) {
		key, dueMs := history.Key{Producer: int(r.Partition), Number: int(r.Offset)}, int64(0)
		if r.Offset%4 == 0 {
			dueMs = dueIn(ahead)
		}
		c := recordOf(copies, (r.Partition+1)%partitions, key, dueMs)
		c.Key = []byte(strconv.Itoa(n))
		records = append(records, c)
	})
	failed := session.ProduceSync(ctx, records...).FirstErr()
	wants := failed == nil && n%3 != 2
	isCommitted, err = session.End(ctx, kgo.TransactionEndTry(wants))
	if !wants || err == nil && !isCommitted {
		w.tracker.Lock()
		w.tracker.aborted[n] = true
		w.tracker.Unlock()
	}
	return isCommitted, errors.Join(failed, err)
}
