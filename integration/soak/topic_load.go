package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
)

// In topics with scheduled records, one record in scheduledEvery has a delay of up to delayMax.
const (
	scheduledEvery = 5
	delayMax       = 5 * time.Second
)

// topicLoad is one topic with its producer and its consumer group.
type topicLoad struct {
	l        *load
	id       int
	topic    string
	schedule bool

	mu struct {
		sync.Mutex
		acked []history.Write
		reads map[location]history.Read // a map, because a rebalance can cause a record to be read twice
		err   error
	}
}

// location identifies a record within a topic.
type location struct {
	partition int32
	offset    int64
}

func newTopicLoad(l *load, id int, topic string, schedule bool) *topicLoad {
	n := &topicLoad{l: l, id: id, topic: topic, schedule: schedule}
	n.mu.reads = make(map[location]history.Read)
	return n
}

func delayHeader(delay string) kgo.RecordHeader {
	return kgo.RecordHeader{Key: "chronos-schedule-delay", Value: []byte(delay)}
}

// pace calls do perSecond times per second until ctx ends.
func pace(ctx context.Context, perSecond int, do func(n int)) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	began := time.Now()
	for n := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for due := int(time.Since(began).Seconds() * float64(perSecond)); n < due; n++ {
			do(n)
		}
	}
}

// produce writes numbered records until ctx ends, and then flushes.
func (n *topicLoad) produce(ctx context.Context, perSecond int) error {
	cl, err := n.l.client(kgo.DefaultProduceTopic(n.topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	padding := strings.Repeat("x", valueBytes)
	pace(ctx, perSecond, func(number int) {
		w := history.Write{
			Producer: n.id, Number: number,
			Partition: int32(number % partitions),
		}
		r := &kgo.Record{Partition: w.Partition}
		if n.schedule && number%scheduledEvery == 0 {
			w.DueMs = time.Now().Add(time.Duration(number) * 37 * time.Millisecond % delayMax).UnixMilli()
			r.Headers = []kgo.RecordHeader{{Key: "chronos-schedule-ts", Value: fmt.Append(nil, w.DueMs)}}
		}
		r.Value = fmt.Appendf(nil, "%d %d %d %s", w.Producer, w.Number, w.DueMs, padding)
		cl.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			if err != nil {
				n.mu.err = fmt.Errorf("produce to %s: %w", n.topic, err)
				return
			}
			n.mu.acked = append(n.mu.acked, w)
		})
	})
	return cl.Flush(context.WithoutCancel(ctx))
}

// consume runs a member of the topic's consumer group until ctx ends.
func (n *topicLoad) consume(ctx context.Context) error {
	cl, err := n.l.client(kgo.ConsumeTopics(n.topic), kgo.ConsumerGroup(n.topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.AutoCommitInterval(time.Second))
	if err != nil {
		return err
	}
	defer cl.Close()
	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		at := time.Now().UnixMilli()
		for _, e := range fetches.Errors() {
			if !errors.Is(e.Err, context.Canceled) {
				return fmt.Errorf("consume %s: %w", n.topic, e.Err)
			}
		}
		n.recordReads(fetches.Records(), at)
	}
	return nil
}

// churnMember runs a second member that repeatedly joins and leaves the group.
func (n *topicLoad) churnMember(ctx context.Context) error {
	for ctx.Err() == nil {
		memberCtx, cancel := context.WithTimeout(ctx, memberLifetime)
		err := n.consume(memberCtx)
		cancel()
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(memberLifetime / 3):
		}
	}
	return nil
}

// recordReads stores consumed records, and checks that an offset always holds the same record.
func (n *topicLoad) recordReads(records []*kgo.Record, at int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	select {
	case n.l.read <- struct{}{}: // The waiter sees the new reads once the lock is released.
	default:
	}
	for _, r := range records {
		read := history.Read{
			Partition: r.Partition, Offset: r.Offset, StampMs: r.Timestamp.UnixMilli(), ArrivedMs: at,
		}
		_, err := fmt.Sscanf(string(r.Value), "%d %d %d", &read.Producer, &read.Number, &read.DueMs)
		if err != nil {
			n.mu.err = fmt.Errorf("%s has an unexpected record: %.40q", n.topic, r.Value)
			continue
		}
		p := location{r.Partition, r.Offset}
		if was, ok := n.mu.reads[p]; ok && was.Key != read.Key {
			n.mu.err = fmt.Errorf("offset %d of %s-%d was %v, is %v", r.Offset, n.topic, r.Partition,
				was.Key, read.Key)
		}
		n.mu.reads[p] = read
	}
}

func (n *topicLoad) allRead() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.mu.reads) >= len(n.mu.acked)
}

func (n *topicLoad) check() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	reads := make([]history.Read, 0, len(n.mu.reads))
	var unscheduled []history.Read
	for _, r := range n.mu.reads {
		reads = append(reads, r)
		if r.DueMs == 0 {
			unscheduled = append(unscheduled, r)
		}
	}
	fmt.Printf("%s: %d acknowledged, %d read\n", n.topic, len(n.mu.acked), len(reads))
	err := errors.Join(n.mu.err, history.Lost(n.mu.acked, reads), history.Duplicate(reads),
		history.Phantom(n.mu.acked, reads), history.OutOfOrder(unscheduled), history.Early(reads),
		history.Dense(reads))
	if err != nil {
		return fmt.Errorf("%s: %w", n.topic, err)
	}
	return nil
}
