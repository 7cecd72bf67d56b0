package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topics returns the scenarios in which clients create too many topics or partitions.
func topics() []scenario {
	return []scenario{
		{
			name: "metadata-topics", clients: 1,
			about: "one client auto-creates 100 topics with each Metadata request",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
				return func(ctx context.Context, _ int) error {
					return c.sendLoop(ctx, func(n int) []byte {
						r := kmsg.NewPtrMetadataRequest()
						r.Version, r.AllowAutoTopicCreation = 4, true
						for i := range 100 {
							t := kmsg.NewMetadataRequestTopic()
							t.Topic = new(fmt.Sprintf("asked-for-%d-%d", n, i))
							r.Topics = append(r.Topics, t)
						}
						return frame(r)
					})
				}, nil
			},
		},
		{
			name: "many-topics", clients: 1,
			about: "one client creates topics of two partitions, 100 in each request",
			setup: creating(100, 2),
		},
		{
			name: "wide-topic", clients: 2, finish: true,
			about: "one client creates a topic of 10,000 partitions while another creates a small topic",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) { return c.createWide, nil },
			after: func(ctx context.Context, c *noisyClients) error {
				s, err := c.dialKafka(ctx)
				if err != nil {
					return err
				}
				return create(s, "afterwards", 1)
			},
		},
		{
			name: "topics-without-handles", clients: 1, files: 300,
			about: "one client creates topics, and the server has 300 file descriptors",
			setup: creating(1, 1),
		},
	}
}

// creating returns the setup for clients that create the given number of topics per request.
func creating(
	topics int, partitions int32,
) func(context.Context, *noisyClients) (clientFunc, error) {
	return func(_ context.Context, c *noisyClients) (clientFunc, error) {
		return func(ctx context.Context, _ int) error {
			return c.sendLoop(ctx, func(n int) []byte {
				names := make([]string, topics)
				for i := range names {
					names[i] = fmt.Sprintf("many-%d-%d", n, i)
				}
				return frame(createRequest(partitions, names...))
			})
		}, nil
	}
}

// createWide makes client 0 create a topic with many partitions. Shortly afterwards, client 1
// creates a single-partition topic, which must not wait for the large one.
func (c *noisyClients) createWide(ctx context.Context, i int) error {
	const partitions = 10_000
	if i > 0 {
		return c.createNarrow(ctx)
	}
	s := c.connect(ctx)
	if s == nil {
		return nil
	}
	c.count("requests")
	if s.roundTrip(frame(createRequest(partitions, "wide"))) == nil {
		c.count("responses")
	}
	return nil
}

// createNarrow checks that a single-partition topic is created quickly. A quick rejection also
// fails.
func (c *noisyClients) createNarrow(ctx context.Context) error {
	const later, narrowMax = 200 * time.Millisecond, 2 * time.Second
	pause(ctx, later)
	ctx, cancel := context.WithTimeout(ctx, narrowMax)
	defer cancel()
	s, err := c.dialKafka(ctx)
	if err != nil {
		return err
	}
	c.count("requests")
	if err := create(s, "narrow", 1); err != nil {
		return fmt.Errorf("a single-partition topic was not created within %s: %w", narrowMax, err)
	}
	c.count("responses")
	return nil
}
