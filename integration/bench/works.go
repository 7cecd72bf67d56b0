package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// work is what two servers are compared by: it starts a server, measures, and notes the figures.
type work struct {
	section, name string
	run           func(ctx context.Context, b *bench) error
}

// chosen reports whether the flags ask for a work.
func (b *bench) chosen(w work) bool {
	return slices.Contains(b.sections, w.section) && strings.Contains(w.name, b.only)
}

// works are the rows of all sections that measure this server and nothing but it. The sections
// "peer" and "sustained" and the growth of one log are left out: their load is that of others, for
// longer.
func (b *bench) works() []work {
	var all []work
	add := func(section, name string, run func(context.Context, *bench) error) {
		all = append(all, work{section, name, run})
	}
	for _, c := range b.produceCases() {
		add("produce", "produce "+c.String(), c.work)
	}
	add("hot", "hot partitions", hotWork)
	add("sync", "sync produce", syncWork)
	for _, size := range []int{1024, 100} {
		add("consume", "consume "+bytesOf(size), func(ctx context.Context, b *bench) error {
			return consumeWork(ctx, b, size)
		})
	}
	for _, partitions := range []int{10, 100, 1000} {
		c := produceCase{size: 100, partitions: partitions, codec: plain, schedules: true}
		add("growth", "produce "+c.String(), c.work)
	}
	add("groups", "groups, commits, restart", groupsSection)
	add("transactions", "transactions", onServer(func(ctx context.Context, b *bench, t *target) error {
		s, err := b.transactionsRun(ctx, t)
		b.noteSample("transactions", s)
		return err
	}))
	add("rebalance", "rebalance", rebalanceSection)
	add("share", "share group", onServer(shareWork))
	add("redelivery", "redelivery", redeliverySection)
	add("locked", "locked records", lockedSection)
	for _, c := range scheduleCases() {
		add("schedule", "schedule "+c.String(), c.work)
	}
	for _, rate := range b.schedules.rates {
		add("lateness", "lateness at "+count(float64(rate))+"/s",
			func(ctx context.Context, b *bench) error { return latenessWork(ctx, b, rate) })
	}
	add("burst", "burst", burstWork)
	for _, codec := range spreadCodecs {
		add("spread", "spread "+codec.name, func(ctx context.Context, b *bench) error {
			r, err := ahead(b.spreadLoad(), func(l dueLoad) (spreadRun, error) {
				return b.spreadRun(ctx, codec.kgo, l)
			})
			b.noteLates("spread "+codec.name, r.lates)
			return err
		})
	}
	add("memory", "memory", memorySection)
	for _, records := range b.schedules.pending {
		for kind := range strings.SplitSeq(b.schedules.kinds, ",") {
			c := pendingCase{records: records, kind: kind}
			add("pending", "pending and restart "+c.String(), func(ctx context.Context, b *bench) error {
				return b.pendingRows(ctx, newPendingTables(), c)
			})
		}
	}
	return all
}

// onServer is a work on a server of its own.
func onServer(
	run func(ctx context.Context, b *bench, t *target) error,
) func(context.Context, *bench) error {
	return func(ctx context.Context, b *bench) error {
		t, err := b.startChronos()
		if err != nil {
			return err
		}
		return errors.Join(run(ctx, b, t), t.end())
	}
}

func (c produceCase) work(ctx context.Context, b *bench) error {
	return onServer(func(ctx context.Context, b *bench, t *target) error {
		s, err := b.produceRun(ctx, t, c)
		b.noteSample(c.String(), s)
		return err
	})(ctx, b)
}

func hotWork(ctx context.Context, b *bench) error {
	return onServer(func(ctx context.Context, b *bench, t *target) error {
		r, err := b.hotRun(ctx, t)
		if err != nil {
			return err
		}
		row := partitionCount(hotPartitions)
		b.noteTime(row, "p50", quantile(r.took, 0.5))
		b.noteTime(row, "p99", quantile(r.took, 0.99))
		b.noteCost(row, r.used.cpu, float64(len(r.took)))
		return nil
	})(ctx, b)
}

func syncWork(ctx context.Context, b *bench) error {
	return onServer(func(ctx context.Context, b *bench, t *target) error {
		return b.noteSyncRun(ctx, t)
	})(ctx, b)
}

func (b *bench) noteSyncRun(ctx context.Context, t *target) error {
	produce, done, err := b.syncStep(ctx, t)
	if err != nil {
		return err
	}
	defer done()
	results := make([]latencies, 1)
	if err := b.syncRun(ctx, []step{produce}, results); err != nil {
		return err
	}
	b.noteTime("one in flight", "p50", results[0].p50[0])
	b.noteTime("one in flight", "p99", results[0].p99[0])
	return nil
}

// consumeRates are about the records that a consumer reads in a second: a work has as many as it
// reads in the length of a run.
var consumeRates = map[int]float64{1024: 500_000, 100: 2_000_000}

func consumeWork(ctx context.Context, b *bench, size int) error {
	return onServer(func(ctx context.Context, b *bench, t *target) error {
		s, err := b.fillAndConsume(ctx, t, size)
		b.noteSample(bytesOf(size), s)
		return err
	})(ctx, b)
}

func (b *bench) consumeRecords(size int) int {
	if b.cluster.on { // three copies take long to write
		return int(consumeRates[size] * b.seconds / 2)
	}
	return int(consumeRates[size] * b.seconds)
}

// fillAndConsume measures the second reading of a new topic.
func (b *bench) fillAndConsume(ctx context.Context, t *target, size int) (sample, error) {
	records := b.consumeRecords(size)
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true, forever: true})
	if err != nil {
		return sample{}, err
	}
	if err := b.fill(ctx, t, topic, filling{records: records, size: size}); err != nil {
		return sample{}, err
	}
	flushDisk()
	if _, err := consumeRun(ctx, t, topic, records); err != nil {
		return sample{}, fmt.Errorf("warm the page cache: %w", err)
	}
	s, err := consumeRun(ctx, t, topic, records)
	return s, errors.Join(err, t.dropTopic(ctx, topic))
}

func latenessWork(ctx context.Context, b *bench, rate int) error {
	late, err := ahead(b.dueAt(rate, acceptMin), func(l dueLoad) (lates, error) {
		return b.freshLateness(ctx, l)
	})
	b.noteLates(count(float64(rate))+"/s due", late)
	return err
}

// noteLates notes how late records came, and what it took.
func (b *bench) noteLates(row string, late lates) {
	b.noteTime(row, figureP50, late.p50)
	b.noteTime(row, "p99", late.p99)
	b.noteCost(row, late.used.cpu, float64(late.records))
}

func burstWork(ctx context.Context, b *bench) error {
	l := burstOf(b.schedules.burst, burstAcceptMin)
	r, err := ahead(l, func(l dueLoad) (burstRun, error) { return b.chronosBurst(ctx, l) })
	if err != nil {
		return err
	}
	row := count(float64(r.records)) + " due at once"
	b.noteRate(row, "drained", r.rate())
	b.noteTime(row, "others acknowledged, p99", r.ack.p99)
	b.noteTime(row, "others seen, p99", r.seen.p99)
	b.noteBytes(row, "peak memory", r.peak)
	return nil
}
