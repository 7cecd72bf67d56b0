package command

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/stream"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// growthInterval is the time between checks for new partitions.
	growthInterval = 2 * time.Second
	// growthTimeout limits one check. No records are printed during a check.
	growthTimeout = 5 * time.Second
)

// addNewPartitions starts reading the partitions that were created while the command runs. All
// their records are newer than the command, so they are read from the start regardless of --from.
func (c *recordReader) addNewPartitions(ctx context.Context, merge *stream.Merge) {
	if len(c.growing) == 0 || clock.Real().Now().Sub(c.lastGrowthCheck) < growthInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, growthTimeout)
	defer cancel()
	response, err := service.Metadata(ctx, c.client, c.growing...) // kadm would use cached metadata.
	c.lastGrowthCheck = clock.Real().Now()
	if err != nil {
		return // The server may be restarting. The next check tries again.
	}
	for _, topic := range response.Topics {
		if topic.Topic == nil {
			continue
		}
		added := map[int32]kgo.Offset{}
		for _, p := range topic.Partitions {
			tp := stream.TopicPartition{Topic: *topic.Topic, Partition: p.Partition}
			if _, exists := c.span.from[tp]; !exists {
				c.span.from[tp] = 0
				merge.Include(tp)
				added[p.Partition] = kgo.NewOffset().AtStart()
			}
		}
		c.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{*topic.Topic: added})
	}
}
