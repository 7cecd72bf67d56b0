package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topics are the rows of clients that make topics without measure.
func topics() []row {
	return []row{
		{
			name: "metadata-topics", clients: 1,
			does: "each Metadata request of one client has 100 topics made",
			client: func(_ context.Context, c *crowd) (each, error) {
				return func(ctx context.Context, _ int) error {
					return c.insist(ctx, func(n int) []byte {
						r := kmsg.NewPtrMetadataRequest()
						r.Version, r.AllowAutoTopicCreation = 4, true
						for i := range 100 {
							t := kmsg.NewMetadataRequestTopic()
							t.Topic = kmsg.StringPtr(fmt.Sprintf("asked-for-%d-%d", n, i))
							r.Topics = append(r.Topics, t)
						}
						return frame(r)
					})
				}, nil
			},
		},
		{
			name: "many-topics", clients: 1,
			does:   "one client creates topics of two partitions, 100 in each request",
			client: creating(100, 2),
		},
		{
			name: "wide-topic", clients: 2, finish: true,
			does:   "one client creates a topic of 10,000 partitions; another wants one of one meanwhile",
			client: func(_ context.Context, c *crowd) (each, error) { return c.createWide, nil },
			after: func(ctx context.Context, c *crowd) error {
				s, err := c.talk(ctx)
				if err != nil {
					return err
				}
				return create(s, "afterwards", 1)
			},
		},
		{
			name: "topics-without-handles", clients: 1, files: 300,
			does:   "one client creates topics, and the server has 300 file handles",
			client: creating(1, 1),
		},
	}
}

// creating is a client that creates so many topics in each request.
func creating(topics int, partitions int32) func(context.Context, *crowd) (each, error) {
	return func(_ context.Context, c *crowd) (each, error) {
		return func(ctx context.Context, _ int) error {
			return c.insist(ctx, func(n int) []byte {
				names := make([]string, topics)
				for i := range names {
					names[i] = fmt.Sprintf("many-%d-%d", n, i)
				}
				return frame(createRequest(partitions, names...))
			})
		}, nil
	}
}

// createWide has the first client create a topic of many partitions, and the second one, which
// comes a moment later, one of a single partition that must not wait until the other is there.
func (c *crowd) createWide(ctx context.Context, i int) error {
	const partitions = 10_000
	if i > 0 {
		return c.createNarrow(ctx)
	}
	s := c.reach(ctx, c.addr)
	if s == nil {
		return nil
	}
	c.count("requests")
	if s.ask(frame(createRequest(partitions, "wide"))) == nil {
		c.count("answered")
	}
	return nil
}

// createNarrow wants its topic made: a quick refusal is no better than a long wait.
func (c *crowd) createNarrow(ctx context.Context) error {
	const later, narrowMax = 200 * time.Millisecond, 2 * time.Second
	pause(ctx, later)
	ctx, cancel := context.WithTimeout(ctx, narrowMax)
	defer cancel()
	s, err := c.talk(ctx)
	if err != nil {
		return err
	}
	c.count("requests")
	if err := create(s, "narrow", 1); err != nil {
		return fmt.Errorf("a topic of one partition was not made within %s: %w", narrowMax, err)
	}
	c.count("answered")
	return nil
}
