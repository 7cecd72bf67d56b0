package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/kafkaproto/inputtag"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
)

// A batch stays within batchBytes, unless it has only one record. That is below Kafka's default of
// max.message.bytes. A refusal lowers the count of its records, and a success doubles it.
const batchBytes, batchRecordsMax = 1_000_000, 1 << 14

const (
	// requestBytes is below the limit of Event Hubs. Each batch counts partitionOverhead more.
	requestBytes, partitionOverhead = 1_040_000, 300
	// produceTimeout leaves time to repeat a batch at another leader within its transaction.
	produceTimeout = 5 * time.Second
)

// refusals are the errors that blame a batch's content. The broker has then stored nothing, so the
// sequence number and the transaction remain valid.
var refusals = []*kerr.Error{
	kerr.InvalidRecord, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidTimestamp,
	kerr.PolicyViolation,
}

type place struct {
	topic     string
	partition int32
}

// lane is the queue of one partition of the target. It has at most one batch in flight.
type lane struct {
	place
	queue       []*record
	sequence    batch.Sequence
	limit, sent int                                 // counts of records in a batch
	response    *kmsg.ProduceResponseTopicPartition // to the last batch
	// isRepeating is set while the target may have the last batch, although it has not said so.
	isRepeating  bool
	isCompressed bool // the last batch
}

// writer produces to the target. It builds the requests itself; DESIGN.md says why.
type writer struct {
	client  *kgo.Client
	clock   clock.Clock
	onRetry func(cause error) // is told of a failure that lasts
	txn     *transactions
	topics  map[string]topic
	lanes   map[place]*lane
	busy    []*lane // those with a queue
	builder batch.Builder
	batches []byte // of the requests in flight

	tagsAppendTimes bool
	isPlain         bool          // the target has refused a compression codec
	throttle        time.Duration // the longest that a response has asked for, until it is taken
	// failedSince is the elapsed time at which the steps began to need repeating, or 0.
	failedSince time.Duration
}

// request is a produce request for one broker.
type request struct {
	*kmsg.ProduceRequest
	broker   int32
	bytes    int
	throttle time.Duration
	err      error
}

func (w *writer) enqueue(to place, r *record) {
	l := w.lanes[to]
	if l == nil {
		l = &lane{place: to, limit: batchRecordsMax}
		w.lanes[to] = l
	}
	l.queue = append(l.queue, r)
	if len(l.queue) == 1 {
		w.busy = append(w.busy, l)
	}
}

// refusal is a record that the target has refused in a batch of its own.
type refusal struct {
	*record
	topic  string
	reason error
}

// isTemporary reports whether the record is valid, but the partition has too many pending ones.
func (r refusal) isTemporary() bool { return errors.Is(r.reason, kerr.PolicyViolation) }

// step sends one batch of each busy lane. After a passing failure it pauses, and the next step
// repeats the batch with its sequence number, so that a leader's move aborts nothing.
func (w *writer) step(ctx context.Context) (refused []refusal, _ error) {
	requests, err := w.build()
	if err == nil {
		err = w.txn.add(ctx, w.busy)
	}
	if err != nil {
		return nil, err
	}
	var brokers sync.WaitGroup
	for _, r := range requests {
		brokers.Go(func() { w.send(ctx, r) })
	}
	brokers.Wait()
	var failure error
	for _, r := range requests {
		if service.IsAnswer(r.err) && !isPassing(r.err) {
			return nil, r.err
		} else if r.err != nil && w.txn != nil {
			w.txn.isSpent = true
		}
		failure, w.throttle = cmp.Or(failure, r.err), max(w.throttle, r.throttle)
	}
	for _, l := range w.busy {
		one, err := w.advance(l)
		if one != nil {
			refused = append(refused, *one)
		} else if err != nil {
			failure = cmp.Or(failure, err)
			if !isPassing(err) {
				return nil, err
			}
		}
	}
	w.busy = slices.DeleteFunc(w.busy, func(l *lane) bool { return len(l.queue) == 0 })
	return refused, w.recover(ctx, failure)
}

// recover prepares the next step. It fails once the failures have outlasted a transaction.
func (w *writer) recover(ctx context.Context, failure error) error {
	if failure == nil {
		w.failedSince = 0
		return nil
	}
	w.failedSince = cmp.Or(w.failedSince, w.clock.Elapsed())
	lasted := w.clock.Elapsed() - w.failedSince
	if lasted > backoff.Max {
		w.onRetry(failure)
	}
	pause := min(max(lasted/4, backoff.Min), heartbeatInterval)
	if lasted > transactionTimeout || !task.Sleep(w.clock, pause, ctx.Done()) {
		return failure
	}
	now := describe(ctx, w.client, slices.Collect(maps.Keys(w.topics))...)
	if isReplaced(w.topics, now) {
		return errRejoin
	}
	w.follow(now)
	return nil
}

// follow takes over the leaders and partitions of a later description.
func (w *writer) follow(later map[string]topic) {
	for name, t := range later {
		if t.err == nil && len(t.leaders) >= len(w.topics[name].leaders) { // A broker may lag.
			w.topics[name] = t
		}
	}
}

// build returns the requests for the busy lanes that have a leader.
func (w *writer) build() (all []*request, _ error) {
	last := map[int32]*request{}
	w.batches = w.batches[:0]
	for _, l := range w.busy {
		p, err := w.nextBatch(l)
		id := w.topics[l.topic].leaders[l.partition].broker
		if err != nil {
			return nil, err
		} else if id < 0 {
			continue
		}
		r, size := last[id], len(p.Records)+partitionOverhead
		if r == nil || r.bytes+size > requestBytes {
			// The client sets acks=all and the timeout.
			r = &request{ProduceRequest: kmsg.NewPtrProduceRequest(), broker: id}
			if w.txn != nil {
				r.TransactionID = &w.txn.id
			}
			last[id], all = r, append(all, r)
		}
		i := slices.IndexFunc(r.Topics,
			func(t kmsg.ProduceRequestTopic) bool { return t.Topic == l.topic })
		if i < 0 {
			i, r.Topics = len(r.Topics), append(r.Topics, kmsg.ProduceRequestTopic{Topic: l.topic})
		}
		r.Topics[i].Partitions, r.bytes = append(r.Topics[i].Partitions, p), r.bytes+size
	}
	return all, nil
}

func (w *writer) nextBatch(l *lane) (p kmsg.ProduceRequestTopicPartition, _ error) {
	first := l.queue[0]
	o := batch.BuilderOptions{Codec: first.codec, BaseTimestamp: first.timestamp}.NoProducer()
	if w.isPlain {
		o.Codec = compression.None
	}
	if t := w.txn; t != nil {
		o.Attributes, o.BaseSequence = batch.AttrTransactional, l.sequence
		o.ProducerID, o.ProducerEpoch = batch.ProducerID(t.producer), batch.ProducerEpoch(t.epoch)
	}
	w.builder.Reset(o)
	for i, r := range l.queue[:min(len(l.queue), l.limit)] {
		if i > 0 && (w.builder.Len()+r.size() > batchBytes || r.hasAppendTime != first.hasAppendTime) {
			break
		}
		if err := w.builder.Append(batch.RecordFields{
			TimestampMs: r.timestamp, Key: r.key, Value: r.value, RawHeaders: r.headers,
		}); err != nil {
			return p, err
		}
	}
	w.batches = slices.Grow(w.batches, w.builder.Len())
	built, err := w.builder.Build(w.batches[len(w.batches):])
	w.batches = w.batches[:min(len(w.batches)+len(built), cap(w.batches))]
	l.sent, l.response, l.isCompressed = w.builder.Count(), nil, o.Codec != compression.None
	p.Partition, p.Records = l.partition, built
	if w.tagsAppendTimes && first.hasAppendTime {
		inputtag.Set(&p.UnknownTags, []byte{})
	}
	return p, err
}

func (w *writer) send(ctx context.Context, r *request) {
	response, err := r.RequestWith(ctx, broker(w.client, r.broker))
	if err != nil {
		r.err = fmt.Errorf("cannot write to broker %d: %w", r.broker, err)
		return
	}
	r.throttle = time.Duration(response.ThrottleMillis) * time.Millisecond
	for _, t := range response.Topics {
		for i, p := range t.Partitions {
			if l := w.lanes[place{t.Topic, p.Partition}]; l != nil {
				l.response = &t.Partitions[i]
			}
		}
	}
}

// advance applies the response to a lane's batch. It narrows a refusal down to one record.
func (w *writer) advance(l *lane) (refused *refusal, _ error) {
	if w.topics[l.topic].leaders[l.partition].broker < 0 { // The batch was not sent.
		return nil, fmt.Errorf("partition %d of %s: %w", l.partition, l.topic, kerr.LeaderNotAvailable)
	}
	response := cmp.Or(l.response, &kmsg.ProduceResponseTopicPartition{
		ErrorCode: kerr.LeaderNotAvailable.Code,
	})
	code, message, valid := response.ErrorCode, response.ErrorMessage, l.sent/2
	if blamed := response.ErrorRecords; len(blamed) > 0 {
		message, valid = cmp.Or(blamed[0].ErrorMessage, message), int(blamed[0].RelativeOffset)
	}
	switch err := service.ErrorOf(code, message); {
	case err == nil:
		l.sequence = (l.sequence + batch.Sequence(l.sent)) & math.MaxInt32
		l.limit, l.isRepeating = min(2*l.limit, batchRecordsMax), false
	case errors.Is(err, kerr.UnsupportedCompressionType) && l.isCompressed:
		w.isPlain = true
		return nil, nil
	case l.isRepeating || !slices.Contains(refusals, kerr.TypedErrorForCode(code)):
		// Only the same batch can be recognized as a duplicate, so a refusal cannot split it now.
		l.limit, l.isRepeating = l.sent, true
		return nil, fmt.Errorf("cannot write to partition %d of %s: %w", l.partition, l.topic, err)
	case l.sent > 1:
		l.limit = min(max(valid, 1), l.sent-1)
		return nil, nil
	default:
		refused = &refusal{l.queue[0], l.topic, err}
	}
	l.queue = l.queue[l.sent:]
	if len(l.queue) == 0 {
		l.queue = nil // The records pin their fetch responses.
	}
	return refused, nil
}

// abort drops the queues, and ends the transaction.
func (w *writer) abort(ctx context.Context) error {
	for _, l := range w.busy {
		if l.isRepeating {
			return errRenew // The lane's next sequence number is unknown.
		}
		l.queue = nil
	}
	w.busy = nil
	return w.txn.end(ctx, false)
}
