package main

import (
	"context"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// connections returns the scenarios in which clients open many connections.
func connections() []scenario {
	const floodEach = 1400
	return []scenario{
		{
			name: "idle-flood", clients: 8,
			about: "11,200 connections send ApiVersions and then stay idle",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
				hello := frame(kmsg.NewPtrApiVersionsRequest())
				return func(ctx context.Context, _ int) error {
					for range floodEach {
						s := c.connect(ctx)
						if s == nil {
							continue
						}
						if s.roundTrip(hello) != nil {
							c.count("connections closed")
							_ = s.Close()
							continue
						}
						c.count("connections served")
					}
					return nil // The connections stay open until ctx ends.
				}, nil
			},
		},
		{
			name: "connection-churn", clients: 2,
			about: "two clients open and close connections as fast as they can",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
				return func(ctx context.Context, _ int) error {
					for ctx.Err() == nil {
						s := c.connect(ctx)
						if s == nil {
							pause(ctx, reconnectBackoff)
							continue
						}
						c.count("connections opened")
						_ = s.Close()
					}
					return nil
				}, nil
			},
		},
		{
			name: "silent-http", clients: 400, files: 300,
			about: "400 connections to the HTTP port stay idle, and the server has 300 file descriptors",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
				return func(ctx context.Context, _ int) error {
					for ; ctx.Err() == nil; pause(ctx, reconnectBackoff) {
						s, err := dial(ctx, nil, c.launch.HTTPAddr)
						if err != nil {
							c.countRefusal(ctx)
							continue
						}
						c.count("connections opened")
						_, _ = io.Copy(io.Discard, s) // until the server closes the connection
						_ = s.Close()
					}
					return nil
				}, nil
			},
		},
	}
}
