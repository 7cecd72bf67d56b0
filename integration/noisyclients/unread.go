package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

const (
	memberBytes  = 900_000 // size of a large subscription
	fetchedBytes = 50 << 20
	// unreadBuffer is the receive buffer of a client that does not read. It is small so that the
	// response stays in the server's memory.
	unreadBuffer = 4096
)

// unread returns the scenarios in which clients request large responses and do not read them.
func unread() []scenario {
	return []scenario{
		{
			name: "unread-doubled-groups", clients: 90,
			about: "90 clients ask 60 times in one DescribeGroups for a group with 900 kB of metadata, " +
				"and do not read",
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
				r := kmsg.NewPtrDescribeGroupsRequest()
				for range 60 {
					r.Groups = append(r.Groups, "large")
				}
				return c.sendUnread(frame(r)), c.join(ctx, "large")
			},
		},
		{
			name: "unread-groups", clients: 90,
			about: "90 clients describe 20 groups with 900 kB of metadata each, and do not read",
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
				r := kmsg.NewPtrDescribeGroupsRequest()
				var joining errgroup.Group
				for i := range 20 {
					group := fmt.Sprintf("large-%d", i)
					r.Groups = append(r.Groups, group)
					joining.Go(func() error { return c.join(ctx, group) })
				}
				return c.sendUnread(frame(r)), joining.Wait()
			},
		},
		{
			name: "unread-fetches", clients: 300,
			about: "300 clients fetch 50 MiB each, and do not read",
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
				return c.sendUnread(frame(fetch("large", fetchedBytes))), c.fill(ctx, "large", fetchedBytes)
			},
		},
	}
}

// sendUnread returns a client that sends request and never reads the response.
func (c *noisyClients) sendUnread(request []byte) clientFunc {
	return func(ctx context.Context, _ int) error {
		s := c.connect(ctx)
		if s == nil {
			return nil
		}
		if err := s.shrink(unreadBuffer); err != nil {
			return err
		}
		if _, err := s.Write(request); err == nil {
			c.count("responses left unread")
		}
		<-ctx.Done()
		return nil
	}
}

// join creates a group with one member that has a large subscription and stays connected.
func (c *noisyClients) join(ctx context.Context, group string) error {
	s, err := c.dialKafka(ctx)
	if err != nil {
		return err
	}
	resp, err := s.Do(joinRequest(group, memberBytes))
	if err != nil {
		return err
	}
	joined := resp.(*kmsg.JoinGroupResponse)
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		return fmt.Errorf("join group %s: %w", group, err)
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = group, joined.Generation, joined.MemberID
	resp, err = s.Do(sync)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.SyncGroupResponse).ErrorCode)
}

// fetch returns a request for the given number of bytes from the start of partition 0.
func fetch(topic string, bytes int32) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.MaxBytes = 11, bytes
	t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	t.Topic, p.PartitionMaxBytes = topic, bytes
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	return r
}

// fill creates a topic and writes at least the given number of bytes to it.
func (c *noisyClients) fill(ctx context.Context, topic string, bytes int) error {
	const valueBytes = 1_000_000
	raw, err := plain(make([]byte, valueBytes))
	if err != nil {
		return err
	}
	s, err := c.dialKafka(ctx)
	if err != nil {
		return err
	}
	errs := []error{create(s, topic, 1)}
	for range bytes/valueBytes + 1 {
		code, err := produce(s, topic, raw)
		errs = append(errs, err, kerr.ErrorForCode(code))
	}
	return errors.Join(errs...)
}
