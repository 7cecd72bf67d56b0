package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// Parameters of the workloads with IDs.
const (
	callerCount   = 64
	callerClients = 8
	idValueBytes  = 200
)

// idKind says which ID each record has.
type idKind string

const (
	withoutIDs      idKind = "plain"
	withScheduleIDs idKind = "schedule IDs"
	withMessageIDs  idKind = "message IDs"
)

type idCase struct {
	kind       idKind
	partitions int
}

// idHeaders returns a generator of headers. Generators with different numbers share no ID.
func (b *bench) idHeaders(kind idKind, number int) func() headerList {
	switch last := number << 32; kind {
	case withScheduleIDs:
		return b.ids.scheduleIDs(last)
	case withMessageIDs:
		return messageIDs(last)
	default:
		return func() headerList { return nil }
	}
}

// newIDTopic creates a topic that spreads over all brokers, and writes one record of the case to
// each partition.
func (b *bench) newIDTopic(ctx context.Context, t *target, c idCase) (string, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: c.partitions, schedules: true})
	if err != nil {
		return "", err
	}
	if l, err := t.awaitStable(ctx, topic); err != nil {
		return "", err
	} else if len(l.byNode) < len(t.brokers) {
		return "", fmt.Errorf("only %d of %d brokers lead a partition", len(l.byNode), len(t.brokers))
	}
	return topic, b.fill(ctx, t, topic, fillSpec{
		records: c.partitions, size: idValueBytes, headers: b.idHeaders(c.kind, 0), evenly: true,
	})
}

// checkIDTopic waits for the index, and checks that a topic from newIDTopic has gained exactly the
// acknowledged records.
func (b *bench) checkIDTopic(
	ctx context.Context, t *target, topic string, c idCase, acked int64,
) error {
	total := c.partitions + int(acked)
	if c.kind == withScheduleIDs {
		return b.checkCounts(ctx, t, topic, 0, total)
	}
	return b.checkCounts(ctx, t, topic, total, 0)
}

// runCallers measures callers that each wait for the acknowledgement of one record at a time.
func (b *bench) runCallers(ctx context.Context, t *target, c idCase) error {
	topic, err := b.newIDTopic(ctx, t, c)
	if err != nil {
		return err
	}
	clients := make([]*kgo.Client, callerClients)
	for i := range clients {
		clients[i], err = t.client(kgo.DefaultProduceTopic(topic),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer clients[i].Close()
	}
	var acked atomic.Int64
	var stop atomic.Bool
	callers, calling := errgroup.WithContext(ctx)
	values := b.contents(idValueBytes)
	for caller := range callerCount {
		cl, headers := clients[caller%callerClients], b.idHeaders(c.kind, 1+caller)
		// The goroutine ends when stop is set, and callers.Wait waits for it.
		callers.Go(func() error {
			for i := caller; !stop.Load(); i += callerCount {
				r := &kgo.Record{Key: numberedKey(i), Value: values[i%len(values)], Headers: headers()}
				if err := cl.ProduceSync(calling, r).FirstErr(); err != nil {
					return err
				}
				acked.Add(1)
			}
			return nil
		})
	}
	warmErr := wait(ctx, b.warmUp())
	// Scraping many busy brokers takes seconds, whose CPU time would count without their records.
	s, err := measureNow(ctx, t.procUsage, b.length(),
		func() float64 { return float64(acked.Load()) })
	stop.Store(true)
	if err := errors.Join(warmErr, err, callers.Wait()); err != nil {
		return err
	}
	b.recordThroughput(s)
	return b.checkIDTopic(ctx, t, topic, c, acked.Load())
}

// runBulk measures one producer at full speed. The time ends when the index has caught up. The
// CPU time counts until all brokers are idle, so that it includes followers and compactions.
func (b *bench) runBulk(ctx context.Context, t *target, c idCase) error {
	topic, err := b.newIDTopic(ctx, t, c)
	if err != nil {
		return err
	}
	cl, err := roundRobinClient(t, topic)
	if err != nil {
		return err
	}
	defer cl.Close()
	p := &load.Producer{Client: cl, Values: b.contents(idValueBytes), Headers: b.idHeaders(c.kind, 1)}
	atRest, err := restingCores(ctx, t)
	if err != nil {
		return err
	}
	before, err := t.procUsage()
	began := time.Now()
	p.Start(ctx)
	if err := errors.Join(err, wait(ctx, b.length()), p.Finish(ctx)); err != nil {
		return err
	}
	b.record("acknowledged", float64(p.Acked())/time.Since(began).Seconds(), unitRate)
	err = b.checkIDTopic(ctx, t, topic, c, p.Acked())
	after, afterErr := t.procUsage()
	used := after.minus(before)
	b.record(metricRate, float64(p.Acked())/used.wall.Seconds(), unitRate)
	b.recordUsage(used)
	if err = errors.Join(err, afterErr); err != nil {
		return err
	}
	tail, err := cpuUntilRest(ctx, t, atRest)
	used.cpu += tail
	b.recordCPU(used, float64(p.Acked()))
	b.record(metricRestCPU, atRest, unitPercent)
	return err
}

// usageOfASecond waits for a second, and returns what all nodes have used in it.
func usageOfASecond(ctx context.Context, t *target) (usage, error) {
	s, err := measureNow(ctx, t.procUsage, time.Second, func() float64 { return 0 })
	return s.used, err
}

// restingCores returns the cores that all nodes use without a load. Brokers in many Raft groups
// never get below the fixed limit of awaitIdleCPU.
func restingCores(ctx context.Context, t *target) (float64, error) {
	settleErr := wait(ctx, time.Second)
	u, err := usageOfASecond(ctx, t)
	return u.cpu.Seconds() / u.wall.Seconds(), errors.Join(settleErr, err)
}

// cpuUntilRest waits until the nodes are back near their resting cores, and returns the CPU time
// that they have used beyond those.
func cpuUntilRest(ctx context.Context, t *target, cores float64) (sum time.Duration, _ error) {
	const secondsMax, slack = 60, 100 * time.Millisecond
	for range secondsMax {
		u, err := usageOfASecond(ctx, t)
		resting := time.Duration(cores * float64(u.wall))
		sum += max(0, u.cpu-resting)
		if err != nil || u.cpu < resting+resting/2+slack {
			return sum, err
		}
	}
	return 0, fmt.Errorf("the server is still busy %d s after the load", secondsMax)
}

// loadIDs writes pending records with IDs to one partition, and then a record that is due after
// probeLead. It does not wait for the index.
func (b *bench) loadIDs(ctx context.Context, t *target) (topic string, err error) {
	c, began := pendingCase{records: b.reminders.bulkIDs, ids: true}, time.Now()
	if topic, err = b.fillNew(ctx, t, b.pendingSpec(c, c.records, 0)); err != nil {
		return "", err
	}
	b.recordTime("acknowledged in", time.Since(began))
	return topic, produceDue(ctx, t, topic, "after the load", probeLead)
}

// runDelayAfterLoad measures the lateness of a short delay that follows a bulk load.
func (b *bench) runDelayAfterLoad(ctx context.Context, t *target) error {
	began := time.Now()
	topic, err := b.loadIDs(ctx, t)
	if err != nil {
		return err
	}
	took := time.Since(began)
	late, err := readLateness(ctx, t, topic, 1, nil)
	if err != nil {
		return err
	}
	b.recordTime(metricLateness, late.max)
	b.record(metricLateToLoad, late.max.Seconds()/took.Seconds(), unitRatio)
	return b.checkCounts(ctx, t, topic, 1, b.reminders.bulkIDs)
}

// runKillAfterLoad kills the server right after a bulk load, and measures the time until it has
// delivered one record from before the kill and one from after it.
func (b *bench) runKillAfterLoad(ctx context.Context, t *target) error {
	topic, err := b.loadIDs(ctx, t)
	if err != nil {
		return err
	}
	t.Kill()
	began := time.Now()
	if err := t.start(); err != nil {
		return err
	}
	b.recordTime("ready after SIGKILL", time.Since(began))
	if err := produceDue(ctx, t, topic, "after the start", probeLead); err != nil {
		return err
	}
	if _, err := readLateness(ctx, t, topic, 2, nil); err != nil {
		return err
	}
	b.recordTime(metricDelivered, time.Since(began))
	return b.checkCounts(ctx, t, topic, 2, b.reminders.bulkIDs)
}
