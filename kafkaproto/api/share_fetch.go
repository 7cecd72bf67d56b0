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
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// The acquire modes of KIP-1206: max_records is either a soft or a strict limit.
const acquireByBatch, acquireByRecord = 0, 1

// ShareFetch (key 78) lets a share group member acknowledge records and acquire new ones.
//
// Behavior:
//   - Acknowledgements work as in ShareAcknowledge. A request with acknowledgements is not parked,
//     so that the member learns promptly that they are durable. A request from a member with
//     acquired records is parked for at most half a second, because the client cannot send
//     acknowledgements in the meantime.
//   - The acquisition and the delivery count are durable before records are sent. The lock timeout
//     starts at that point.
//   - max_records may be exceeded to complete a batch. The group's lock limit and the member's
//     share of it are never exceeded. The first batch is returned regardless of max_bytes.
//     min_bytes is estimated from the size of recently read records. It is ignored if the group has
//     a rate limit, a concurrency limit or priorities.
//   - Transaction markers, aborted records and offsets removed by compaction are never acquired. If
//     only a few records of a large batch are acquired, the batch is trimmed to those records.
//   - batch_size is ignored. It is a hint for servers that lock whole batches, and this server
//     locks each record.
//   - A session ends when its last connection closes, and its records are redelivered.
//   - SHARE_SESSION_LIMIT_REACHED is returned after max_wait_ms, as in Kafka.
//
// Version notes:
//   - v2: max_records as a strict limit; lock renewal, in a request that fetches no records
func (s *Service) shareFetch(c *call, r *kmsg.ShareFetchRequest) (Reply, error) {
	f := &shareFetchReply{
		s: s, call: c, group: orEmpty(r.GroupID),
		wait: min(time.Duration(r.MaxWaitMillis)*time.Millisecond, fetchWaitMax),
		limits: dispatch.Limits{
			Records: int(r.MaxRecords), IsExact: r.ShareAcquireMode == acquireByRecord,
			MaxBytes: int(min(max(r.MaxBytes, 0), s.o.FetchBytesMax)),
		},
		acquires: r.MaxRecords > 0 && r.ShareSessionEpoch != dispatch.CloseEpoch,
	}
	f.limits.MinBytes = min(int(r.MinBytes), f.limits.MaxBytes)
	f.err = checkShareFetch(r)
	if f.err != nil {
		return f, nil
	}
	in := dispatch.Request{
		Group: f.group, Member: orEmpty(r.MemberID), Epoch: r.ShareSessionEpoch, Connection: c.ctx,
		IsFetch: true, MayRenew: r.IsRenewAck, Lease: workertag.Lease(&r.UnknownTags),
	}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			part := dispatch.RequestPartition{
				Partition: share.Partition{Topic: t.TopicID, Index: p.Partition},
			}
			for _, b := range p.AcknowledgementBatches {
				part.Acks = append(part.Acks,
					ackOf(b.FirstOffset, b.LastOffset, b.AcknowledgeTypes, &b.UnknownTags))
			}
			in.Partitions = append(in.Partitions, part)
		}
	}
	for _, t := range r.ForgottenTopicsData {
		for _, index := range t.Partitions {
			in.Forgotten = append(in.Forgotten, share.Partition{Topic: t.TopicID, Index: index})
		}
	}
	f.shareCall, f.err = s.beginShare(c, &in)
	f.partitions, f.hasLease = len(in.Partitions), in.Lease != 0
	return f, nil
}

func checkShareFetch(r *kmsg.ShareFetchRequest) error {
	switch {
	case r.ShareAcquireMode != acquireByBatch && r.ShareAcquireMode != acquireByRecord:
		return fmt.Errorf("%w: the acquire mode is %d; want 0 or 1", errInvalidRequest,
			r.ShareAcquireMode)
	case r.IsRenewAck && cmp.Or(r.MaxBytes, r.MinBytes, r.MaxRecords, r.MaxWaitMillis) != 0:
		return fmt.Errorf(
			"%w: a fetch that renews locks must set max_bytes, min_bytes, max_records and max_wait_ms to 0",
			errInvalidRequest)
	}
	return nil
}

// shareFetchReply is the Reply for a share fetch. Unless err is set, the dispatcher has already
// applied the request to its share session.
type shareFetchReply struct {
	s          *Service
	call       *call
	group      string
	limits     dispatch.Limits
	wait       time.Duration
	acquires   bool
	hasLease   bool
	partitions int
	shareCall  *dispatch.Call
	err        error // top-level error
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
		if f.acquires {
			records, err = f.acquire(w)
		}
		out.AcquisitionLockTimeoutMillis = int32(f.shareCall.Lock.Milliseconds())
		outcomes, f.err = f.shareCall.Finish(w.Ctx)
	} else if errors.Is(f.err, dispatch.ErrSessionLimit) && f.wait > 0 {
		f.delayRefusal(w)
	}
	if err = cmp.Or(err, w.Ctx.Err()); err != nil {
		return dst, err
	}
	if f.err != nil {
		out.ErrorCode, out.ErrorMessage = f.call.codeOf(f.err, aboutGroup(f.group)), textOf(f.err)
	}
	if f.hasLease {
		setLeaseStatus(&out.UnknownTags, f.shareCall)
	}
	f.add(out, outcomes, records)
	if len(records) == 0 {
		return w.encode(dst, out)
	}
	w.Throttle(f.call.chargeQuota(metadata.QuotaFetched, float64(len(records))))
	w.setThrottleTime(out)
	dst, err = appendResponse(w.Grow(dst, encodedBytes(out)), out)
	return w.fit(dst, before), err
}

// delayRefusal parks a rejected request for max_wait_ms, because clients retry without backoff.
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

// acquire waits until enough records are available or the wait ends, then acquires records and
// returns their batches.
func (f *shareFetchReply) acquire(w *Waiter) (records []byte, err error) {
	if limit, found := quota.Burst(f.s.o.Replicas.Image().Quotas(), metadata.QuotaFetched,
		f.call.quotaClient()); found {
		f.limits.MaxBytes = int(min(float64(f.limits.MaxBytes), limit))
	}
	found := f.shareCall.Poll(f.limits)
	expired := f.wait <= 0
	timeout := w.arm(min(f.wait, cmp.Or(found.Timeout, f.wait)))
	defer w.disarm()
	for ; ; found = f.shareCall.Poll(f.limits) {
		if !f.call.may(acl.Read, acl.OfGroup(f.group)) {
			return nil, nil // Read was revoked during the wait. The next request gets the denial.
		}
		isLast := expired || found.IsUrgent
		if found.HasEnough || found.HasSome && isLast {
			if records, err = f.read(w); len(records) > 0 || err != nil {
				return records, err
			}
			found.Woken = closedChan
		}
		if isLast {
			return nil, nil
		}
		began := w.Clock.Now()
		select {
		case <-found.Woken:
		case <-timeout:
			expired = true
		case <-w.Drain:
			expired = true
		case <-w.Ctx.Done():
			return nil, w.Ctx.Err()
		}
		w.parked += w.Clock.Now().Sub(began)
	}
}

// closedChan is always ready to receive.
var closedChan = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// read acquires as many records as memory allows. It reserves twice their size, because they are
// copied into the response.
func (f *shareFetchReply) read(w *Waiter) ([]byte, error) {
	limits := f.limits
	limits.MaxBytes = min(limits.MaxBytes, w.sizeLimit())
	got, ok := w.tryReserve(2 * int64(max(limits.MaxBytes, FetchChunkBytes)))
	if !ok {
		var err error
		if got, err = w.reserveChunk(FetchChunkBytes); err != nil {
			return nil, err
		}
		limits.MaxBytes = min(limits.MaxBytes, FetchChunkBytes/2)
	}
	records := f.shareCall.Acquire(nil, w.Grow, limits)
	if len(records) == 0 {
		w.Free(records)
		records = nil
	}
	w.resize(got, 2*int64(cap(records)))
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
			Partition: o.Partition.Index, Records: []byte{}, // Records must never be null.
			ErrorCode: f.call.codeOf(o.Err, about), ErrorMessage: textOf(o.Err),
			AcknowledgeErrorCode: f.call.codeOf(o.AckErr, about), AcknowledgeErrorMessage: textOf(o.AckErr),
		}
		p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leaders.hint(f.call, o.Partition,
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
