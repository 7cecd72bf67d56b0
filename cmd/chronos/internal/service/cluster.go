package service

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster sends the Kafka requests of one operation.
type Cluster interface {
	// Bootstrap returns the broker for the requests that any broker can serve. It is always the
	// same one, so that the requests see each other's effects.
	Bootstrap() kmsg.Requestor
	// AnyBroker returns a running broker whose ID is known.
	AnyBroker(ctx context.Context) (int32, kmsg.Requestor, error)
	Coordinator(group string) kmsg.Requestor
	// Offsets returns those of the topics that exist, by name.
	Offsets(ctx context.Context, q OffsetQuery) (map[string]Topic, error)
	Close()
}

// These ListOffsets timestamps stand for the start and the end of a partition.
const Earliest, Latest int64 = -2, -1

// OffsetQuery selects the offsets of topics.
type OffsetQuery struct {
	Topics []string
	Time   int64 // the ListOffsets timestamp for Offsets.At
	// Needs, unless it is nil, lets the cluster leave the offsets of the other partitions unknown.
	Needs func(topic string, index int32) bool
}

// Topic has the offsets of each partition of a topic, unless Err is set.
type Topic struct {
	ID         [16]byte
	Partitions []Offsets
	Err        error
}

// Offsets describes one partition, unless Err is set.
type Offsets struct {
	Start, End int64
	At         int64 // the first offset at or after the query's time, or else End
	Err        error
}

// Metadata returns the brokers, and the named topics. It creates no topic.
func Metadata(
	ctx context.Context, broker kmsg.Requestor, topics ...string,
) (*kmsg.MetadataResponse, error) {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}} // nil would list all.
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return request.RequestWith(ctx, broker)
}
