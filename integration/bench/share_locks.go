package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// The load of the section about redelivery. A lock outlasts the taking of all records, so that the
// member who waits can get none but those whose locks have run out.
const (
	redeliveryRecords = 200
	redeliveryEvery   = 5 * time.Millisecond
	redeliveryLock    = 3 * time.Second
	redeliveryGoal    = 50 * time.Millisecond
)

// The load of the section about locked records.
const (
	lockedPartitions = 500
	lockedEach       = 2000 // as many as a partition has locks
	lockedFetch      = 500  // records, as clients ask for
	lockedFor        = time.Hour
	lockedMemoryGoal = 200_000_000
)

// redeliverySection measures how long after the end of a lock another member has the record.
func redeliverySection(ctx context.Context, b *bench) error {
	title := fmt.Sprintf("Redelivery: locks of %s run out, one each %s, while another member waits",
		redeliveryLock, redeliveryEvery)
	t := newTable(title, "p50", "p99", "max", "records of all runs")
	t.note("A lock is taken to begin when its holder has the answer, which is a little after it " +
		"does. No record came before a lock had passed since its holder asked.")
	runs := newRunsTable(title, "max")
	chronos, err := b.startChronos("--group-share-min-record-lock-duration", redeliveryLock.String())
	if err != nil {
		return err
	}
	var all, most []time.Duration
	for range b.runs {
		late, err := b.redeliveryRun(ctx, chronos)
		if err != nil {
			return errors.Join(err, chronos.end())
		}
		all, most = append(all, late...), append(most, slices.Max(late))
	}
	slices.Sort(all)
	l := latesOf(all)
	t.add(millis(l.p50), millis(l.p99), millis(l.most), count(float64(l.records)))
	runs.addDurations("", chronosName, most)
	b.print(t)
	b.print(runs.table)
	b.noteTime("redelivery", figureP50, l.p50)
	b.noteTime("redelivery", "p99", l.p99)
	b.addFloor(l.most <= redeliveryGoal, "redelivery after a lock: all within 50 ms", "%s, p99 %s",
		millis(l.most), millis(l.p99))
	return chronos.end()
}

// redeliveryRun returns how late each record of a new topic has come again.
func (b *bench) redeliveryRun(ctx context.Context, t *target) (late []time.Duration, err error) {
	topic, err := t.newShareTopic(ctx, 1, redeliveryLock)
	if err != nil {
		return nil, err
	}
	g, err := joinShareGroup(t, topic, 1)
	if err != nil {
		return nil, err
	}
	defer g.close()
	if err := errors.Join(b.fill(ctx, t, topic, filling{records: redeliveryRecords, size: shareBytes}),
		g.awaitAssigned(ctx, 1)); err != nil {
		return nil, err
	}
	h, err := joinHolder(ctx, t, topic, 1)
	if err != nil {
		return nil, err
	}
	// Its connection stays: with that its locks would end at once.
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	var asked, answered [redeliveryRecords]time.Time // by offset
	taken, begun := newSeenOnce(1, redeliveryRecords), time.Now()
	for i := range asked {
		if err := wait(ctx, time.Until(begun.Add(time.Duration(i)*redeliveryEvery))); err != nil {
			return nil, err
		}
		asked[i] = time.Now()
		_, err := h.take(1, taken)
		answered[i] = time.Now()
		if took := time.Since(begun); err != nil || took > redeliveryLock {
			return nil, errors.Join(err, fmt.Errorf("%d records were taken in %s", i, took))
		}
	}
	again := newSeenOnce(1, redeliveryRecords)
	err = g.work(ctx, redeliveryRecords, func(r *kgo.Record) error {
		if err := again.add(r.Partition, r.Offset); err != nil {
			return err
		}
		if after := time.Since(asked[r.Offset]); after < redeliveryLock || r.DeliveryCount() != 2 {
			return fmt.Errorf("offset %d comes for time number %d after %s", r.Offset,
				r.DeliveryCount(), after)
		}
		late = append(late, time.Since(answered[r.Offset])-redeliveryLock)
		return nil
	}, func(int) error { return nil })
	return late, err
}

// lockedSection measures the resident memory of a server whose partitions have all locks taken.
func lockedSection(ctx context.Context, b *bench) error {
	partitions := lockedPartitions
	if b.quick {
		partitions /= 10
	}
	name := fmt.Sprintf("%s locked records in %s", count(float64(partitions*lockedEach)),
		partitionCount(partitions))
	chronos, err := b.startChronos("--group-share-max-record-lock-duration", lockedFor.String())
	if err != nil {
		return err
	}
	m, err := b.lockedRun(ctx, chronos, partitions)
	if err != nil {
		return errors.Join(err, chronos.end())
	}
	t := newTable("Memory of the server: "+name, "before", "resident", "growth", "growth/record",
		"peak", "locked in")
	t.add(megabytes(float64(m.before)), megabytes(float64(m.resident)),
		megabytes(float64(m.resident-m.before)),
		fmt.Sprintf("%d B", (m.resident-m.before)/int64(partitions*lockedEach)),
		megabytes(float64(m.peak)), fmt.Sprintf("%.1f s", m.took.Seconds()))
	t.note("Records of %s, all held by one member, who accepts them afterwards. The server was "+
		"started again after they were produced. One run.", bytesOf(shareBytes))
	b.print(t)
	b.noteBytes(name, "resident", m.resident)
	b.noteBytes(name, "peak", m.peak)
	b.addFloor(m.resident < lockedMemoryGoal, name+": resident under 200 MB", "%s",
		megabytes(float64(m.resident)))
	return chronos.end()
}

// lockedMemory is what a run with locked records has measured.
type lockedMemory struct {
	before, resident, peak int64
	took                   time.Duration
}

func (b *bench) lockedRun(
	ctx context.Context, t *target, partitions int,
) (m lockedMemory, err error) {
	topic, err := t.newShareTopic(ctx, partitions, lockedFor)
	if err != nil {
		return m, err
	}
	f := filling{records: partitions * lockedEach, size: shareBytes, evenly: true}
	// A new process: locks would fit unseen into the memory that producing has left.
	if err := errors.Join(b.fill(ctx, t, topic, f), t.Stop()); err != nil {
		return m, err
	}
	again, err := t.launch.Start()
	if err != nil {
		return m, err
	}
	t.Process = again
	if m.before, err = b.settledResident(ctx, t); err != nil {
		return m, err
	}
	h, err := joinHolder(ctx, t, topic, partitions)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	seen, begun := newSeenOnce(partitions, lockedEach), time.Now()
	for held := 0; held < f.records; {
		n, err := h.take(lockedFetch, seen)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return m, fmt.Errorf("with %d of %d locked: %w", held, f.records, err)
		}
		held += n
	}
	m.took = time.Since(begun)
	if m.resident, err = b.settledResident(ctx, t); err != nil {
		return m, err
	}
	m.peak, err = harness.Peak(t.Pid())
	// That they can be accepted shows that all were still locked when the memory was read.
	return m, errors.Join(err, h.acceptAll(lockedEach))
}

func (b *bench) settledResident(ctx context.Context, t *target) (int64, error) {
	if err := wait(ctx, b.settle()); err != nil {
		return 0, err
	}
	return harness.Resident(t.Pid())
}
