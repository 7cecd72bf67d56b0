package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	// retriesMax is the number of consecutive retriable errors after which a client gives up.
	retriesMax = 50
	retryAfter = 100 * time.Millisecond

	offsetsTopic  = "offsets"
	offsetsEach   = 200
	metadataBytes = 4096
	sessionMaxMs  = 30 * 60 * 1000 // Kafka's maximum session timeout
)

// state returns the scenarios in which clients make the server accumulate state.
func state() []scenario {
	return []scenario{
		{
			name: "offset-metadata", clients: 4, finish: true,
			about: "1,600 new groups commit 200 offsets each, with 4,096 bytes of metadata at each",
			setup: withOffsets(400, metadataBytes, offsetsEach),
		},
		{
			name: "many-groups", clients: 16, finish: true, memoryMB: 400,
			about: "400,000 new groups commit one offset each",
			setup: withOffsets(25_000, 0, 1),
		},
		{
			name: "large-joins", clients: 100, finish: true,
			about: "1,600 clients each join a group with a 900 kB subscription and a 30-minute session, " +
				"then disconnect",
			setup: joinAndDisconnect,
		},
		{
			name: "half-joins", clients: 16,
			about: "clients get member IDs in more and more groups, and never join",
			setup: filling(100_000, halfJoin),
		},
		{
			name: "transactional-ids", clients: 8,
			about: "clients register more and more transactional IDs",
			setup: filling(100_000, newTransactionalID),
		},
		{
			name: "producer-ids", clients: 8,
			about: "clients allocate more and more producer IDs and write one record with each",
			setup: newProducers,
		},
		{
			name: "transaction-timeouts", clients: 2,
			about: "clients ask for transactions of 900,001 ms, 2^31-1 ms, 0 ms and -5 ms",
			setup: wrongTimeouts,
		},
		{
			name: "topic-patterns", clients: 4,
			about: "members subscribe to regular expressions of up to 500 kB",
			setup: patterns,
		},
	}
}

// step creates one named piece of server state and returns the error code of the response.
type step func(s *harness.Conn, name string) (int16, error)

// filling returns the setup for clients that call do up to steps times, each time with a new name,
// until the server rejects a call.
func filling(steps int, do step) func(context.Context, *noisyClients) (clientFunc, error) {
	return func(_ context.Context, c *noisyClients) (clientFunc, error) {
		return func(ctx context.Context, i int) error { return c.fillUp(ctx, i, steps, do) }, nil
	}
}

func (c *noisyClients) fillUp(ctx context.Context, i, steps int, do step) error {
	s, err := c.dialKafka(ctx)
	if err != nil {
		c.count("connections refused")
		return nil
	}
	defer func() { _ = s.Close() }() // the connection is no longer needed
	for n, retries := 0, 0; n < steps; {
		code, err := do(s, fmt.Sprintf("guard-%d-%d", i, n))
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			c.count("connections closed")
			return nil
		case code == 0:
			c.count("accepted")
			n, retries = n+1, 0
		case kerr.IsRetriable(kerr.ErrorForCode(code)) && retries < retriesMax:
			retries++
			pause(ctx, retryAfter)
		default:
			c.count("refused: " + kerr.TypedErrorForCode(code).Message)
			return nil
		}
	}
	return nil
}

// withOffsets returns the setup for clients that commit offsets for a series of new groups.
func withOffsets(
	groups, metadata, offsets int,
) func(context.Context, *noisyClients) (clientFunc, error) {
	text := strings.Repeat("m", metadata)
	return func(ctx context.Context, c *noisyClients) (clientFunc, error) {
		s, err := c.dialKafka(ctx)
		if err != nil {
			return nil, err
		}
		if err := create(s, offsetsTopic, int32(offsets)); err != nil {
			return nil, err
		}
		return filling(groups, func(s *harness.Conn, name string) (int16, error) {
			resp, err := s.Do(commitRequest(name, offsetsTopic, offsets, text))
			if err != nil {
				return 0, err
			}
			return resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode, nil
		})(ctx, c)
	}
}

// commitRequest commits an offset for each of the first partitions of a topic.
func commitRequest(group, topic string, partitions int, metadata string) *kmsg.OffsetCommitRequest {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version, r.Group, r.Generation = 7, group, -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for i := range partitions {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Metadata = int32(i), &metadata
		t.Partitions = append(t.Partitions, p)
	}
	r.Topics = append(r.Topics, t)
	return r
}

// joinRequest returns the JoinGroup request of a new member, with a subscription of the given size.
func joinRequest(group string, subscription int) *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Group, r.SessionTimeoutMillis, r.ProtocolType = group, sessionMaxMs, "consumer"
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name, protocol.Metadata = "range", make([]byte, subscription)
	r.Protocols = append(r.Protocols, protocol)
	return r
}

// joinAndDisconnect sets up clients that join a group and disconnect without leaving it.
func joinAndDisconnect(_ context.Context, c *noisyClients) (clientFunc, error) {
	const joinsEach = 16
	return func(ctx context.Context, i int) error {
		return c.fillUp(ctx, i, joinsEach, func(_ *harness.Conn, name string) (int16, error) {
			s, err := c.dialKafka(ctx)
			if err != nil {
				return 0, err
			}
			defer func() { _ = s.Close() }() // the connection is no longer needed
			resp, err := s.Do(joinRequest(name, memberBytes))
			if err != nil {
				return 0, err
			}
			return resp.(*kmsg.JoinGroupResponse).ErrorCode, nil
		})
	}, nil
}

// halfJoin gets a member ID but never sends the second JoinGroup request.
func halfJoin(s *harness.Conn, name string) (int16, error) {
	r := joinRequest(name, 0)
	r.Version = 4
	resp, err := s.Do(r)
	if err != nil {
		return 0, err
	}
	code := resp.(*kmsg.JoinGroupResponse).ErrorCode
	if code == kerr.MemberIDRequired.Code {
		code = 0
	}
	return code, nil
}

// initProducer requests a producer ID. id is the transactional ID, or nil.
func initProducer(
	s *harness.Conn, id *string, timeoutMs int32,
) (*kmsg.InitProducerIDResponse, error) {
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = id, timeoutMs
	resp, err := s.Do(r)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.InitProducerIDResponse), nil
}

const transactionMs = 60_000

func newTransactionalID(s *harness.Conn, name string) (int16, error) {
	p, err := initProducer(s, &name, transactionMs)
	if err != nil {
		return 0, err
	}
	return p.ErrorCode, nil
}

// newProducers sets up clients that allocate a new producer ID for each record.
func newProducers(ctx context.Context, c *noisyClients) (clientFunc, error) {
	s, err := c.dialKafka(ctx)
	if err != nil {
		return nil, err
	}
	if err := create(s, batchTopic, 1); err != nil {
		return nil, err
	}
	return filling(100_000, func(s *harness.Conn, name string) (int16, error) {
		p, err := initProducer(s, nil, transactionMs)
		if err != nil {
			return 0, err
		}
		if p.ErrorCode != 0 {
			return p.ErrorCode, nil
		}
		b := harness.PlainBatch(time.Now().UnixMilli(), harness.Record(name))
		b.ProducerID, b.Epoch, b.Sequence = p.ProducerID, p.ProducerEpoch, 0
		raw, err := b.Encode()
		if err != nil {
			return 0, err
		}
		return produce(s, batchTopic, raw)
	})(ctx, c)
}

// wrongTimeouts sets up clients that check that invalid transaction timeouts are rejected.
func wrongTimeouts(_ context.Context, c *noisyClients) (clientFunc, error) {
	return func(ctx context.Context, _ int) error {
		s, err := c.dialKafka(ctx)
		if err != nil {
			return err
		}
		for ctx.Err() == nil {
			for _, timeoutMs := range []int32{3_600_001, 1<<31 - 1, 0, -5} {
				id := "impatient"
				p, err := initProducer(s, &id, timeoutMs)
				if err != nil {
					return err
				}
				if p.ErrorCode != kerr.InvalidTransactionTimeout.Code {
					return fmt.Errorf("a transaction timeout of %d ms got code %d", timeoutMs, p.ErrorCode)
				}
				c.count("requests refused")
			}
		}
		return nil
	}, nil
}

// patterns sets up clients that subscribe with regular expressions that are expensive to compile or
// match.
func patterns(_ context.Context, c *noisyClients) (clientFunc, error) {
	var requests [][]byte
	for i, pattern := range []string{
		strings.Repeat(`\pL{1000}`, 3640), strings.Repeat("x", 32_767), strings.Repeat("(", 32_767),
		"(a*)*(a*)*(a*)*b", ".*",
	} {
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Version, r.Group = 1, fmt.Sprintf("patterns-%d", i)
		r.MemberID = r.Group
		r.RebalanceTimeoutMillis = 60_000
		r.SubscribedTopicRegex = &pattern
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		requests = append(requests, frame(r))
	}
	return func(ctx context.Context, i int) error {
		return c.sendLoop(ctx, func(n int) []byte { return requests[(i+n)%len(requests)] })
	}, nil
}
