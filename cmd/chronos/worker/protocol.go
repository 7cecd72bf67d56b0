package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/failuretag"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
)

// This file translates between the worker's requests and ShareFetch and ShareAcknowledge.

const (
	// fetchBytes is the MaxBytes of a fetch. The server still returns a batch that is larger.
	fetchBytes = 1 << 20
	// acquireExactly makes max_records a strict limit.
	acquireExactly = 1
	// ackGap acknowledges an offset that has no record.
	ackGap kgo.AckStatus = 0
)

var errGap = errors.New("the offset has no record")

// request is a ShareFetch if it asks for records, and otherwise a ShareAcknowledge. It does not
// change while it is in flight.
type request struct {
	node, epoch int32
	timeout     time.Duration
	isRenewal   bool
	acks        []partitionAcks

	records        int
	wait           time.Duration
	added, removed []partition         // changes to the partitions of the session
	names          map[[16]byte]string // by topic ID

	// Only the main loop uses these fields, except that the request's goroutine ends with cancel.
	jobs   []*job // those that acks is about, sorted by partition and offset
	sentAt time.Duration
	cancel context.CancelFunc
}

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

type partitionAcks struct {
	partition
	batches []ackBatch
}

// response is the outcome of a request.
type response struct {
	err        error // of the whole request
	fetchErr   error // of the first partition that could not be fetched
	ackErrs    map[partition]error
	lock       time.Duration      // 0 if the broker has not said
	lease      *share.LeaseStatus // nil if the broker ignores leases, or has not responded
	deliveries []delivery
}

// delivery is an acquired offset. If err is set, its record has only a topic, partition and offset.
type delivery struct {
	Job
	err error
}

// acksOf returns the acknowledgements for the jobs of r. Consecutive offsets share a batch if they
// have the same type and no explanation.
func acksOf(r *request) (all []partitionAcks) {
	for _, j := range r.jobs {
		if p := j.id().partition; len(all) == 0 || all[len(all)-1].partition != p {
			all = append(all, partitionAcks{partition: p})
		}
		p, status := &all[len(all)-1], int8(j.result.Status)
		if r.isRenewal {
			status = int8(kgo.AckRenew)
		}
		isExplained := j.reason != "" || j.result.usesNoAttempt()
		if n := len(p.batches) - 1; n >= 0 && !isExplained {
			last := &p.batches[n]
			if last.LastOffset+1 == j.Offset && last.AcknowledgeTypes[0] == status &&
				last.UnknownTags.Len() == 0 {
				last.LastOffset++
				continue
			}
		}
		b := ackBatch{FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{status}}
		if isExplained {
			failuretag.Set(&b.UnknownTags, ledger.Failure{
				Reason: j.reason, RetryAfter: j.result.RetryAfter,
				IsPutOff: j.result.IsPutOff, IsInterrupted: j.result.isInterrupted,
			})
		}
		p.batches = append(p.batches, b)
	}
	return all
}

func (m *member) exchange(ctx context.Context, r *request) (a response) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	a.ackErrs = map[partition]error{}
	if broker := m.client.Broker(int(r.node)); r.records > 0 {
		a.err = a.readFetch(ctx, broker, m.fetchRequest(r), r.names)
	} else {
		a.err = a.readAcknowledge(ctx, broker, m.acknowledgeRequest(r))
	}
	return a
}

func (m *member) acknowledgeRequest(r *request) *kmsg.ShareAcknowledgeRequest {
	out := kmsg.NewPtrShareAcknowledgeRequest()
	out.GroupID, out.MemberID, out.ShareSessionEpoch = &m.group, &m.id, r.epoch
	out.IsRenewAck = r.isRenewal
	workertag.SetLease(&out.UnknownTags, m.lease)
	for i, p := range r.acks {
		if i == 0 || p.topic != r.acks[i-1].topic {
			out.Topics = append(out.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: p.topic})
		}
		t := &out.Topics[len(out.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ShareAcknowledgeRequestTopicPartition{
			Partition: p.index, AcknowledgementBatches: p.batches,
		})
	}
	return out
}

func (m *member) fetchRequest(r *request) *kmsg.ShareFetchRequest {
	out := kmsg.NewPtrShareFetchRequest()
	out.GroupID, out.MemberID, out.ShareSessionEpoch = &m.group, &m.id, r.epoch
	out.MaxWaitMillis, out.MinBytes, out.MaxBytes = int32(r.wait.Milliseconds()), 1, fetchBytes
	out.MaxRecords, out.BatchSize = int32(r.records), int32(r.records)
	out.ShareAcquireMode = acquireExactly
	workertag.SetLease(&out.UnknownTags, m.lease)
	topics, isListed := map[[16]byte]int{}, map[partition]bool{}
	list := func(p partition, batches []ackBatch) {
		if _, ok := topics[p.topic]; !ok {
			topics[p.topic] = len(out.Topics)
			out.Topics = append(out.Topics, kmsg.ShareFetchRequestTopic{TopicID: p.topic})
		}
		one, t := kmsg.NewShareFetchRequestTopicPartition(), &out.Topics[topics[p.topic]]
		one.Partition, isListed[p] = p.index, true
		for _, b := range batches {
			one.AcknowledgementBatches = append(one.AcknowledgementBatches,
				kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
		t.Partitions = append(t.Partitions, one)
	}
	for _, p := range r.acks {
		list(p.partition, p.batches)
	}
	for _, p := range r.added {
		if !isListed[p] {
			list(p, nil)
		}
	}
	for _, p := range r.removed {
		out.ForgottenTopicsData = append(out.ForgottenTopicsData,
			kmsg.ShareFetchRequestForgottenTopicsData{TopicID: p.topic, Partitions: []int32{p.index}})
	}
	return out
}

func (a *response) readAcknowledge(
	ctx context.Context, broker *kgo.Broker, r *kmsg.ShareAcknowledgeRequest,
) error {
	in, err := r.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	a.lock = time.Duration(in.AcquisitionLockTimeoutMillis) * time.Millisecond
	a.lease = workertag.Status(&in.UnknownTags)
	for _, t := range in.Topics {
		for _, p := range t.Partitions {
			if err := errorForCode(p.ErrorCode, p.ErrorMessage); err != nil {
				a.ackErrs[partition{t.TopicID, p.Partition}] = err
			}
		}
	}
	return errorForCode(in.ErrorCode, in.ErrorMessage)
}

func (a *response) readFetch(
	ctx context.Context, broker *kgo.Broker, r *kmsg.ShareFetchRequest, names map[[16]byte]string,
) error {
	in, err := r.RequestWith(ctx, broker)
	if err == nil {
		a.lease = workertag.Status(&in.UnknownTags)
		err = errorForCode(in.ErrorCode, in.ErrorMessage)
	}
	if err != nil {
		return err
	}
	a.lock = time.Duration(in.AcquisitionLockTimeoutMillis) * time.Millisecond
	for _, t := range in.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if err := errorForCode(p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage); err != nil {
				a.ackErrs[partition{t.TopicID, p.Partition}] = err
			}
			a.fetchErr = cmp.Or(a.fetchErr, errorForCode(p.ErrorCode, p.ErrorMessage))
			a.addDeliveries(names[t.TopicID], t.TopicID, p)
		}
	}
	return nil
}

var decompressor = kgo.DefaultDecompressor()

// addDeliveries finds the acquired records in the batches of a partition, which may have others.
func (a *response) addDeliveries(
	topic string, id [16]byte, p *kmsg.ShareFetchResponseTopicPartition,
) {
	if len(p.AcquiredRecords) == 0 {
		return
	}
	read, _ := kgo.ProcessFetchPartition(
		kgo.ProcessFetchPartitionOpts{Topic: topic, Partition: p.Partition},
		&kmsg.FetchResponseTopicPartition{Partition: p.Partition, RecordBatches: p.Records},
		decompressor, nil)
	for _, acquired := range p.AcquiredRecords {
		for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
			d := delivery{TopicID: id, Delivery: acquired.DeliveryCount}
			i, found := slices.BinarySearchFunc(read.Records, offset,
				func(r *kgo.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
			if found {
				d.Record = read.Records[i]
			} else {
				d.Record, d.err = &kgo.Record{Topic: topic, Partition: p.Partition, Offset: offset}, errGap
			}
			if !found && read.Err != nil {
				d.err = fmt.Errorf("%s-%d offset %d cannot be read: %w", topic, p.Partition, offset, read.Err)
			}
			a.deliveries = append(a.deliveries, d)
		}
	}
}
