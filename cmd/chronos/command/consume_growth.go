package command

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/stream"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// growthPause is the time between two looks for new partitions.
	growthPause = 2 * time.Second
	// growthAskMax bounds one look, during which nothing is printed.
	growthAskMax = 5 * time.Second
)

// followGrowth has partitions read that were added meanwhile. All their records are younger than
// the command, so they are read from their start whatever --from says.
func (c *recordReader) followGrowth(ctx context.Context, merge *stream.Merge) {
	if len(c.growing) == 0 || clock.Real().Now().Sub(c.looked) < growthPause {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, growthAskMax)
	defer cancel()
	request := kmsg.NewPtrMetadataRequest() // kadm would answer from the client's cache
	for _, topic := range c.growing {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	response, err := request.RequestWith(ctx, c.client)
	c.looked = clock.Real().Now()
	if err != nil {
		return // The command outlasts a restart of the server, and the next look makes up for it.
	}
	for _, topic := range response.Topics {
		if topic.Topic == nil {
			continue
		}
		added := map[int32]kgo.Offset{}
		for _, p := range topic.Partitions {
			place := stream.Place{Topic: *topic.Topic, Partition: p.Partition}
			if _, known := c.span.from[place]; !known {
				c.span.from[place] = 0
				merge.Include(place)
				added[p.Partition] = kgo.NewOffset().AtStart()
			}
		}
		c.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{*topic.Topic: added})
	}
}
