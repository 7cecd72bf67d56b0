package workload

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

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
)

// Producers write to the topic events. The group readers consumes it, and the copier copies it to
// the topic copies in transactions.
const (
	Events, copies  = "events", "copies"
	Readers, Copier = "readers", "copier"
	Partitions      = 6
	replicas        = 3

	sendEvery   = 10 * time.Millisecond // per pair of a plain and a scheduled record
	idEvery     = 40 * time.Millisecond // per call of sendWithIDs, for each of two senders
	CommitEvery = 100 * time.Millisecond
	Ahead       = 400 * time.Millisecond
	// A record that will be cancelled or replaced has one of these delays. With longDelay, a lost
	// cancellation leaves the record pending at the end of the test.
	shortDelay, longDelay = time.Second, time.Hour
	// RequestTimeout is how long a client waits for a broker's response.
	RequestTimeout = time.Second
	sessionTimeout = 6 * time.Second // the minimum session timeout
)

// The kinds of operation whose progress is tracked. acksOf adds one kind per partition.
const (
	acks, idOps, transactions, commits = "acks", "names", "transactions", "commits"
)

func acksOf(partition int32) string { return fmt.Sprint("acks of partition ", partition) }

// LoopGroup is a set of goroutines that stop together.
type LoopGroup struct {
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

// NewLoopGroup returns an empty group.
func NewLoopGroup() *LoopGroup {
	c := &LoopGroup{}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Repeat calls step in a new goroutine until Stop, with a pause after each call.
func (c *LoopGroup) Repeat(pause time.Duration, step func(n int)) {
	// The Stop method ends this goroutine and waits for it.
	c.done.Go(func() {
		for n := 0; c.ctx.Err() == nil; n++ {
			step(n)
			time.Sleep(pause)
		}
	})
}

// Stop waits until each goroutine has finished its step.
func (c *LoopGroup) Stop() {
	c.cancel()
	c.done.Wait()
}

// ClientOptions makes kgo retry quickly, so that the measured latencies reflect the brokers and not
// the client's backoff.
func ClientOptions(addrs []string, more ...kgo.Opt) []kgo.Opt {
	return append(harness.Quick(50*time.Millisecond,
		kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.FetchMaxWait(250*time.Millisecond),
		kgo.RequestRetries(600), // This lasts 30 s, as kgo's default does with its longer pauses.
		kgo.ProduceRequestTimeout(RequestTimeout), kgo.RequestTimeoutOverhead(RequestTimeout),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics(),
	), more...)
}

// MemberOptions makes a client consume Events in a group, with manual commits.
func MemberOptions(group string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(Events), kgo.DisableAutoCommit(),
		kgo.SessionTimeout(sessionTimeout),
		kgo.RebalanceTimeout(sessionTimeout), kgo.HeartbeatInterval(250 * time.Millisecond),
	}, more...)
}

// Client returns a client with ClientOptions, which closes when the test ends.
func (w *World) Client(more ...kgo.Opt) *kgo.Client {
	w.Helper()
	more = append([]kgo.Opt{kgo.WithContext(w.clientsCtx)}, more...)
	cl, err := kgo.NewClient(ClientOptions(w.Addrs(), more...)...)
	w.Must(err)
	w.Cleanup(cl.CloseAllowingRebalance)
	return cl
}

// ProduceAll produces records, and ends the test unless all are acknowledged within Timeout.
func (w *World) ProduceAll(cl *kgo.Client, records []*kgo.Record) {
	w.Helper()
	defer time.AfterFunc(w.Timeout, cl.Close).Stop()
	w.Must(OracleError("V", cl.ProduceSync(w.Ctx, records...).FirstErr()))
}

// StartLoad starts the producers, consumers and watchers. The caller must defer End.
func (w *World) StartLoad() {
	// An idempotent producer must reset its sequence numbers only after data loss, so treat that as a
	// failure.
	strict := kgo.StopProducerOnDataLossDetected()
	w.producer = w.Client(strict)
	w.senders.Repeat(sendEvery, w.send)
	for range 2 {
		cl := w.Client(strict)
		w.senders.Repeat(idEvery, func(n int) { w.sendWithIDs(cl, n) })
	}
	w.Reader = w.AddReader()
	w.startCopier()
	w.startWatchers()
}

// send produces a plain and a scheduled record without waiting for the responses.
func (w *World) send(n int) {
	partition, started := int32(n%Partitions), time.Now()
	for kind, dueMs := range []int64{plain: 0, scheduled: DueIn(Ahead)} {
		key := w.Tracker.add(kind, dueMs, partition)
		record := RecordOf(Events, partition, key, dueMs)
		w.producer.Produce(w.Ctx, record, func(_ *kgo.Record, err error) {
			if !w.isAcked(err) {
				return
			}
			w.Tracker.change(key, func(e *entry) { e.isAcked = true })
			w.Tracker.Succeed(acks, started)
			w.Tracker.Succeed(acksOf(partition), started)
		})
	}
}

// isAcked reports whether a produce succeeded. Producers retry without limit, so any error during
// the test is a violation.
func (w *World) isAcked(err error) bool {
	if err != nil && w.Ctx.Err() == nil {
		w.Tracker.Violation("V: a producer has failed: %v", err)
	}
	return err == nil
}

// sendWithIDs produces a record with an ID and then cancels, replaces or duplicates it, always
// through another partition.
func (w *World) sendWithIDs(cl *kgo.Client, n int) {
	here := w.upTo(Partitions)
	there := (here + 1 + w.upTo(Partitions-1)) % Partitions
	if n%3 == 2 {
		dueMs := []int64{0, DueIn(Ahead)}[n%2]
		key := w.Tracker.add(duplicated, dueMs, here, there)
		id := strconv.Itoa(key.Number)
		w.sendNow(cl, key, RecordOf(Events, here, key, dueMs, HeaderMessageID, id),
			RecordOf(Events, there, key, dueMs, HeaderMessageID, id))
		return
	}
	dueMs := DueIn([]time.Duration{shortDelay, longDelay}[n%2])
	key := w.Tracker.add(withID, dueMs, here)
	id := strconv.Itoa(key.Number)
	w.sendNow(cl, key, RecordOf(Events, here, key, dueMs, HeaderID, id))
	w.Tracker.change(key, func(e *entry) { e.mayEnd = true })
	endKey, end := key, RecordOf(Events, there, history.Key{Producer: -1}, 0, HeaderCancel, id)
	if n%3 == 1 {
		dueMs = DueIn(Ahead)
		endKey = w.Tracker.add(replacement, dueMs, there)
		w.Tracker.change(endKey, func(e *entry) { e.replaces = &key })
		end = RecordOf(Events, there, endKey, dueMs, HeaderID, id)
	}
	if w.sendNow(cl, endKey, end) {
		w.Tracker.change(key, func(e *entry) { e.endedMs = time.Now().UnixMilli() })
	}
}

func (w *World) sendNow(cl *kgo.Client, key history.Key, records ...*kgo.Record) bool {
	started, results := time.Now(), make(chan error, len(records))
	for _, r := range records {
		cl.Produce(w.Ctx, r, func(_ *kgo.Record, err error) { results <- err })
	}
	for range records {
		select {
		case err := <-results:
			if !w.isAcked(err) {
				return false
			}
		case <-w.Ctx.Done(): // kgo does not abandon a request in flight.
			return false
		}
	}
	w.Tracker.change(key, func(e *entry) { e.isAcked = true })
	w.Tracker.Succeed(idOps, started)
	return true
}

// AddReader adds a member to the readers group. The member commits after each poll.
func (w *World) AddReader() *kgo.Client {
	cl, started := w.Client(MemberOptions(Readers, kgo.BlockRebalanceOnPoll())...), time.Now()
	w.others.Repeat(CommitEvery, func(int) {
		defer cl.AllowRebalance()
		fetches := cl.PollFetches(w.Ctx)
		w.checkFetchErrors(fetches)
		fetches.EachRecord(w.Tracker.RecordRead)
		cl.CommitOffsetsSync(w.Ctx, cl.UncommittedOffsets(),
			func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
				if err == nil && w.recordCommit(req, resp) {
					w.Tracker.Succeed(commits, started)
					started = time.Now()
				}
			})
	})
	return cl
}

func (w *World) recordCommit(
	req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse,
) (isAccepted bool) {
	if len(resp.Topics) == 0 {
		return false
	}
	for _, result := range resp.Topics[0].Partitions {
		for _, p := range req.Topics[0].Partitions {
			if p.Partition == result.Partition && result.ErrorCode == 0 {
				w.Tracker.commit(p.Partition, p.Offset)
				isAccepted = true
			}
		}
	}
	return isAccepted
}

func (w *World) checkFetchErrors(fetches kgo.Fetches) {
	fetches.EachError(func(_ string, _ int32, err error) {
		if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok || errors.Is(err, kerr.OffsetOutOfRange) {
			w.Tracker.Violation("L: a consumer got the error: %v", err)
		}
	})
}

// startCopier copies each event to the next partition of the topic copies, in transactions that
// include its group's offsets. It aborts every third transaction. A copy's value has the event's
// partition and offset, and its key is the transaction's number.
func (w *World) startCopier() {
	var session *kgo.GroupTransactSession
	end := func() {
		if session != nil {
			session.Close()
			session = nil
		}
	}
	// Closing the client ends a transaction in progress.
	ctx, started := w.Ctx, time.Now()
	w.Cleanup(end)
	w.others.Repeat(CommitEvery, func(n int) {
		var err error
		if session == nil {
			session, err = w.newCopier(ctx)
		}
		isCommitted := false
		if err == nil {
			isCommitted, err = w.copyOnce(session, n)
		}
		if isCommitted {
			w.Tracker.Succeed(transactions, started)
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
func (w *World) newCopier(ctx context.Context) (*kgo.GroupTransactSession, error) {
	session, err := kgo.NewGroupTransactSession(ClientOptions(w.Addrs(), MemberOptions(Copier,
		kgo.TransactionalID(Copier), kgo.InstanceID(Copier), kgo.WithContext(ctx))...)...)
	if err == nil {
		_, _, err = session.Client().ProducerID(ctx)
	}
	return session, err
}

func (w *World) copyOnce(session *kgo.GroupTransactSession, n int) (isCommitted bool, err error) {
	ctx := w.Ctx
	// Once its context has ended, kgo neither abandons a request in flight nor fails the records that
	// it has buffered.
	defer context.AfterFunc(ctx, session.Client().Close)()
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
			dueMs = DueIn(Ahead)
		}
		c := RecordOf(copies, (r.Partition+1)%Partitions, key, dueMs)
		c.Key = []byte(strconv.Itoa(n))
		records = append(records, c)
	})
	failed := session.ProduceSync(ctx, records...).FirstErr()
	wants := failed == nil && n%3 != 2
	isCommitted, err = session.End(ctx, kgo.TransactionEndTry(wants))
	if !wants || err == nil && !isCommitted {
		w.Tracker.Lock()
		w.Tracker.aborted[n] = true
		w.Tracker.Unlock()
	}
	return isCommitted, errors.Join(failed, err)
}
