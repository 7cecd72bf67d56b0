package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/stream"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// kgo reports records, but neither the offsets that it passes without one, nor the errors that it
// retries. Its silence may thus mean a slow link, an outage, or a tail that is compacted, aborted
// or deleted. A probe fetches from the leaders itself, and only their responses end a partition.
const (
	// outageMax is how long probes may fail before the command does. It outlasts a failover.
	outageMax = 20 * time.Second
	// probeBytes limits the response to a probe, except for its first batch.
	probeBytes = 1 << 20
)

// quietBackoff lengthens the silence before a probe whenever a probe has found records, because
// those cross a slow link twice.
var quietBackoff = task.NewBackoff(time.Second, 16*time.Second)

var errWithheld = service.Errorf("the broker returns no records, although the partition has more")

// prober advances the partitions for which a merge waits in vain.
type prober struct {
	client    *kgo.Client
	span      *span
	merge     *stream.Merge
	committed bool
	clock     clock.Clock

	quiet             time.Duration
	heardAt, failedAt time.Time // failedAt is the start of the current outage, or zero
	progress          int64     // that of the merge at heardAt
}

// afterPoll probes if the merge has been waiting in silence. Records beyond the initial end offsets
// do not break that silence. afterPoll fails after a long outage.
func (p *prober) afterPoll(ctx context.Context) error {
	waits, before := p.merge.Blocking(), p.merge.Progress()
	if before != p.progress || len(waits) == 0 {
		p.progress, p.heardAt, p.failedAt = before, p.clock.Now(), time.Time{}
		return nil
	}
	if p.clock.Now().Sub(p.heardAt) < p.quiet {
		return nil
	}
	err := p.probe(ctx, waits)
	p.progress, p.heardAt = p.merge.Progress(), p.clock.Now()
	switch {
	case err == nil, p.progress != before:
		p.failedAt = time.Time{}
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return err
	case p.failedAt.IsZero():
		p.failedAt = p.heardAt
	case p.heardAt.Sub(p.failedAt) >= outageMax:
		return fmt.Errorf("the output is incomplete: %w", err)
	}
	return nil
}

// probe fetches once from each partition.
func (p *prober) probe(ctx context.Context, waits []stream.TopicPartition) error {
	topics := slices.Collect(maps.Keys(p.span.topicIDs))
	found, err := service.Metadata(ctx, p.client, topics...) // kadm would use cached metadata.
	if err != nil {
		return fmt.Errorf("find the leaders: %w", err)
	}
	leaders := map[stream.TopicPartition]int32{}
	for _, t := range found.Topics {
		name := *cmp.Or(t.Topic, new(""))
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			return fmt.Errorf("read %s: %w", name, kerr.UnknownTopicOrPartition)
		}
		for _, one := range t.Partitions {
			leaders[stream.TopicPartition{Topic: name, Partition: one.Partition}] = one.Leader
		}
	}
	type source struct {
		leader int32
		topic  string
	}
	sources := map[source][]int32{}
	for _, tp := range waits {
		leader, isKnown := leaders[tp]
		if !isKnown || leader < 0 {
			err = fmt.Errorf("read %s-%d: %w", tp.Topic, tp.Partition, kerr.LeaderNotAvailable)
			continue
		}
		from := source{leader, tp.Topic}
		sources[from] = append(sources[from], tp.Partition)
	}
	for from, partitions := range sources {
		err = cmp.Or(p.fetch(ctx, from.leader, from.topic, partitions), err)
	}
	return err
}

func (p *prober) fetch(ctx context.Context, leader int32, topic string, partitions []int32) error {
	t := kmsg.FetchRequestTopic{Topic: topic, TopicID: p.span.topicIDs[topic]}
	for _, index := range partitions {
		one := kmsg.NewFetchRequestTopicPartition()
		one.Partition, one.PartitionMaxBytes = index, probeBytes
		one.FetchOffset = p.merge.Position(stream.TopicPartition{Topic: topic, Partition: index})
		t.Partitions = append(t.Partitions, one)
	}
	request := kmsg.NewPtrFetchRequest()
	request.MinBytes, request.MaxBytes, request.Topics = 1, probeBytes, []kmsg.FetchRequestTopic{t}
	request.MaxWaitMillis = int32(fetchWaitMax.Milliseconds())
	if p.committed {
		request.IsolationLevel = 1
	}
	response, err := request.RequestWith(ctx, p.client.Broker(int(leader)))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("read %s from broker %d: %w", topic, leader, err)
	}
	starts := sync.OnceValue(func() kadm.ListedOffsets {
		listed, _ := kadm.NewClient(p.client).ListStartOffsets(ctx, topic) // The fetch's error remains.
		return listed
	})
	for _, t := range response.Topics {
		for i := range t.Partitions {
			tp := stream.TopicPartition{Topic: topic, Partition: t.Partitions[i].Partition}
			cause := p.apply(tp, &t.Partitions[i], starts)
			isThrottled := errors.Is(cause, errWithheld) && response.ThrottleMillis > 0
			if cause != nil && !isThrottled {
				err = fmt.Errorf("read %s-%d at offset %d: %w", topic, tp.Partition, p.merge.Position(tp),
					cause)
			}
		}
	}
	return err
}

// apply passes a partition's response to the merge, or returns why the partition has not advanced.
func (p *prober) apply(
	tp stream.TopicPartition, r *kmsg.FetchResponseTopicPartition, starts func() kadm.ListedOffsets,
) error {
	from := p.merge.Position(tp)
	read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Topic: tp.Topic, Partition: tp.Partition, Offset: from, IsolationLevel: isolationOf(p.committed),
	}, r, kgo.DefaultDecompressor(), nil)
	if errors.Is(read.Err, kerr.OffsetOutOfRange) {
		start, _ := starts().Lookup(tp.Topic, tp.Partition)
		if start.Err == nil && start.Offset > from {
			read.Err, next = nil, start.Offset // Those records were deleted.
		}
	}
	switch {
	case read.Err != nil:
		return read.Err
	case next > from:
		if len(read.Records) > 0 {
			p.quiet = quietBackoff.Next(p.quiet)
		}
		read.EachRecord(p.merge.Add)
		p.merge.SkipTo(tp, next)
		return nil
	case p.committed && r.LastStableOffset <= from && from < r.HighWatermark:
		return nil // A transaction is open.
	default:
		return errWithheld
	}
}

func isolationOf(committed bool) kgo.IsolationLevel {
	if committed {
		return kgo.ReadCommitted()
	}
	return kgo.ReadUncommitted()
}
