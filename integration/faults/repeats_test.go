package faults

import (
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file has the scenarios with duplicate, late and reordered requests. They use raw protocol
// requests.

const (
	rawName          = "by-hand" // both the topic and the transactional ID
	transactionalBit = 1 << 4
)

// sendWithRetries sends req to the broker that find returns, until the response has no retriable
// error.
func (w *world) sendWithRetries(find func() int32, req kmsg.Request) (resp kmsg.Response, codeErr error) {
	w.Helper()
	w.Await(func() (err error) {
		if resp, err = harness.RoundTrip[kmsg.Response](w.Broker(find()).Addr(), req, *timeout); err != nil {
			return err
		}
		codeErr = kerr.ErrorForCode(codeOf(resp))
		if kerr.IsRetriable(codeErr) || errors.Is(codeErr, kerr.ConcurrentTransactions) {
			return codeErr
		}
		return nil
	})
	return resp, codeErr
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

func (w *world) rawLeader() int32 { return w.Leader(rawName, 0) }

func (w *world) initProducer(find func() int32, id *string) *kmsg.InitProducerIDResponse {
	w.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 4, id, 600_000
	resp, err := w.sendWithRetries(find, req)
	w.Must(err)
	return resp.(*kmsg.InitProducerIDResponse)
}

// repeatBatches sends five batches, the last two to a leader that is frozen or being killed. It
// then resends all five to the new leader. Every other batch is scheduled, and so goes to the
// staging log.
func repeatBatches(w *world) {
	const window, acked = 5, 3
	w.Create(rawName)
	producer := w.initProducer(w.Controller, nil)
	var writes []history.Write
	for _, isKill := range []bool{true, false} {
		var requests []*kmsg.ProduceRequest
		for range window {
			write := history.Write{Number: len(writes)}
			r := harness.Record(workload.ValueOf(write.Key, 0))
			if write.Number%2 == 1 {
				write.DueMs = workload.DueIn(workload.Ahead)
				r = harness.Record(workload.ValueOf(write.Key, write.DueMs), workload.HeaderTs, strconv.FormatInt(write.DueMs, 10))
			}
			b := harness.PlainBatch(workload.DueIn(0), r)
			b.ProducerID, b.Epoch, b.Sequence = producer.ProducerID, producer.ProducerEpoch, int32(write.Number)
			writes, requests = append(writes, write), append(requests, w.produceRequest(rawName, b))
		}
		for _, req := range requests[:acked] {
			_, err := w.sendWithRetries(w.rawLeader, req)
			w.Must(err)
		}
		if _, err := w.sendWithRetries(w.rawLeader, requests[window-1]); !errors.Is(err, kerr.OutOfOrderSequenceNumber) {
			w.Errorf("O: an out-of-order batch returned %v", err)
		}
		node := w.rawLeader()
		s, conn := w.Broker(node), w.dial(node)
		if !isKill {
			s.Pause()
		}
		for _, req := range requests[acked:] {
			w.Must(conn.Send(req))
		}
		back := s.Resume
		if isKill {
			s.Kill()
			back = s.Up
		}
		for _, i := range []int{2, 0, 3, 1, 4, 4, 3, 0} {
			_, err := w.sendWithRetries(w.rawLeader, requests[i])
			w.Must(workload.OracleError("D", err))
		}
		back()
		w.AwaitHealthy()
	}
	_, reads := w.AwaitWritten(rawName, writes)
	for i := range reads {
		w.Check(workload.OracleError("P", history.Phantom(writes, reads[i:i+1])))
		reads[i].Producer = reads[i].Number % 2 // Plain records overtake scheduled ones.
	}
	w.Check(workload.OracleError("D", history.Duplicate(reads)), workload.OracleError("O", history.OutOfOrder(reads)))
}

// repeatTransaction resends the requests of a committed transaction during the next transaction.
// After a failover, the coordinator and the leader know the first transaction only from their logs.
// The second transaction aborts, and none of its records may be visible (KIP-890).
func repeatTransaction(w *world) {
	w.Create(rawName)
	coordinator := func() int32 { return w.Coordinator(harness.TxnCoordinator, rawName) }
	producer := w.initProducer(coordinator, new(rawName))
	produce := func(number int, epoch int16, sequence int32) kmsg.Request {
		b := harness.PlainBatch(workload.DueIn(0), harness.Record(workload.ValueOf(history.Key{Number: number}, 0)))
		b.ProducerID, b.Epoch, b.Sequence, b.Attributes = producer.ProducerID, epoch, sequence, transactionalBit
		req := w.produceRequest(rawName, b)
		req.Version, req.TransactionID = 12, new(rawName)
		return req
	}
	end := func(epoch int16, commit bool) kmsg.Request {
		return &kmsg.EndTxnRequest{
			Version: 5, TransactionalID: rawName, ProducerID: producer.ProducerID, ProducerEpoch: epoch, Commit: commit,
		}
	}
	mustSend := func(find func() int32, req kmsg.Request) kmsg.Response {
		w.Helper()
		resp, err := w.sendWithRetries(find, req)
		w.Must(err)
		return resp
	}
	first := producer.ProducerEpoch
	mustSend(w.rawLeader, produce(0, first, 0))
	second := mustSend(coordinator, end(first, true)).(*kmsg.EndTxnResponse).ProducerEpoch
	mustSend(w.rawLeader, produce(1, second, 0))
	add := &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: rawName, ProducerID: producer.ProducerID, ProducerEpoch: first,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: rawName, Partitions: []int32{1}}},
	}
	for _, victim := range []func() int32{coordinator, w.rawLeader} {
		s := w.Broker(victim())
		s.Kill()
		for _, late := range []struct {
			to  func() int32
			req kmsg.Request
		}{{coordinator, end(first, true)}, {coordinator, add}, {w.rawLeader, produce(2, first, 1)}} {
			if _, err := w.sendWithRetries(late.to, late.req); err == nil {
				w.Errorf("P: a late %s was accepted", kmsg.NameForKey(late.req.Key()))
			}
		}
		s.Up()
		w.AwaitHealthy()
	}
	third := mustSend(coordinator, end(second, false)).(*kmsg.EndTxnResponse).ProducerEpoch
	mustSend(w.rawLeader, produce(3, third, 0))
	mustSend(coordinator, end(third, true))
	writes := []history.Write{{Number: 0}, {Number: 3}}
	_, reads := w.AwaitWritten(rawName, writes)
	w.Check(workload.OracleError("P", history.Phantom(writes, reads)), workload.OracleError("D", history.Duplicate(reads)))
}
