package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareWorkMax bounds a group's work, which a lost record would keep from ending.
const shareWorkMax = 5 * time.Minute

// newShareTopic creates a topic, and has the share group of the same name begin at its start. A
// lock of 0 is the server's default.
func (t *target) newShareTopic(
	ctx context.Context, partitions int, lock time.Duration,
) (string, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: partitions, schedules: true, forever: true})
	if err != nil {
		return "", err
	}
	cl, err := t.client()
	if err != nil {
		return "", err
	}
	defer cl.Close()
	configs := []kmsg.IncrementalAlterConfigsRequestResourceConfig{
		{Name: "share.auto.offset.reset", Value: new("earliest")},
	}
	if lock > 0 {
		configs = append(configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: "share.record.lock.duration.ms", Value: new(strconv.FormatInt(lock.Milliseconds(), 10)),
		})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: topic, Configs: configs},
	}
	answer, err := req.RequestWith(ctx, cl)
	if err == nil {
		for _, r := range answer.Resources {
			err = errors.Join(err, kerr.ErrorForCode(r.ErrorCode))
		}
	}
	if err != nil {
		return "", fmt.Errorf("configure the group %s: %w", topic, err)
	}
	return topic, nil
}

// shareGroup is the members of the group that is named as its topic.
type shareGroup struct {
	topic   string
	members []*kgo.Client
	refused atomic.Pointer[error] // the first acknowledgement that was
}

// joinShareGroup makes members that fetch nothing until they work. The caller closes them.
func joinShareGroup(t *target, topic string, members int) (*shareGroup, error) {
	g := &shareGroup{topic: topic}
	for range members {
		// A fetch at each poll, as Java's consumer has it. Else they would begin before the clock does.
		cl, err := t.client(kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), kgo.MaxConcurrentFetches(0),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				if err := results.Error(); err != nil {
					g.refused.CompareAndSwap(nil, &err)
				}
			}))
		if err != nil {
			g.close()
			return nil, err
		}
		g.members = append(g.members, cl)
	}
	return g, nil
}

func (g *shareGroup) close() {
	var closing sync.WaitGroup
	for _, cl := range g.members {
		closing.Go(cl.Close)
	}
	closing.Wait()
}

// awaitAssigned waits until all members have joined and each has been told its last assignment.
func (g *shareGroup) awaitAssigned(ctx context.Context, partitions int) error {
	for deadline := time.Now().Add(settledMax); ; {
		all, err := kadm.NewClient(g.members[0]).DescribeShareGroups(ctx, g.topic)
		d, assigned := all[g.topic], 0
		for _, m := range d.Members {
			if m.MemberEpoch == d.GroupEpoch && len(m.Assignment[g.topic]) > 0 {
				assigned++
			}
		}
		if assigned == len(g.members) && len(d.AssignedPartitions()[g.topic]) == partitions {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.Join(err, d.Err, fmt.Errorf("%d of %d members have partitions after %s",
				assigned, len(g.members), settledMax))
		}
		if err := wait(ctx, settledEvery); err != nil {
			return err
		}
	}
}

// work has the members accept so many records. Each is shown to check first, and confirm hears how
// many more acknowledgements the server has confirmed. All members call both at the same time.
func (g *shareGroup) work(
	ctx context.Context, records int, check func(*kgo.Record) error, confirm func(records int) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, shareWorkMax)
	defer cancel()
	polling, stop := context.WithCancel(ctx)
	defer stop()
	var accepted atomic.Int64
	member := func(cl *kgo.Client) error {
		for sent := 0; ; {
			fetches := cl.PollFetches(polling)
			// The last poll's acknowledgements went with this fetch: that waits for their callback.
			if err := cmp.Or(g.flush(ctx, cl), confirm(sent)); err != nil || polling.Err() != nil {
				return err
			}
			if err := fetches.Err(); err != nil {
				return err
			}
			for r := range fetches.RecordsAll() {
				if err := check(r); err != nil {
					return err
				}
				r.Ack(kgo.AckAccept)
			}
			if sent = fetches.NumRecords(); accepted.Add(int64(sent)) >= int64(records) {
				stop()
			}
		}
	}
	var running sync.WaitGroup
	errs := make([]error, len(g.members))
	for i, cl := range g.members {
		running.Go(func() {
			errs[i] = member(cl)
			stop()
		})
	}
	running.Wait()
	if err := cmp.Or(errs...); err != nil || int(accepted.Load()) != records {
		return errors.Join(err, ctx.Err(),
			fmt.Errorf("%d of %d records were accepted", accepted.Load(), records))
	}
	return nil
}

// flush returns when the server has confirmed all acknowledgements of a member.
func (g *shareGroup) flush(ctx context.Context, cl *kgo.Client) error {
	err := cl.FlushAcks(ctx)
	if refused := g.refused.Load(); refused != nil {
		return fmt.Errorf("acknowledge: %w", *refused)
	}
	return err
}

// seenOnce has a mark for each offset of each partition.
type seenOnce [][]atomic.Bool

func newSeenOnce(partitions, each int) seenOnce {
	s := make(seenOnce, partitions)
	for i := range s {
		s[i] = make([]atomic.Bool, each)
	}
	return s
}

// add refuses what is not a new one of the records, so that who has added as many has seen all.
func (s seenOnce) add(partition int32, offset int64) error {
	switch {
	case partition < 0 || int(partition) >= len(s) || offset < 0 || int(offset) >= len(s[partition]):
		return fmt.Errorf("offset %d of partition %d was never produced", offset, partition)
	case s[partition][offset].Swap(true):
		return fmt.Errorf("offset %d of partition %d has come twice", offset, partition)
	}
	return nil
}
