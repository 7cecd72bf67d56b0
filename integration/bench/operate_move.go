package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These workloads use only Kafka's APIs.

// movedRecordBytes is the size of the values in a topic that is moved.
const movedRecordBytes = 1024

type partitionInfo = kmsg.MetadataResponseTopicPartition

func movedFill(megabytes int) fillSpec {
	return fillSpec{records: megabytes * 1e6 / movedRecordBytes, size: movedRecordBytes, evenly: true}
}

// newMovedTopic creates and fills a topic on a cluster with one broker more than the topic has
// replicas. In the returned targets, the first partitions replace their last replica.
func (b *bench) newMovedTopic(
	ctx context.Context, t *target, cl *kgo.Client, megabytes, moved int,
) (topic string, targets map[int32][]int32, err error) {
	if topic, err = t.newTopic(ctx, topicSpec{partitions: clusterPartitions}); err != nil {
		return "", nil, err
	}
	if err := b.fill(ctx, t, topic, movedFill(megabytes)); err != nil {
		return "", nil, err
	}
	flushDisk()
	partitions, err := describePartitions(ctx, cl, topic)
	targets = map[int32][]int32{}
	for _, p := range partitions {
		spare := int32(1)
		for slices.Contains(p.Replicas, spare) {
			spare++
		}
		if int(p.Partition) < moved {
			targets[p.Partition] = append(p.Replicas[:clusterSize-1], spare)
		}
	}
	return topic, targets, err
}

// runMove measures an unthrottled move of one replica of each partition on an idle cluster.
func (b *bench) runMove(ctx context.Context, t *target) error {
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	topic, targets, err := b.newMovedTopic(ctx, t, cl, b.operate.movedMB, clusterPartitions)
	if err == nil {
		err = turnThrottleOff(ctx, cl)
	}
	if err != nil {
		return err
	}
	began := time.Now()
	err = reassign(ctx, cl, topic, targets)
	b.recordTime(metricTime, time.Since(began))
	return err
}

// runMoveBeside measures a producer while a third of its partitions move. Unless isUnthrottled is
// set, the default throttle applies.
func (b *bench) runMoveBeside(ctx context.Context, t *target, isUnthrottled bool) error {
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	megabytes := max(b.operate.movedMB/20, 1) // The producer adds much more before the move.
	topic, targets, err := b.newMovedTopic(ctx, t, cl, megabytes, clusterPartitions/3)
	if err == nil && isUnthrottled {
		err = turnThrottleOff(ctx, cl)
	}
	if err != nil {
		return err
	}
	return b.produceBeside(ctx, t, topic, func() error { return reassign(ctx, cl, topic, targets) })
}

// produceBeside compares the rate of a producer at full speed during an operation with its rate
// before and after.
func (b *bench) produceBeside(
	ctx context.Context, t *target, topic string, operation func() error,
) error {
	p, err := b.startProducing(ctx, t, topic, plainCase(movedRecordBytes, clusterPartitions))
	if err != nil {
		return err
	}
	defer p.Client.Close()
	measure := func(do func() error) sample {
		began, first := time.Now(), p.Acked()
		if err == nil {
			err = do()
		}
		return sample{records: float64(p.Acked() - first), elapsed: time.Since(began)}
	}
	idle := func() error { return wait(ctx, b.length()) }
	err = wait(ctx, b.warmUp())
	before := measure(idle)
	during := measure(operation)
	after := measure(idle)
	b.record("before", before.rate(), unitRate)
	b.record("during", during.rate(), unitRate)
	b.record("after", after.rate(), unitRate)
	b.record(metricKept, 2*during.rate()/(before.rate()+after.rate()), unitKept)
	b.recordTime(metricTime, during.elapsed)
	return errors.Join(err, p.Finish(ctx))
}

// turnThrottleOff sets Kafka's value for no limit on all brokers.
func turnThrottleOff(ctx context.Context, cl *kgo.Client) error {
	value := strconv.FormatInt(math.MaxInt64, 10)
	results, err := kadm.NewClient(cl).AlterBrokerConfigs(ctx, []kadm.AlterConfig{
		{Name: "leader.replication.throttled.rate", Value: &value},
		{Name: "follower.replication.throttled.rate", Value: &value},
	})
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	if err != nil {
		return fmt.Errorf("turn the throttle off: %w", err)
	}
	return nil
}

// runRegroup splits one partition off a Raft group, by giving it another preferred leader.
func (b *bench) runRegroup(ctx context.Context, t *target) error {
	const rest = 20 * time.Millisecond
	topic, cl, all, err := b.newTopicOn(ctx, t, b.operate.regrouped, []int32{1, 2, 3})
	if err != nil {
		return err
	}
	defer cl.Close()
	return b.recordPause(ctx, cl, all, rest, func() error {
		return reassign(ctx, cl, topic, map[int32][]int32{0: {2, 1, 3}})
	})
}

// recordPause writes to all partitions in rounds, before and during an operation. The longest time
// between the ends of two rounds is an upper bound for the pause of any partition.
func (b *bench) recordPause(
	ctx context.Context, cl *kgo.Client, all []int32, rest time.Duration, operation func() error,
) error {
	longestRound := func(do func() error) (longest time.Duration, err error) {
		done := make(chan error, 1)
		// The goroutine ends with do, and the loop below waits for it.
		go func() { done <- do() }()
		for isDone := false; !isDone; {
			began := time.Now()
			select {
			case doErr := <-done:
				err, isDone = errors.Join(err, doErr), true
			case <-time.After(rest):
			}
			if err == nil {
				_, err = b.timeAcks(ctx, cl, all, began)
			}
			longest = max(longest, time.Since(began))
		}
		return longest, err
	}
	usual, err := longestRound(func() error { return wait(ctx, b.length()) })
	if err != nil {
		return err
	}
	pause, err := longestRound(operation)
	b.recordTime("longest round before", usual)
	b.recordTime(metricPause, pause)
	return err
}

// newTopicOn creates a topic whose partitions use the replica lists in turn, and writes a record to
// each. It returns the producer, which the caller closes, and the indexes of the partitions.
func (b *bench) newTopicOn(
	ctx context.Context, t *target, partitions int, lists ...[]int32,
) (topic string, cl *kgo.Client, all []int32, err error) {
	t.topic++
	topic = t.topicName(partitions)
	spec := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for i := range int32(partitions) {
		all = append(all, i)
		spec.ReplicaAssignment = append(spec.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: lists[int(i)%len(lists)]})
	}
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	cl, err = roundRobinClient(t, topic, fastRetryOpts(manual)...)
	if err != nil {
		return "", nil, nil, err
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, spec)
	response, err := request.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err == nil {
		_, err = t.awaitStable(ctx, topic)
	}
	if err == nil {
		_, err = b.timeAcks(ctx, cl, all, time.Now())
	}
	if err != nil {
		cl.Close()
		return "", nil, nil, fmt.Errorf("create %s: %w", topic, err)
	}
	flushDisk()
	return topic, cl, all, nil
}

// reassign moves partitions to their target replicas, and waits until they have arrived.
func reassign(ctx context.Context, cl *kgo.Client, topic string, targets map[int32][]int32) error {
	results, err := kadm.NewClient(cl).AlterPartitionAssignments(ctx,
		kadm.AlterPartitionAssignmentsReq{topic: targets})
	if err = errors.Join(err, results.Error()); err != nil {
		return fmt.Errorf("reassign %s: %w", topic, err)
	}
	return poll(ctx, func() (bool, error) {
		running, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(running.ErrorCode)
		}
		if err != nil || len(running.Topics) > 0 {
			return false, err
		}
		partitions, err := describePartitions(ctx, cl, topic)
		return !slices.ContainsFunc(partitions, func(p partitionInfo) bool {
			return targets[p.Partition] != nil && !slices.Equal(p.Replicas, targets[p.Partition])
		}), err
	})
}

// describePartitions bypasses the client's cache of metadata.
func describePartitions(
	ctx context.Context, cl *kgo.Client, topic string,
) ([]partitionInfo, error) {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	response, err := request.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("describe %s: %w", topic, err)
	}
	return response.Topics[0].Partitions, nil
}
