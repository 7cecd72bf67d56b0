package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricRelaySpeed = "relay / loop"
	metricRelayPeak  = "peak memory of the relay"
	metricIdleWrites = "offsets written while idle"

	relayPartitions = 6
	// relayRecordsPerMB limits a backlog of small records, which take longer for each byte.
	relayRecordsPerMB = 3000
)

// relayCase describes a direction and a backlog.
type relayCase struct {
	fromKafka       bool
	size, megabytes int
}

func (b *bench) relayRows() (rows []row) {
	for _, size := range []int{liveBytes, scheduleBytes} {
		for _, direction := range []string{"to", "from"} {
			c := relayCase{direction == "from", size, b.relayedMB[0]}
			rows = append(rows, row{
				name:  fmt.Sprintf("copy %s %s Kafka", formatBytes(size), direction),
				run:   b.warmedUp(b.onRoute(c, b.runRelayCopy)),
				goals: []goal{absolute(metricRelaySpeed, 0.7)}, extraTime: warmUpsMax * time.Minute,
			})
		}
	}
	rows = append(rows, row{
		name: "due records in Kafka", run: b.warmedUp(b.onRoute(relayCase{}, b.runRelayLateness)),
		goals: []goal{absolute(metricP99, 0.1)},
	})
	for _, megabytes := range b.relayedMB {
		rows = append(rows, row{
			name: fmt.Sprintf("memory with %d MB", megabytes), once: true,
			run:       b.onRoute(relayCase{size: liveBytes, megabytes: megabytes}, b.runRelayMemory),
			extraTime: time.Duration(megabytes) * time.Second / 20,
			goals:     []goal{absolute(metricRelayPeak, 150e6), absolute(metricIdleWrites, 0)},
		})
	}
	return rows
}

// warmedUp precedes the first run with runs that do not count, for Kafka's JVM.
func (b *bench) warmedUp(run workload) workload {
	isWarm := b.quick
	return func(ctx context.Context, t *target) error {
		if !isWarm {
			if err := b.warmWorkload(kafkaName, func() error { return run(ctx, t) }); err != nil {
				return err
			}
			isWarm = true
		}
		return run(ctx, t)
	}
}

// relayRoute is a source topic, and the server that it is copied to.
type relayRoute struct {
	from, to       *target
	binary, source string
	records        int // of the backlog
}

// onRoute returns a workload that calls run with a new source topic, which has the backlog.
func (b *bench) onRoute(c relayCase, run func(context.Context, relayRoute) error) workload {
	return func(ctx context.Context, t *target) (err error) {
		if !b.withKafka {
			return fmt.Errorf("%w: it needs -kafka", errSkipped)
		}
		if b.shared[kafkaName] == nil {
			kafka, err := b.start(server{name: kafkaName, kind: kindKafka}, row{})
			if err != nil {
				return err
			}
			b.shared[kafkaName] = kafka
		}
		r := relayRoute{from: t, to: b.shared[kafkaName], binary: t.launch.Binary}
		if c.fromKafka {
			r.from, r.to = r.to, r.from
		}
		r.source, err = r.from.newTopic(ctx, topicSpec{partitions: relayPartitions, schedules: true})
		if err == nil && c.megabytes > 0 {
			r.records = c.megabytes * min(1e6/c.size, relayRecordsPerMB)
			err = b.fill(ctx, r.from, r.source, fillSpec{
				records: r.records, size: c.size, byKey: true,
				assign: func(i int, r *kgo.Record) { r.Key = strconv.AppendInt(nil, int64(i), 10) },
			})
		}
		if err != nil {
			return err
		}
		return errors.Join(run(ctx, r), r.from.deleteTopic(ctx, r.source))
	}
}

// copier is a running relay or copy loop.
type copier struct {
	pid    int
	topic  string                  // in the target
	copied func() (float64, error) // counts the records that the target has confirmed
}

// withTarget calls use with a new topic of the target.
func (r relayRoute) withTarget(ctx context.Context, use func(topic string) error) error {
	topic, err := r.to.newTopic(ctx, topicSpec{partitions: relayPartitions, schedules: true})
	if err != nil {
		return err
	}
	flushDisk()
	return errors.Join(use(topic), r.to.deleteTopic(ctx, topic))
}

// withRelay calls use once chronos relay has joined its group.
func (r relayRoute) withRelay(ctx context.Context, use func(copier) error) error {
	web, err := harness.FreeAddr()
	if err != nil {
		return err
	}
	copied := func() (float64, error) {
		m, err := harness.Scrape(web)
		if err != nil {
			return 0, err
		}
		return m.Sum("chronos_relay_copied_records_total")
	}
	return r.withTarget(ctx, func(topic string) error {
		p, err := harness.Launch{Binary: r.binary, HTTPAddr: web, AnyHealth: true, Args: []string{
			"relay", "--from", r.from.addr, "--to", r.to.addr, "--http-addr", web, r.source + ":" + topic,
		}}.Start()
		if err != nil {
			return err
		}
		if err = use(copier{p.Pid(), topic, copied}); err != nil {
			err = fmt.Errorf("%w\nlog of the relay:\n%s", err, p.Logs())
		}
		return errors.Join(err, p.Stop())
	})
}

// withLoop calls use while a consumer feeds an asynchronous producer, which stores no position.
func (r relayRoute) withLoop(ctx context.Context, use func(copier) error) error {
	return r.withTarget(ctx, func(topic string) error {
		in, err := r.from.client(kgo.ConsumeTopics(r.source))
		if err != nil {
			return err
		}
		defer in.Close()
		out, err := r.to.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer out.Close()
		ctx, stop := context.WithCancelCause(ctx)
		var loop sync.WaitGroup
		defer loop.Wait()
		defer stop(nil)
		var acked atomic.Int64
		count := func(_ *kgo.Record, err error) {
			if err != nil {
				stop(err)
			}
			acked.Add(1)
		}
		loop.Go(func() {
			for ctx.Err() == nil {
				fetches := in.PollFetches(ctx)
				fetches.EachError(func(_ string, _ int32, err error) { stop(err) })
				fetches.EachRecord(func(record *kgo.Record) {
					record.Topic = topic
					out.Produce(ctx, record, count)
				})
			}
		})
		return use(copier{os.Getpid(), topic, func() (float64, error) {
			return float64(acked.Load()), context.Cause(ctx)
		}})
	})
}

// finish waits until a backlog is copied. The sample leaves out its first tenth.
func (c copier) finish(ctx context.Context, records int) (s sample, _ error) {
	began := time.Now()
	for _, share := range []int{records / 10, records} {
		var copied float64
		err := poll(ctx, func() (_ bool, err error) {
			copied, err = c.copied()
			return int(copied) >= share, err
		})
		cpu, cpuErr := harness.CPU(c.pid)
		if err = cmp.Or(err, cpuErr); err != nil {
			return s, err
		} else if int(copied) > records {
			return s, fmt.Errorf("%.0f records were copied, but the source has %d", copied, records)
		}
		s = sample{copied - s.records, time.Since(began) - s.elapsed, usage{cpu: cpu - s.used.cpu}}
	}
	return s, nil
}

// runRelayCopy copies one backlog four times. The order cancels out a drift of the machine's speed.
func (b *bench) runRelayCopy(ctx context.Context, r relayRoute) error {
	var relay, loop sample
	for _, sum := range []*sample{&relay, &loop, &loop, &relay} {
		with := r.withRelay
		if sum == &loop {
			with = r.withLoop
		}
		if err := with(ctx, func(c copier) error {
			s, err := c.finish(ctx, r.records)
			sum.records += s.records
			sum.elapsed += s.elapsed
			sum.used.cpu += s.used.cpu
			return err
		}); err != nil {
			return err
		}
	}
	b.record("relay", relay.rate(), unitRate)
	b.record("loop", loop.rate(), unitRate)
	b.record(metricRelaySpeed, relay.rate()/loop.rate(), unitKept)
	b.record("relay CPU", relay.used.cpu.Seconds()/relay.records, unitMicros)
	b.record("loop CPU", loop.used.cpu.Seconds()/loop.records, unitMicros)
	return nil
}

// runRelayLateness measures how long after their due time records reach a consumer of the target.
func (b *bench) runRelayLateness(ctx context.Context, r relayRoute) error {
	return r.withRelay(ctx, func(c copier) error {
		l := b.dueAt(1000)
		first := time.Now().Add(leadFor(l.records, acceptMin))
		if err := b.fill(ctx, r.from, r.source, fillSpec{
			records: l.records, size: scheduleBytes, assign: func(i int, r *kgo.Record) {
				r.Partition = int32(i % relayPartitions)
				r.Headers = load.DueHeader(load.DueTime(first.UnixMilli(), i, l.rate))
			},
		}); err != nil {
			return err
		}
		if by := time.Since(first); by > 0 {
			return overrun{by}
		}
		late, err := readLateness(ctx, r.to, c.topic, l.records, nil,
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		b.recordLatency(late)
		b.recordTime(metricMax, late.max)
		return err
	})
}

// runRelayMemory copies a backlog, and then watches the target while the relay is idle.
func (b *bench) runRelayMemory(ctx context.Context, r relayRoute) error {
	return r.withRelay(ctx, func(c copier) error {
		if _, err := c.finish(ctx, r.records); err != nil {
			return err
		}
		var moved int64
		// Kafka writes the last markers after it has confirmed the commit.
		for _, pause := range []time.Duration{b.settleTime(), 8 * b.length()} {
			if err := wait(ctx, pause); err != nil {
				return err
			}
			sum, err := sumAllEnds(ctx, r.to)
			if err != nil {
				return err
			}
			moved = sum - moved
		}
		peak, err := harness.Peak(c.pid)
		b.recordSize(metricRelayPeak, peak)
		b.recordCount(metricIdleWrites, int(moved))
		return err
	})
}

// sumAllEnds returns the sum of the end offsets of all topics, including the internal ones.
func sumAllEnds(ctx context.Context, t *target) (sum int64, _ error) {
	cl, err := t.client()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx)
	if err != nil {
		return 0, err
	}
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topics.Names()...)
	if err = cmp.Or(err, ends.Error()); err == nil && len(ends) != len(topics) {
		err = fmt.Errorf("got the offsets of %d of %d topics", len(ends), len(topics))
	}
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum, err
}
