package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the mix, an application's ordinary load. Reminders with IDs arrive at random
// times, half of them are cancelled, and a consumer gets the others. The goals that name the other
// binary are meant for version 0.5.0.

// integration/bench/bullmq/driver.js repeats the three durations.
const (
	mixDelayMin, mixDelayMax = 3 * time.Second, 10 * time.Second
	mixCancelAfter           = time.Second
	mixBytes                 = 200
)

// These metrics are per reminder, and for all brokers together.
const (
	metricMixWritten  = "disk writes"
	metricMixSyncs    = "syncs"
	metricMixSwitches = "context switches"
)

func (b *bench) mixRows() (rows []row) {
	const light, heavy = 100, 10_000
	for _, rate := range []int{light, 2000, heavy} {
		node := row{
			name: fmt.Sprintf("mix of %d/s, one node", rate), run: bind(b.runMix, rate), fresh: true,
			goals: []goal{relative(metricP99, 1, otherName)},
		}
		cluster, onVolume := node, node
		node.with = []string{bullMQName}
		cluster.name, cluster.brokers = fmt.Sprintf("mix of %d/s, three brokers", rate), clusterSize
		if rate == light {
			cluster.goals = append(cluster.goals, relative(metricCPU, 0.78, otherName))
		}
		rows = append(rows, node, cluster)
		if rate == heavy {
			onVolume.name = fmt.Sprintf("mix of %d/s, on the volume", rate)
			onVolume.volumeBytes = volumeSpareBytes
			onVolume.goals = append(onVolume.goals, absolute(metricP99, 0.015))
			rows = append(rows, onVolume)
		}
	}
	return rows
}

// mixSend is one record of the mix. Its time counts from the start of the load.
type mixSend struct {
	at       time.Duration
	reminder int
	cancels  bool
}

// mixPlan is the load of one run, which is the same for each server.
type mixPlan struct {
	sends []mixSend       // in the order of their times
	due   []time.Duration // for each reminder
}

func newMixPlan(rate int, length time.Duration) (p mixPlan) {
	rng := rand.New(rand.NewPCG(1, 1))
	for at := time.Duration(0); at < length; {
		i := len(p.due)
		p.sends = append(p.sends, mixSend{at, i, false})
		if isCancelled(i) {
			p.sends = append(p.sends, mixSend{at + mixCancelAfter, i, true})
		}
		p.due = append(p.due, at+mixDelayMin+time.Duration(rng.Int64N(int64(mixDelayMax-mixDelayMin))))
		at += time.Duration(rng.ExpFloat64() * float64(time.Second) / float64(rate))
	}
	slices.SortStableFunc(p.sends, func(a, b mixSend) int { return cmp.Compare(a.at, b.at) })
	return p
}

func isCancelled(reminder int) bool { return reminder%2 == 1 }

// mixRun is a plan that has begun.
type mixRun struct {
	mixPlan
	began  time.Time
	values [][]byte
}

func (m *mixRun) dueMs(i int) int64 { return m.began.Add(m.due[i]).UnixMilli() }

// delivery returns what the consumer must get for a reminder. No due time matches a cancelled one.
func (m *mixRun) delivery(i int) (dueMs int64, value []byte) {
	if isCancelled(i) {
		return 0, nil
	}
	return m.dueMs(i), m.values[i%len(m.values)]
}

// produce sends each record at its time, without waiting for earlier ones.
func (m *mixRun) produce(ctx context.Context, cl *kgo.Client) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	onAck := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	for _, s := range m.sends {
		if err := cmp.Or(sleepUntil(m.began.Add(s.at)), context.Cause(ctx)); err != nil {
			return err
		}
		id := load.RecordID(uint64(s.reminder))
		r := &kgo.Record{Key: numberedKey(s.reminder)}
		if s.cancels {
			r.Headers = headerList{{Key: batch.HeaderScheduleCancel, Value: id}}
		} else {
			r.Value = m.values[s.reminder%len(m.values)]
			r.Headers = append(load.DueHeader(m.dueMs(s.reminder)),
				kgo.RecordHeader{Key: headerID, Value: id})
		}
		cl.Produce(ctx, r, onAck)
	}
	return cmp.Or(cl.Flush(ctx), context.Cause(ctx))
}

// consume reads until each reminder that is due before the end has arrived. It fails if one arrives
// early, twice or in spite of its cancellation. The timings have the due times.
func (m *mixRun) consume(ctx context.Context, cl *kgo.Client, end time.Time) ([]timing, error) {
	missing := 0
	for i := range m.due {
		if !isCancelled(i) && m.dueMs(i) < end.UnixMilli() {
			missing++
		}
	}
	check, received := checkNumbered(len(m.due), m.delivery), make([]timing, 0, missing)
	for missing > 0 {
		fetches := cl.PollFetches(ctx)
		now := time.Now()
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("%d reminders have not arrived: %w", missing, err)
		}
		for r := range fetches.RecordsAll() {
			late, err := lateness(r, now)
			due := now.Add(-late)
			if err == nil {
				err = check(r, due)
			}
			if err != nil {
				return nil, fmt.Errorf("%w; a wanted time of 0 means that the reminder is cancelled", err)
			}
			if due.UnixMilli() < end.UnixMilli() {
				received = append(received, timing{At: due.UnixNano(), Took: late})
				missing--
			}
		}
	}
	return received, nil
}

// runMix measures the mix from the time at which its deliveries have reached their full rate.
func (b *bench) runMix(ctx context.Context, t *target, rate int) error {
	if t.kind == kindRedis {
		return b.runPeerMix(ctx, t, rate)
	}
	topic, err := b.newStagedTopic(ctx, t, clusterPartitions)
	if err != nil {
		return err
	}
	cl, err := t.client(kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	m := &mixRun{mixPlan: newMixPlan(rate, mixDelayMax+b.length()), values: b.contents(mixBytes)}
	m.began = time.Now()
	from, end := m.began.Add(mixDelayMax), m.began.Add(mixDelayMax+b.length())
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var clients sync.WaitGroup
	var received []timing
	run := func(client func() error) {
		clients.Go(func() {
			if err := client(); err != nil {
				fail(err)
			}
		})
	}
	run(func() error { return m.produce(ctx, cl) })
	run(func() (err error) {
		received, err = m.consume(ctx, cl, end)
		return err
	})
	cost, err := b.measureMix(ctx, t, from)
	clients.Wait()
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}
	late, ok := between(received, from, end)
	if !ok {
		return errors.New("no reminder was due during the run: raise -seconds")
	}
	reminders := 0
	for _, s := range m.sends {
		if !s.cancels && s.at >= mixDelayMax {
			reminders++
		}
	}
	return b.recordMix(t, cost, float64(reminders)/b.seconds, late)
}

// runPeerMix measures BullMQ, which sends fewer reminders if it cannot reach the rate.
func (b *bench) runPeerMix(ctx context.Context, t *target, rate int) error {
	const driverStart = time.Second
	if _, err := b.driver(t.name); err != nil {
		return err
	}
	var sampler sync.WaitGroup
	var cost mixCost
	var costErr error
	const warmUp = mixDelayMax + driverStart
	sampler.Go(func() { cost, costErr = b.measureMix(ctx, t, time.Now().Add(warmUp)) })
	r, _, err := b.callDriver(ctx, t, "mix", "--rate", rate,
		"--payload", string(b.contents(mixBytes)[0]), "--seconds", (warmUp + b.length()).Seconds())
	sampler.Wait()
	if err = errors.Join(err, costErr); err != nil {
		return err
	}
	if len(r.Late) == 0 {
		return errors.New("no reminder has run: raise -seconds")
	}
	slices.Sort(r.Late)
	return b.recordMix(t, cost, float64(r.Jobs)/r.Elapsed.Seconds(), summarize(r.Late))
}

// mixCost is what all nodes have used during a run.
type mixCost struct {
	usage
	switches int64
}

// measureMix samples the nodes at the given time, and again after the length of a run.
func (b *bench) measureMix(ctx context.Context, t *target, from time.Time) (mixCost, error) {
	read := func(at time.Time) (c mixCost, err error) {
		if err := wait(ctx, time.Until(at)); err != nil {
			return c, err
		}
		c.usage, err = t.usage()
		for _, n := range t.nodes() {
			switches, switchesErr := harness.ContextSwitches(n.Pid())
			c.switches, err = c.switches+switches, errors.Join(err, switchesErr)
			// The journal writes zeros when it grows, which happens only once. Redis has none.
			journal, _ := dirBytes(filepath.Join(n.dir, "journal"))
			c.written -= journal
		}
		return c, err
	}
	before, err := read(from)
	after, afterErr := read(from.Add(b.length()))
	return mixCost{after.minus(before.usage), after.switches - before.switches}, cmp.Or(err, afterErr)
}

func (b *bench) recordMix(t *target, c mixCost, rate float64, late latencyStats) error {
	reminders := rate * c.wall.Seconds()
	b.record(metricRate, rate, unitRate)
	b.recordLatency(late)
	b.recordCPU(c.usage, reminders)
	b.record(metricMixWritten, float64(c.written)/reminders, unitBytes)
	if t.kind == kindChronos {
		b.record(metricMixSyncs, c.fsyncs/reminders, unitRatio)
	}
	b.record(metricMixSwitches, float64(c.switches)/reminders, unitRatio)
	b.recordUsage(c.usage)
	var highest int64
	for _, n := range t.nodes() {
		peak, err := harness.Peak(n.Pid())
		if err != nil {
			return err
		}
		highest = max(highest, peak)
	}
	b.recordSize(metricPeak, highest)
	return nil
}
