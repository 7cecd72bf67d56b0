package command

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// batchBytesMax is a batch that every topic takes, unless its max.message.bytes was lowered.
	batchBytesMax = 1_000_000
	// batchBytesMin is the lowest bound that the client can be given.
	batchBytesMin = 512
	// batchSpareBytes is at least what a batch of one record has beside key, value and headers.
	batchSpareBytes = 128
	// headerSpareBytes is at least what a header has beside its name and value.
	headerSpareBytes = 10
)

// batchBytesOf bounds the batches for a topic. One that is not there yet gets the server's default.
// A server that does not tell is no error: one may be allowed to write and not to see configs.
func batchBytesOf(ctx context.Context, admin *kadm.Client, topic string) int32 {
	if configs, err := admin.DescribeTopicConfigs(ctx, topic); err == nil {
		if most, ok := batchBytesIn(configs, "max.message.bytes"); ok {
			return most
		}
	}
	brokers, err := admin.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return batchBytesMax
	}
	if configs, err := admin.DescribeBrokerConfigs(ctx, brokers[0].NodeID); err == nil {
		if most, ok := batchBytesIn(configs, "message.max.bytes"); ok {
			return most
		}
	}
	return batchBytesMax
}

func batchBytesIn(resources kadm.ResourceConfigs, name string) (most int32, found bool) {
	for _, resource := range resources {
		for _, config := range resource.Configs {
			if config.Key == name {
				n, err := strconv.ParseInt(config.MaybeValue(), 10, 32)
				return int32(min(n, batchBytesMax)), err == nil
			}
		}
	}
	return 0, false
}

// produce sends a record that fits into no batch alone, for the server to judge: the topic may take
// more than a batch has, and it counts after compression, where the client counts before.
func (s *sender) produce(ctx context.Context, r *kgo.Record, done func(*kgo.Record, error)) {
	size := batchSpareBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerSpareBytes + len(h.Key) + len(h.Value)
	}
	if s.batchBytes >= batchBytesMin && size <= int(s.batchBytes) {
		s.client.Produce(ctx, r, done)
		return
	}
	// Two clients keep the order only if each waits for the other.
	if s.client.Flush(ctx) != nil || ctx.Err() != nil {
		return
	}
	s.alone.Produce(ctx, r, done)
	_ = s.alone.Flush(ctx) // It fails only with the context, which the caller looks at.
}
