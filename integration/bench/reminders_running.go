package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the rows of a server that has been running: its records are cancelled, it restarts,
// and its brokers fail. The goals that name the other binary are meant for version 0.4.0.

const (
	metricPointReads      = "point reads"
	metricFailoverToBurst = "failover to the burst's duration"
	metricFirstToBefore   = "first rate to that before"
	metricLaterToBefore   = "later rate to that before"

	runningPartitions = 12
	// restartRest is the time after a restart from which the rate counts as the later one.
	restartRest = 10 * time.Second
)

func (b *bench) runningRows() []row {
	const fewer = "timeouts, a tenth of the pending records"
	o := b.reminders
	extra := 4 * time.Duration(o.timeoutsPending+o.timeouts+o.failoverCrons) * timeoutPerPending
	one := func(name string, brokers int, run workload, goals ...goal) row {
		return row{name: name, run: run, brokers: brokers, goals: goals, fresh: true, extraTime: extra}
	}
	recent := timeoutPhase{timeouts: o.timeouts, open: o.timeoutsPending / openOneIn}
	anyAge := timeoutPhase{
		suffix: ", any age", timeouts: o.timeouts, open: o.timeoutsPending,
	}
	paced := timeoutPhase{
		suffix: " at " + unitRate.format(pacedTimeoutRate), open: recent.open, rate: pacedTimeoutRate,
		timeouts: max(int(4*pacedTimeoutRate*b.seconds), timeoutRound),
	}
	timeouts := func(pending int, phases ...timeoutPhase) workload {
		return bind(b.runTimeouts, timeoutCase{pending, phases})
	}
	node := one("timeouts, one node", 0, timeouts(o.timeoutsPending, recent, paced, anyAge),
		relative(metricRate, 2, otherName), absolute(metricRateToBulk, 0.3),
		absolute(metricPointReads, 0.1), absolute(metricPointReads+anyAge.suffix, 1),
		relative(metricCPU+paced.suffix, 0.7, otherName),
		goal{metric: metricCPU, value: 2, server: chronosName, row: suiteReminders + fewer})
	node.with = []string{bullMQName}
	return []row{
		one(fewer, 0, timeouts(recent.open, recent)),
		node,
		one("timeouts, three brokers", clusterSize, timeouts(o.timeoutsPending, recent)),
		one("cancellations of unknown IDs", 0, b.runUnknownCancellations,
			absolute(metricPeak, 500e6), absolute(metricOtherTimer, 0.05)),
		one("IDs after a restart", 0, b.runIDsAfterRestart,
			absolute(metricFirstToBefore, 0.2), absolute(metricLaterToBefore, 0.8)),
		one("failover after a burst of crons", clusterSize, b.runFailoverAfterBurst,
			absolute(metricFailoverToBurst, 0.2), relative(metricRate, 1.8, otherName),
			absolute(metricPointReads, 0.1)),
	}
}

// nameRecord gives a record the numbered ID as its key and in a header. delay is empty for a
// cancellation.
func nameRecord(r *kgo.Record, number int, delay string) {
	r.Key = load.RecordID(uint64(number))
	r.Headers = headerList{
		{Key: headerID, Value: r.Key}, {Key: batch.HeaderScheduleDelay, Value: []byte(delay)},
	}
	if delay == "" {
		r.Value, r.Headers = nil, headerList{{Key: batch.HeaderScheduleCancel, Value: r.Key}}
	}
}

// fillIDs writes pending records with the IDs from first on, and returns their rate.
func (b *bench) fillIDs(
	ctx context.Context, t *target, topic string, first, records int,
) (rate float64, _ error) {
	began := time.Now()
	err := b.fill(ctx, t, topic, fillSpec{
		records: records, size: scheduleBytes, byKey: true,
		assign: func(i int, r *kgo.Record) { nameRecord(r, first+i, "24h") },
	})
	err = errors.Join(err, awaitIndexes(ctx, t.nodes()))
	return float64(records) / time.Since(began).Seconds(), err
}

// indexReads returns the point reads of all nodes. ok is false if the binary does not count them.
func (t *target) indexReads() (sum float64, ok bool) {
	return sumMetric(t.nodes(), seriesIndexReads)
}

const seriesIndexReads = "chronos_schedule_index_reads_total"

// awaitIndexes waits until no index lags. A binary that does not report its lag is spared the wait.
func awaitIndexes(ctx context.Context, nodes []*target) error {
	const fewRecords = 1000 // They may wait to share a change.
	for {
		if lag, _ := sumMetric(nodes, "chronos_schedule_index_lag_records"); lag < fewRecords {
			return nil
		}
		if err := wait(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

func sumMetric(nodes []*target, name string) (sum float64, ok bool) {
	for _, n := range nodes {
		m, err := harness.Scrape(n.web)
		if err != nil {
			return 0, false
		}
		value, err := m.Sum(name)
		sum += value
		if err != nil {
			return 0, false
		}
	}
	return sum, true
}

// runIDsAfterRestart compares the rate of new IDs before and after a clean restart.
func (b *bench) runIDsAfterRestart(ctx context.Context, t *target) error {
	pending := b.reminders.timeoutsPending / 3
	more := max(pending/20, 1)
	topic, err := b.newStagedTopic(ctx, t, runningPartitions)
	if err != nil {
		return err
	}
	before, err := b.fillIDs(ctx, t, topic, 0, pending)
	if err = errors.Join(err, t.Stop(), t.start()); err != nil {
		return err
	}
	started := time.Now()
	first, err := b.fillIDs(ctx, t, topic, pending, more)
	rested := started.Add(min(restartRest, 2*b.length()))
	if err = errors.Join(err, wait(ctx, time.Until(rested))); err != nil {
		return err
	}
	later, err := b.fillIDs(ctx, t, topic, pending+more, more)
	b.record(metricFirstToBefore, first/before, unitKept)
	b.record(metricLaterToBefore, later/before, unitKept)
	return errors.Join(err, b.checkCounts(ctx, t, topic, 0, runningPartitions+pending+2*more))
}

// runFailoverAfterBurst kills a broker after the last run of a burst, and measures how long plain
// writes to another topic wait.
func (b *bench) runFailoverAfterBurst(ctx context.Context, t *target) error {
	const loadPerCron = 100 * time.Microsecond // unless -load-time says more
	crons := b.reminders.failoverCrons
	other, err := b.newWarmTopic(ctx, t, clusterPartitions)
	if err != nil {
		return err
	}
	burst, err := b.loadOnce(ctx, t, timedLoad{
		records: crons, partitions: runningPartitions, gap: burstQuiet + time.Second, gapMin: burstQuiet,
		generator: nineCase{crons: true}.generator,
	}, max(b.reminders.loadTime, time.Duration(crons)*loadPerCron))
	if err != nil {
		return err
	}
	l, err := t.awaitStable(ctx, other)
	if err != nil {
		return err
	}
	node, err := l.victim(false)
	if err != nil {
		return err
	}
	victim := t.brokers[node-1]
	cl, err := roundRobinClient(t, other,
		fastRetryOpts(refuseDials(victim.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	readsBefore, _ := t.indexReads()
	late, err := readLateness(ctx, t, burst.topic, crons, nil)
	if err != nil {
		return err
	}
	victimReads, _ := sumMetric([]*target{victim}, seriesIndexReads)
	began := time.Now()
	victim.Kill()
	took, err := b.timeAcks(ctx, cl, l.byNode[node], began)
	if err != nil {
		return err
	}
	b.record(metricRate, late.rate(), unitRate)
	b.recordTime(metricAcked, slices.Max(took))
	b.record(metricFailoverToBurst, slices.Max(took).Seconds()/late.max.Seconds(), unitRatio)
	others := slices.DeleteFunc(slices.Clone(t.brokers), func(n *target) bool { return n == victim })
	err = awaitIndexes(ctx, others)
	if reads, ok := sumMetric(others, seriesIndexReads); ok {
		b.record(metricPointReads, (reads+victimReads-readsBefore)/float64(crons), unitRatio)
	}
	return err
}
