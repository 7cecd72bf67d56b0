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
	// Producers write events, which the group of readers reads and the copier copies in transactions.
	events, copies  = "events", "copies"
	readers, copier = "readers", "copier"
	partitions      = 6

	sendEvery   = 10 * time.Millisecond // a plain record and a scheduled one
	nameEvery   = 40 * time.Millisecond // of each of two senders
	commitEvery = 100 * time.Millisecond
	ahead       = 400 * time.Millisecond
	// A record that is to be ended waits namedAhead, or for good: then it shows at the end if it was not.
	namedAhead, forGood = time.Second, time.Hour
	// silenceMax is when a client gives up a broker that does not answer.
	silenceMax = time.Second
	sessionMax = 6 * time.Second // the least that a group may have
)

// The kinds of work that have a pace, beside the acknowledgements of each partition.
const (
	acks, names, transactions, commits = "acks", "names", "transactions", "commits"
)

func acksOf(partition int32) string { return fmt.Sprint("acks of partition ", partition) }

// crew is goroutines that end together.
type crew struct {
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func newCrew() *crew {
	c := &crew{}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// repeat takes steps, with a rest after each, until stop.
func (c *crew) repeat(rest time.Duration, step func(n int)) {
	// Stopped and waited for by stop.
	c.done.Go(func() {
		for n := 0; c.ctx.Err() == nil; n++ {
			step(n)
			time.Sleep(rest)
		}
	})
}

func (c *crew) stop() {
	c.cancel()
	c.done.Wait()
}

// clientOptions make kgo quick to try again, so that the figures are the brokers'.
func clientOptions(addrs []string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(250 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }), kgo.RequestRetries(1000),
		kgo.ProduceRequestTimeout(silenceMax), kgo.RequestTimeoutOverhead(silenceMax), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics(),
		kgo.AlwaysRetryEOF(), // else it takes a broker that dies over a first request for one that wants SASL
	}, more...)
}

func memberOptions(group string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(events), kgo.DisableAutoCommit(), kgo.SessionTimeout(sessionMax),
		kgo.RebalanceTimeout(sessionMax), kgo.HeartbeatInterval(250 * time.Millisecond),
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
	// An idempotent producer that has to begin anew has been told of a loss.
	strict := kgo.StopProducerOnDataLossDetected()
	w.producer = w.client(strict)
	w.senders.repeat(sendEvery, w.send)
	for range 2 {
		cl := w.client(strict)
		w.senders.repeat(nameEvery, func(n int) { w.sendNames(cl, n) })
	}
	w.reader = w.addReader()
	w.startCopier()
	w.startWatchers()
}

// send does not wait for its answers.
func (w *world) send(n int) {
	partition, begun := int32(n%partitions), time.Now()
	for kind, dueMs := range []int64{plain: 0, scheduled: dueIn(ahead)} {
		key := w.book.open(kind, dueMs, partition)
		w.producer.Produce(w.others.ctx, recordOf(events, partition, key, dueMs), func(_ *kgo.Record, err error) {
			if !w.isAcked(err) {
				return
			}
			w.book.change(key, func(e *entry) { e.isAcked = true })
			w.book.succeed(acks, begun)
			w.book.succeed(acksOf(partition), begun)
		})
	}
}

// isAcked judges an answer to a producer, which may try as often as it likes: so none is an error.
func (w *world) isAcked(err error) bool {
	if err != nil && w.others.ctx.Err() == nil {
		w.book.breach("V: a producer has failed: %v", err)
	}
	return err == nil
}

// sendNames cancels, replaces or repeats a record, always from another partition.
func (w *world) sendNames(cl *kgo.Client, n int) {
	here := upTo[int32](w, partitions)
	there := (here + 1 + upTo[int32](w, partitions-1)) % partitions
	if n%3 == 2 {
		dueMs := []int64{0, dueIn(ahead)}[n%2]
		key := w.book.open(twice, dueMs, here, there)
		id := strconv.Itoa(key.Number)
		w.sendNow(cl, key, recordOf(events, here, key, dueMs, headerMessageID, id),
			recordOf(events, there, key, dueMs, headerMessageID, id))
		return
	}
	dueMs := dueIn([]time.Duration{namedAhead, forGood}[n%2])
	key := w.book.open(named, dueMs, here)
	id := strconv.Itoa(key.Number)
	w.sendNow(cl, key, recordOf(events, here, key, dueMs, headerID, id))
	w.book.change(key, func(e *entry) { e.mayEnd = true })
	endKey, end := key, recordOf(events, there, history.Key{Producer: -1}, 0, headerCancel, id)
	if n%3 == 1 {
		dueMs = dueIn(ahead)
		endKey = w.book.open(successor, dueMs, there)
		end = recordOf(events, there, endKey, dueMs, headerID, id)
	}
	if w.sendNow(cl, endKey, end) {
		w.book.change(key, func(e *entry) { e.endedMs = time.Now().UnixMilli() })
	}
}

func (w *world) sendNow(cl *kgo.Client, key history.Key, records ...*kgo.Record) bool {
	begun, answers := time.Now(), make(chan error, len(records))
	for _, r := range records {
		cl.Produce(w.others.ctx, r, func(_ *kgo.Record, err error) { answers <- err })
	}
	for range records {
		select {
		case err := <-answers:
			if !w.isAcked(err) {
				return false
			}
		case <-w.others.ctx.Done(): // kgo does not give up what is on its way
			return false
		}
	}
	w.book.change(key, func(e *entry) { e.isAcked = true })
	w.book.succeed(names, begun)
	return true
}

// addReader gives the group of readers one more member, which commits what it has read.
func (w *world) addReader() *kgo.Client {
	cl, begun := w.client(memberOptions(readers, kgo.BlockRebalanceOnPoll())...), time.Now()
	w.others.repeat(commitEvery, func(int) {
		defer cl.AllowRebalance()
		fetches := cl.PollFetches(w.others.ctx)
		w.judgeFetches(fetches)
		fetches.EachRecord(w.book.see)
		cl.CommitOffsetsSync(w.others.ctx, cl.UncommittedOffsets(),
			func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
				if err == nil && w.noteCommit(req, resp) {
					w.book.succeed(commits, begun)
					begun = time.Now()
				}
			})
	})
	return cl
}

func (w *world) noteCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) (isTaken bool) {
	if len(resp.Topics) == 0 {
		return false
	}
	for _, answer := range resp.Topics[0].Partitions {
		for _, p := range req.Topics[0].Partitions {
			if p.Partition == answer.Partition && answer.ErrorCode == 0 {
				w.book.commit(p.Partition, p.Offset)
				isTaken = true
			}
		}
	}
	return isTaken
}

func (w *world) judgeFetches(fetches kgo.Fetches) {
	fetches.EachError(func(_ string, _ int32, err error) {
		if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok || errors.Is(err, kerr.OffsetOutOfRange) {
			w.book.breach("L: a consumer was told: %v", err)
		}
	})
}

// startCopier copies each event to the next partition of copies, with its group's offsets in the transaction, and
// aborts every third. A copy is known by the place of its event, and has its transaction's number as key.
func (w *world) startCopier() {
	var session *kgo.GroupTransactSession
	end := func() {
		if session != nil {
			session.Close()
			session = nil
		}
	}
	// A transaction that is under way is ended by the client's end.
	ctx, begun := w.others.ctx, time.Now()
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
			w.book.succeed(transactions, begun)
			begun = time.Now()
		}
		if err != nil && ctx.Err() == nil {
			w.Logf("%s the copier begins anew: %v", time.Now().Format("15:04:05.000"), err)
			end()
		}
	})
}

// newCopier ends the transaction that the one before has left open, whose offsets would keep it from reading until that
// times out. kgo by itself ends it only at Begin, which comes after the first read.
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
	w.judgeFetches(fetches)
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
		w.book.Lock()
		w.book.aborted[n] = true
		w.book.Unlock()
	}
	return isCommitted, errors.Join(failed, err)
}
