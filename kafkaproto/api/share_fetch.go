package api

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The ways in which a member wants its number of records: KIP-1206.
const acquireByBatch, acquireByRecord = 0, 1

// ShareFetch (key 78): a member of a share group acknowledges records, and acquires others.
//
// Behavior:
//   - Acknowledgements are those of ShareAcknowledge. A request that has any is not parked, so that
//     the member hears at once that they are durable. One of a member that holds records is parked
//     for half a second at most, as its acknowledgements wait in the client meanwhile.
//   - What is acquired is durable with its delivery count before it is sent. Locks run from then
//     on.
//   - max_records may be passed to finish a batch; the group's locks never are, nor the member's
//     share of them. The first batch comes whatever max_bytes says. min_bytes is judged by the size
//     of the records that were read last.
//   - Markers, aborted records and offsets that compaction has emptied are never acquired. A large
//     batch of which few records are is cut down to those.
//   - batch_size is a hint for a server that keeps its locks by batches; here each record has its
//     own.
//   - A session ends with the last of its connections, and its records are redelivered.
//   - SHARE_SESSION_LIMIT_REACHED is returned after max_wait_ms, as in Kafka.
//
// Version notes:
//   - v2: max_records as a strict limit; renewal, in a request that asks for nothing
func (s *Service) shareFetch(c *call, r *kmsg.ShareFetchRequest) (Reply, error) {
	f := &shareFetchReply{
		s: s, call: c, group: orEmpty(r.GroupID),
		wait: min(time.Duration(r.MaxWaitMillis)*time.Millisecond, fetchWaitMax),
		limits: dispatch.Limits{
			Records: int(r.MaxRecords), IsExact: r.ShareAcquireMode == acquireByRecord,
			MaxBytes: int(min(max(r.MaxBytes, 0), FetchBytesMax)),
		},
		takes: r.MaxRecords > 0 && r.ShareSessionEpoch != dispatch.CloseEpoch,
	}
	f.limits.MinBytes = min(int(r.MinBytes), f.limits.MaxBytes)
	if f.err = checkShareFetch(r); f.err != nil {
		return f, nil
	}
	in := dispatch.Request{
		Group: f.group, Member: orEmpty(r.MemberID), Epoch: r.ShareSessionEpoch, Connection: c.ctx,
		IsFetch: true, MayRenew: r.IsRenewAck,
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			named := dispatch.Named{Partition: share.Partition{Topic: t.TopicID, Index: p.Partition}}
			for _, b := range p.AcknowledgementBatches {
				named.Acks = append(named.Acks, ackOf(b.FirstOffset, b.LastOffset, b.AcknowledgeTypes))
			}
			in.Partitions = append(in.Partitions, named)
		}
	}
	for _, t := range r.ForgottenTopicsData {
		for _, index := range t.Partitions {
			in.Forgotten = append(in.Forgotten, share.Partition{Topic: t.TopicID, Index: index})
		}
	}
	f.begun, f.err = s.beginShare(&in)
	f.partitions = len(in.Partitions)
	return f, nil
}

func checkShareFetch(r *kmsg.ShareFetchRequest) error {
	switch {
	case r.ShareAcquireMode != acquireByBatch && r.ShareAcquireMode != acquireByRecord:
		return fmt.Errorf("%w: the acquire mode is %d; want 0 or 1", errInvalidRequest,
			r.ShareAcquireMode)
	case r.IsRenewAck && cmp.Or(r.MaxBytes, r.MinBytes, r.MaxRecords, r.MaxWaitMillis) != 0:
		return fmt.Errorf("%w: a fetch that renews locks has 0 for its bytes, records and wait",
			errInvalidRequest)
	}
	return nil
}

// shareFetchReply is a share fetch whose session is entered.
type shareFetchReply struct {
	s          *Service
	call       *call
	group      string
	limits     dispatch.Limits
	wait       time.Duration
	takes      bool
	partitions int
	begun      *dispatch.Call
	err        error // of the whole request
}

// Ready implements Reply.
func (f *shareFetchReply) Ready() bool { return false }

// Held implements Reply.
func (f *shareFetchReply) Held() int64 {
	return int64(len(f.group) + (1+f.partitions)*2*fetchPartitionBytes)
}

// AppendBody implements Reply.
func (f *shareFetchReply) AppendBody(w *Waiter, dst []byte) (_ []byte, err error) {
	out := kmsg.NewPtrShareFetchResponse()
	out.Version = f.call.Version
	before := w.reserved
	var records []byte
	var outcomes []dispatch.Outcome
	defer func() { w.Free(records) }()
	if f.err == nil {
		if f.takes {
			records, err = f.take(w)
		}
		out.AcquisitionLockTimeoutMillis = int32(f.begun.Lock.Milliseconds())
		outcomes, f.err = f.begun.Finish(w.Ctx)
	} else if errors.Is(f.err, dispatch.ErrSessionLimit) && f.wait > 0 {
		f.delayRefusal(w)
	}
	if err = cmp.Or(err, w.Ctx.Err()); err != nil {
		return dst, err
	}
	if f.err != nil {
		out.ErrorCode, out.ErrorMessage = f.call.codeOf(f.err, aboutGroup(f.group)), textOf(f.err)
	}
	if f.add(out, outcomes, records); len(records) == 0 {
		return w.encode(dst, out)
	}
	w.Throttle(f.s.take(metadata.QuotaFetched, f.call.ClientID, float64(len(records))))
	w.tellThrottle(out)
	return w.fit(out.AppendTo(w.Grow(dst, encodedBytes(out))), before), nil
}

// delayRefusal parks the request for its wait, because clients ask again without a pause.
func (f *shareFetchReply) delayRefusal(w *Waiter) {
	began := w.Clock.Now()
	defer w.disarm()
	select {
	case <-w.arm(f.wait):
	case <-w.Drain:
	case <-w.Ctx.Done():
	}
	w.parked += w.Clock.Now().Sub(began)
}

// take returns the batches of what is acquired, once there is enough or the wait is over.
func (f *shareFetchReply) take(w *Waiter) (records []byte, err error) {
	if most, found := quota.Most(f.s.o.Replicas.Image().Quotas(), metadata.QuotaFetched,
		f.call.ClientID); found {
		f.limits.MaxBytes = int(min(float64(f.limits.MaxBytes), most))
	}
	found := f.begun.Poll(f.limits)
	isOver := f.wait <= 0
	up := w.arm(min(f.wait, cmp.Or(found.Patience, f.wait)))
	defer w.disarm()
	for ; ; found = f.begun.Poll(f.limits) {
		isLast := isOver || found.IsUrgent
		if found.HasEnough || found.HasSome && isLast {
			if records, err = f.read(w); len(records) > 0 || err != nil {
				return records, err
			}
			found.Woken = atOnce
		}
		if isLast {
			return nil, nil
		}
		began := w.Clock.Now()
		select {
		case <-found.Woken:
		case <-up:
			isOver = true
		case <-w.Drain:
			isOver = true
		case <-w.Ctx.Done():
			return nil, w.Ctx.Err()
		}
		w.parked += w.Clock.Now().Sub(began)
	}
}

// atOnce can always be received from.
var atOnce = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// read takes as much as there is memory for: twice, for it is copied into the answer.
func (f *shareFetchReply) read(w *Waiter) ([]byte, error) {
	limits := f.limits
	limits.MaxBytes = min(limits.MaxBytes, w.grant())
	got, ok := w.tryReserve(2 * int64(max(limits.MaxBytes, FetchPieceBytes)))
	if !ok {
		var err error
		if got, err = w.reservePiece(FetchPieceBytes); err != nil {
			return nil, err
		}
		limits.MaxBytes = min(limits.MaxBytes, FetchPieceBytes/2)
	}
	records := f.begun.Take(nil, w.Grow, limits)
	if len(records) == 0 {
		w.Free(records)
		records = nil
	}
	w.settle(got, 2*int64(cap(records)))
	return records, nil
}

func (f *shareFetchReply) add(
	out *kmsg.ShareFetchResponse, outcomes []dispatch.Outcome, records []byte,
) {
	var leaders shareLeaders
	for i := range byPartition(outcomes) {
		o, about := &outcomes[i], aboutShare(outcomes[i].Partition)
		if i == 0 || o.Partition.Topic != outcomes[i-1].Partition.Topic {
			out.Topics = append(out.Topics, kmsg.ShareFetchResponseTopic{TopicID: o.Partition.Topic})
		}
		p := kmsg.ShareFetchResponseTopicPartition{
			Partition: o.Partition.Index, Records: []byte{}, // They are never null.
			ErrorCode: f.call.codeOf(o.Err, about), ErrorMessage: textOf(o.Err),
			AcknowledgeErrorCode: f.call.codeOf(o.AckErr, about), AcknowledgeErrorMessage: textOf(o.AckErr),
		}
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leaders.hint(f.s, o.Partition,
			p.ErrorCode, p.AcknowledgeErrorCode)
		for _, r := range o.Acquired {
			p.Records = records[o.From:o.To]
			p.AcquiredRecords = append(p.AcquiredRecords,
				kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
					FirstOffset: int64(r.First), LastOffset: int64(r.Last), DeliveryCount: r.Count,
				})
		}
		t := &out.Topics[len(out.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, b := range leaders {
		out.NodeEndpoints = append(out.NodeEndpoints,
			kmsg.ShareFetchResponseNodeEndpoint{NodeID: b.node, Host: b.host, Port: b.port, Rack: b.rack})
	}
}
