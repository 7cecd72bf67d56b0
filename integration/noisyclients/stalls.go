package main

import (
	"context"
	"encoding/binary"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// stalls returns the scenarios in which clients stop in the middle of a request, like a laptop that
// goes to sleep. A client reconnects if the server closes its connection.
func stalls() []scenario {
	return []scenario{
		{
			name: "stalled-small", clients: 30,
			about: "30 clients announce a Fetch of 65,000 bytes and send 20",
			setup: stall(kmsg.NewPtrFetchRequest(), 65_000, 20),
		},
		{
			name: "stalled-large", clients: 1,
			about: "one client announces a Produce of 100 MiB and sends 20 bytes",
			setup: stall(kmsg.NewPtrProduceRequest(), 100<<20, 20),
		},
		{
			name: "stalled-large-crowd", clients: 2000,
			about: "2,000 clients announce a Produce of 100 MiB and send 20 bytes",
			setup: stall(kmsg.NewPtrProduceRequest(), 100<<20, 20),
		},
		{
			name: "stalled-produce", clients: 14,
			about: "14 producers stop in the middle of a request of 1 MB",
			setup: stall(kmsg.NewPtrProduceRequest(), 1_000_000, 500_000),
		},
		{
			name: "stalled-commit", clients: 3,
			about: "three clients stop in the middle of an OffsetCommit of 1 MB",
			setup: stall(kmsg.NewPtrOffsetCommitRequest(), 1_000_000, 500_000),
		},
		{
			name: "trickled-produce", clients: 30,
			about: "30 clients announce a Produce of 10 MB and send a byte of it now and then",
			setup: trickle(kmsg.NewPtrProduceRequest(), 10_000_000, 20),
		},
	}
}

// stall returns the setup for clients that announce a request size and send only the first bytes.
func stall(
	r kmsg.Request, announced uint32, sent int,
) func(context.Context, *noisyClients) (clientFunc, error) {
	return partialRequest(r, announced, sent, func(_ context.Context, s *conn) {
		_, _ = io.Copy(io.Discard, s) // until the server closes the connection
	})
}

// trickle is like stall, but the clients keep sending one byte at a time.
func trickle(
	r kmsg.Request, announced uint32, sent int,
) func(context.Context, *noisyClients) (clientFunc, error) {
	const byteEvery = 100 * time.Millisecond
	return partialRequest(r, announced, sent, func(ctx context.Context, s *conn) {
		for err := error(nil); err == nil && pause(ctx, byteEvery); {
			_, err = s.Write([]byte{0})
		}
	})
}

// partialRequest returns the setup for clients that repeatedly connect, send the start of a request
// and call then.
func partialRequest(
	r kmsg.Request, announced uint32, sent int, then func(context.Context, *conn),
) func(context.Context, *noisyClients) (clientFunc, error) {
	r.SetVersion(min(r.MaxVersion(), 8)) // a version that every server supports
	prefix := append(frame(r), make([]byte, sent)...)[:lengthBytes+sent]
	binary.BigEndian.PutUint32(prefix, announced)
	return func(_ context.Context, c *noisyClients) (clientFunc, error) {
		return func(ctx context.Context, _ int) error {
			for ; ctx.Err() == nil; pause(ctx, reconnectBackoff) {
				s := c.connect(ctx)
				if s == nil {
					continue
				}
				if _, err := s.Write(prefix); err == nil {
					c.count("requests begun")
					then(ctx, s)
				}
				_ = s.Close() // the connection is no longer needed
			}
			return nil
		}, nil
	}
}
