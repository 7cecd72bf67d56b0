package remote

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// Cluster implements service.Cluster with a Kafka client.
type Cluster struct{ *kgo.Client }

// Connect returns a cluster whose cached metadata is never older than the pause between retries.
func (b Broker) Connect(id string) (service.Cluster, error) {
	client, err := b.NewClient(id, kgo.MetadataMinAge(metadataRetry))
	return Cluster{client}, err
}

// Bootstrap implements service.Cluster.
func (c Cluster) Bootstrap() kmsg.Requestor { return retrying{c.SeedBrokers()[0]} }

type retrying struct{ broker *kgo.Broker }

// Request implements kmsg.Requestor.
func (b retrying) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	return b.broker.RetriableRequest(ctx, r)
}

// AnyBroker implements service.Cluster.
func (c Cluster) AnyBroker(ctx context.Context) (int32, kmsg.Requestor, error) {
	response, err := service.Metadata(ctx, c.Bootstrap())
	if err != nil {
		return 0, nil, err
	}
	if len(response.Brokers) == 0 {
		return 0, nil, kerr.BrokerNotAvailable
	}
	id := response.Brokers[0].NodeID
	return id, retrying{c.Broker(int(id))}, nil
}

// Coordinator implements service.Cluster. The client routes each request itself.
func (c Cluster) Coordinator(string) kmsg.Requestor { return c.Client }

// Offsets implements service.Cluster.
func (c Cluster) Offsets(
	ctx context.Context, q service.OffsetQuery,
) (map[string]service.Topic, error) {
	described, err := service.Metadata(ctx, c.Client, q.Topics...)
	if err != nil {
		return nil, err
	}
	topics := map[string]service.Topic{}
	var readable []string
	for _, t := range described.Topics {
		name := *cmp.Or(t.Topic, new(""))
		switch t.ErrorCode {
		case kerr.UnknownTopicOrPartition.Code, kerr.InvalidTopicException.Code:
		case 0:
			readable = append(readable, name)
			partitions := make([]service.Offsets, len(t.Partitions))
			topics[name] = service.Topic{ID: t.TopicID, Partitions: partitions}
		default:
			topics[name] = service.Topic{Err: service.Refused("describe topic", name, t.ErrorCode, nil)}
		}
	}
	if len(readable) == 0 {
		return topics, nil // An empty list would request the offsets of all topics.
	}
	listed := map[int64]kadm.ListedOffsets{service.Earliest: nil, service.Latest: nil, q.Time: nil}
	var missing error = kerr.LeaderNotAvailable
	for _, at := range slices.Sorted(maps.Keys(listed)) { // The start comes before the end.
		listed[at], err = kadm.NewClient(c.Client).ListOffsetsAfterMilli(ctx, at, readable...)
		shards, isPartial := errors.AsType[*kadm.ShardErrors](err) // Those leave partitions out.
		if err != nil && !isPartial {
			return nil, err
		}
		for i := 0; isPartial && i < len(shards.Errs); i++ {
			if wrong, ok := errors.AsType[*AddressError](shards.Errs[i].Err); ok {
				missing = wrong
			}
		}
	}
	for name, t := range topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			offsetAt := func(at int64) int64 {
				one, ok := listed[at].Lookup(name, int32(i))
				if !ok || one.Offset < 0 || one.Err != nil {
					p.Err = cmp.Or(p.Err, one.Err, missing)
				}
				return one.Offset
			}
			p.Start, p.End, p.At = offsetAt(service.Earliest), offsetAt(service.Latest), offsetAt(q.Time)
		}
	}
	return topics, nil
}
