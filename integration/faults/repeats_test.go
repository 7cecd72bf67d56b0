package faults

import (
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/history"
)

// Rows in which requests come again, late and out of order, as a network brings them. They are sent by hand.

const (
	byHand           = "by-hand" // the topic, and the transactional id
	transactionalBit = 1 << 4
)

// insist sends a request to whom find names, until the answer is one that no client would try again after.
func (w *world) insist(find func() int32, req kmsg.Request) (resp kmsg.Response, refusal error) {
	w.Helper()
	w.await(func() (err error) {
		if resp, err = harness.Ask[kmsg.Response](w.Broker(find()).Addr(), req, *patience); err != nil {
			return err
		}
		refusal = kerr.ErrorForCode(codeOf(resp))
		if kerr.IsRetriable(refusal) || errors.Is(refusal, kerr.ConcurrentTransactions) {
			return refusal
		}
		return nil
	})
	return resp, refusal
}

func codeOf(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.AddPartitionsToTxnResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.CreateTopicsResponse:
		return r.Topics[0].ErrorCode
	case *kmsg.EndTxnResponse:
		return r.ErrorCode
	default:
		return resp.(*kmsg.InitProducerIDResponse).ErrorCode
	}
}

func (w *world) handLeader() int32 { return w.Leader(byHand, 0) }

func (w *world) initProducer(find func() int32, id *string) *kmsg.InitProducerIDResponse {
	w.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 4, id, 600_000
	resp, err := w.insist(find, req)
	w.must(err)
	return resp.(*kmsg.InitProducerIDResponse)
}

// repeatBatches sends five batches, the last two to a leader that freezes or dies over them, and then all again to
// its successor. Every other one is scheduled, and so in another log.
func repeatBatches(w *world) {
	const window, answered = 5, 3
	w.create(byHand)
	producer := w.initProducer(w.Controller, nil)
	var writes []history.Write
	for _, isKill := range []bool{true, false} {
		var requests []*kmsg.ProduceRequest
		for range window {
			write := history.Write{Key: history.Key{Number: len(writes)}}
			r := harness.Record(valueOf(write.Key, 0))
			if write.Number%2 == 1 {
				write.DueMs = dueIn(ahead)
				r = harness.Record(valueOf(write.Key, write.DueMs), headerTs, strconv.FormatInt(write.DueMs, 10))
			}
			b := harness.PlainBatch(dueIn(0), r)
			b.ProducerID, b.Epoch, b.Sequence = producer.ProducerID, producer.ProducerEpoch, int32(write.Number)
			writes, requests = append(writes, write), append(requests, w.produceRequest(byHand, b))
		}
		for _, req := range requests[:answered] {
			_, err := w.insist(w.handLeader, req)
			w.must(err)
		}
		if _, err := w.insist(w.handLeader, requests[window-1]); !errors.Is(err, kerr.OutOfOrderSequenceNumber) {
			w.Errorf("O: a batch that overtakes another is answered with %v", err)
		}
		node := w.handLeader()
		s, conn := w.Broker(node), w.dial(node)
		if !isKill {
			s.Pause()
		}
		for _, req := range requests[answered:] {
			w.must(conn.Send(req))
		}
		back := s.Resume
		if isKill {
			s.Kill()
			back = s.Up
		}
		for _, i := range []int{2, 0, 3, 1, 4, 4, 3, 0} {
			_, err := w.insist(w.handLeader, requests[i])
			w.must(lettered("D", err))
		}
		back()
		w.calm()
	}
	_, reads := w.awaitWritten(byHand, writes)
	for i := range reads {
		w.check(lettered("P", history.Phantom(writes, reads[i:i+1])))
		reads[i].Producer = reads[i].Number % 2 // plain records overtake those that wait
	}
	w.check(lettered("D", history.Duplicate(reads)), lettered("O", history.OutOfOrder(reads)))
}

// repeatTransaction: the requests of a committed transaction come again in the middle of the next, to a coordinator
// and a leader that have only read of the first. The next is aborted, and nothing of it may show (KIP-890).
func repeatTransaction(w *world) {
	w.create(byHand)
	coordinator := func() int32 { return w.Coordinator(harness.OfTransaction, byHand) }
	producer := w.initProducer(coordinator, new(byHand))
	produce := func(number int, epoch int16, sequence int32) kmsg.Request {
		b := harness.PlainBatch(dueIn(0), harness.Record(valueOf(history.Key{Number: number}, 0)))
		b.ProducerID, b.Epoch, b.Sequence, b.Attributes = producer.ProducerID, epoch, sequence, transactionalBit
		req := w.produceRequest(byHand, b)
		req.Version, req.TransactionID = 12, new(byHand)
		return req
	}
	end := func(epoch int16, commit bool) kmsg.Request {
		return &kmsg.EndTxnRequest{
			Version: 5, TransactionalID: byHand, ProducerID: producer.ProducerID, ProducerEpoch: epoch, Commit: commit,
		}
	}
	taken := func(find func() int32, req kmsg.Request) kmsg.Response {
		w.Helper()
		resp, err := w.insist(find, req)
		w.must(err)
		return resp
	}
	first := producer.ProducerEpoch
	taken(w.handLeader, produce(0, first, 0))
	second := taken(coordinator, end(first, true)).(*kmsg.EndTxnResponse).ProducerEpoch
	taken(w.handLeader, produce(1, second, 0))
	add := &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: byHand, ProducerID: producer.ProducerID, ProducerEpoch: first,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: byHand, Partitions: []int32{1}}},
	}
	for _, victim := range []func() int32{coordinator, w.handLeader} {
		s := w.Broker(victim())
		s.Kill()
		for _, late := range []struct {
			to  func() int32
			req kmsg.Request
		}{{coordinator, end(first, true)}, {coordinator, add}, {w.handLeader, produce(2, first, 1)}} {
			if _, err := w.insist(late.to, late.req); err == nil {
				w.Errorf("P: a late %s is taken", kmsg.NameForKey(late.req.Key()))
			}
		}
		s.Up()
		w.calm()
	}
	third := taken(coordinator, end(second, false)).(*kmsg.EndTxnResponse).ProducerEpoch
	taken(w.handLeader, produce(3, third, 0))
	taken(coordinator, end(third, true))
	writes := []history.Write{{Key: history.Key{Number: 0}}, {Key: history.Key{Number: 3}}}
	_, reads := w.awaitWritten(byHand, writes)
	w.check(lettered("P", history.Phantom(writes, reads)), lettered("D", history.Duplicate(reads)))
}
