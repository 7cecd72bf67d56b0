package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	metricBulkIDs    = "bulk IDs before"
	metricRateToBulk = "rate to that of bulk IDs"

	// Of timeoutRound timeouts, one is delivered and timeoutsReplaced are replaced. The others are
	// cancelled, and a new one takes the place of each.
	timeoutRound, timeoutsReplaced = 20, 4
	roundRecords                   = 2*timeoutRound - 1 - timeoutsReplaced
	// One in openOneIn pending records is a recent timeout.
	openOneIn        = 10
	pacedTimeoutRate = 3000
)

// timeoutCase is a load of pending IDs, and the phases that follow it on the same server.
type timeoutCase struct {
	pending int
	phases  []timeoutPhase
}

// timeoutPhase draws the victims of its timeouts from the open ones, which are at first the last
// that were loaded. It leaves the number of pending records unchanged.
type timeoutPhase struct {
	suffix         string // extends the names of the metrics
	timeouts, open int
	rate           int // 0 means full speed
}

// timeoutTopic is the state that each phase passes on to the next.
type timeoutTopic struct {
	name      string
	pending   []int // the numbers of the pending IDs, with the open ones at the end
	next      int   // the first unused number
	delivered int
	rng       *rand.Rand
}

func newTimeoutTopic(name string, pending int) *timeoutTopic {
	topic := &timeoutTopic{
		name: name, pending: make([]int, pending), next: pending, rng: rand.New(rand.NewPCG(1, 1)),
	}
	for i := range topic.pending {
		topic.pending[i] = i
	}
	return topic
}

// generator returns the function that sets record i of the phase.
func (p timeoutPhase) generator(ctx context.Context, topic *timeoutTopic) func(int, *kgo.Record) {
	open, began := topic.pending[len(topic.pending)-p.open:], time.Now()
	var victim *int
	return func(i int, r *kgo.Record) {
		switch step := i % roundRecords; {
		case step == 0:
			if done := time.Duration(i / roundRecords * timeoutRound); p.rate > 0 {
				_ = wait(ctx, time.Until(began.Add(done*time.Second/time.Duration(p.rate))))
			}
			nameRecord(r, topic.next, "2s")
			topic.next++
		case step <= timeoutsReplaced:
			nameRecord(r, open[topic.rng.IntN(len(open))], "30m")
		case victim == nil:
			victim = &open[topic.rng.IntN(len(open))]
			nameRecord(r, *victim, "")
		default:
			nameRecord(r, topic.next, "30m")
			*victim, victim, topic.next = topic.next, nil, topic.next+1
		}
	}
}

// runTimeouts loads the pending IDs once, and measures each phase.
func (b *bench) runTimeouts(ctx context.Context, t *target, c timeoutCase) error {
	if t.kind == kindRedis {
		return b.runPeerTimeouts(ctx, t)
	}
	name, err := b.newStagedTopic(ctx, t, runningPartitions)
	if err != nil {
		return err
	}
	bulk, err := b.fillIDs(ctx, t, name, 0, c.pending)
	if err = errors.Join(err, awaitIdleCPU(ctx, t)); err != nil {
		return err
	}
	b.record(metricBulkIDs, bulk, unitRate)
	topic := newTimeoutTopic(name, c.pending)
	for i, p := range c.phases {
		rate, err := b.measureTimeouts(ctx, t, topic, p)
		if err != nil {
			return err
		}
		if i == 0 {
			b.record(metricRateToBulk, rate/bulk, unitKept)
		}
	}
	return nil
}

// measureTimeouts charges the timeouts of a phase with all work until the server is idle again.
func (b *bench) measureTimeouts(
	ctx context.Context, t *target, topic *timeoutTopic, p timeoutPhase,
) (rate float64, _ error) {
	rounds := p.timeouts / timeoutRound
	timeouts := float64(rounds * timeoutRound)
	readsBefore, _ := t.indexReads()
	before, err := t.usage()
	began := time.Now()
	err = errors.Join(err, b.fill(ctx, t, topic.name, fillSpec{
		records: rounds * roundRecords, size: scheduleBytes, byKey: true,
		assign: p.generator(ctx, topic),
	}), awaitIndexes(ctx, t.nodes()))
	if err != nil {
		return 0, err
	}
	rate = timeouts / time.Since(began).Seconds()
	topic.delivered += rounds
	if _, err := readLateness(ctx, t, topic.name, topic.delivered, nil); err != nil {
		return 0, err
	}
	err = awaitIdleCPU(ctx, t)
	after, afterErr := t.usage()
	b.record(metricRate+p.suffix, rate, unitRate)
	b.record(metricCPU+p.suffix, after.minus(before).cpu.Seconds()/timeouts, unitMicros)
	if reads, ok := t.indexReads(); ok {
		b.record(metricPointReads+p.suffix, (reads-readsBefore)/timeouts, unitRatio)
	}
	return rate, errors.Join(err, afterErr,
		b.checkCounts(ctx, t, topic.name, topic.delivered, runningPartitions+len(topic.pending)))
}

// runPeerTimeouts measures BullMQ at a smaller size. Its driver checks the final counts.
func (b *bench) runPeerTimeouts(ctx context.Context, t *target) error {
	timeouts := b.reminders.peerTimeouts
	pending := 2 * timeouts
	r, _, err := b.callDriver(ctx, t, "fill", "--jobs", pending)
	if err != nil {
		return err
	}
	b.record(metricBulkIDs, float64(r.Jobs)/r.Elapsed.Seconds(), unitRate)
	r, used, err := b.callDriver(ctx, t, "timeouts", "--jobs", timeouts, "--pending", pending,
		"--open", pending/openOneIn)
	b.recordThroughput(sample{records: float64(r.Jobs), elapsed: r.Elapsed, used: used})
	return err
}

// runUnknownCancellations measures another topic's timers during a flood of cancellations that
// match nothing.
func (b *bench) runUnknownCancellations(ctx context.Context, t *target) error {
	records := b.reminders.timeoutsPending
	pending := records / openOneIn
	topic, err := b.newStagedTopic(ctx, t, runningPartitions)
	if err == nil {
		_, err = b.fillIDs(ctx, t, topic, 0, pending)
	}
	if err != nil {
		return err
	}
	timers, err := startDelayedTraffic(ctx, t, otherTimerRate, otherTimerDelay)
	if err != nil {
		return err
	}
	err = wait(ctx, burstQuiet)
	began := time.Now()
	err = errors.Join(err, b.fill(ctx, t, topic, fillSpec{
		records: records, size: scheduleBytes, byKey: true,
		assign: func(i int, r *kgo.Record) { nameRecord(r, pending+i, "") },
	}))
	ended := time.Now()
	m, timersErr := timers.end()
	during, ok := between(m.Received, began, ended)
	if err = errors.Join(err, timersErr); err == nil && !ok {
		err = errors.New("no timer of the other topic was due during the flood")
	}
	b.record(metricRate, float64(records)/ended.Sub(began).Seconds(), unitRate)
	b.recordTime(metricOtherTimer, during.p99)
	return errors.Join(err, m.check(), b.recordPeak(t, ""),
		b.checkCounts(ctx, t, topic, 0, runningPartitions+pending))
}
