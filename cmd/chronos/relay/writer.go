package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A batch stays within batchBytes, unless it has only one record. That is below Kafka's default of
// max.message.bytes. A refusal lowers the count of its records, and a success doubles it.
const batchBytes, batchRecordsMax = 1_000_000, 1 << 14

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
}

// writer produces to the target. It builds the requests itself, because kgo's producer drops the
// reason for a refusal, and fails all records of the partition.
type writer struct {
	client  *kgo.Client
	txn     *transactions
	topics  map[string]topic
	lanes   map[place]*lane
	busy    []*lane // those with a queue
	builder batch.Builder
	batches []byte // of the requests in flight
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

// step sends one batch of each busy lane.
func (w *writer) step(ctx context.Context) (refused []refusal, _ error) {
	requests := map[int32]*kmsg.ProduceRequest{}
	w.batches = w.batches[:0]
	for _, l := range w.busy {
		id := w.topics[l.topic].leaders[l.partition].broker
		if id < 0 {
			return nil, fmt.Errorf("partition %d of %s has no leader", l.partition, l.topic)
		} else if requests[id] == nil {
			requests[id] = kmsg.NewPtrProduceRequest() // The client sets acks=all and the timeout.
		}
		if err := w.addBatch(requests[id], l); err != nil {
			return nil, err
		}
	}
	if err := w.txn.add(ctx, w.busy); err != nil {
		return nil, err
	}
	var brokers errgroup.Group
	for id, request := range requests {
		brokers.Go(func() error { return w.send(ctx, id, request) })
	}
	if err := brokers.Wait(); err != nil {
		return nil, err
	}
	for _, l := range w.busy {
		if one, err := l.advance(); err != nil {
			return nil, fmt.Errorf("cannot write to partition %d of %s: %w", l.partition, l.topic, err)
		} else if one != nil {
			refused = append(refused, *one)
		}
	}
	w.busy = slices.DeleteFunc(w.busy, func(l *lane) bool { return len(l.queue) == 0 })
	return refused, nil
}

func (w *writer) addBatch(request *kmsg.ProduceRequest, l *lane) error {
	first := l.queue[0]
	o := batch.BuilderOptions{Codec: first.codec, BaseTimestamp: first.timestamp}.NoProducer()
	if t := w.txn; t != nil {
		request.TransactionID, o.Attributes, o.BaseSequence = &t.id, batch.AttrTransactional, l.sequence
		o.ProducerID, o.ProducerEpoch = batch.ProducerID(t.producer), batch.ProducerEpoch(t.epoch)
	}
	w.builder.Reset(o)
	for i, r := range l.queue[:min(len(l.queue), l.limit)] {
		if i > 0 && w.builder.Len()+r.size() > batchBytes {
			break
		}
		if err := w.builder.Append(batch.RecordFields{
			TimestampMs: r.timestamp, Key: r.key, Value: r.value, RawHeaders: r.headers,
		}); err != nil {
			return err
		}
	}
	w.batches = slices.Grow(w.batches, w.builder.Len())
	built, err := w.builder.Build(w.batches[len(w.batches):])
	w.batches = w.batches[:min(len(w.batches)+len(built), cap(w.batches))]
	l.sent, l.response = w.builder.Count(), nil
	i := slices.IndexFunc(request.Topics,
		func(t kmsg.ProduceRequestTopic) bool { return t.Topic == l.topic })
	if i < 0 {
		i = len(request.Topics)
		request.Topics = append(request.Topics, kmsg.ProduceRequestTopic{Topic: l.topic})
	}
	request.Topics[i].Partitions = append(request.Topics[i].Partitions,
		kmsg.ProduceRequestTopicPartition{Partition: l.partition, Records: built})
	return err
}

func (w *writer) send(ctx context.Context, id int32, request *kmsg.ProduceRequest) error {
	response, err := request.RequestWith(ctx, broker(w.client, id))
	if err != nil {
		return fmt.Errorf("cannot write to broker %d: %w", id, err)
	}
	for _, t := range response.Topics {
		for i, p := range t.Partitions {
			if l := w.lanes[place{t.Topic, p.Partition}]; l != nil {
				l.response = &t.Partitions[i]
			}
		}
	}
	return nil
}

// advance applies the response to a batch. It narrows a refusal down to one record.
func (l *lane) advance() (refused *refusal, _ error) {
	if l.response == nil {
		return nil, errors.New("the response lacks the partition")
	}
	code, message, valid := l.response.ErrorCode, l.response.ErrorMessage, l.sent/2
	if blamed := l.response.ErrorRecords; len(blamed) > 0 {
		message, valid = cmp.Or(blamed[0].ErrorMessage, message), int(blamed[0].RelativeOffset)
	}
	switch err := service.ErrorOf(code, message); {
	case err == nil:
		l.sequence = (l.sequence + batch.Sequence(l.sent)) & math.MaxInt32
		l.limit = min(2*l.limit, batchRecordsMax)
	case !slices.Contains(refusals, kerr.TypedErrorForCode(code)):
		return nil, err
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
		l.queue = nil
	}
	w.busy = nil
	return w.txn.end(ctx, false)
}
