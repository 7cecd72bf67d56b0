package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// loadMargin is the time allowed for a load, relative to its expected duration. Runs vary, and a
// full index spends more time on compaction than that of a sample.
const loadMargin = 1.3

// timedLoad is a load that must be indexed some time before its first record is due.
type timedLoad struct {
	records, partitions int
	// gap is the planned time from the end of the load to the first due time. A load that leaves less
	// than gapMin is repeated.
	gap, gapMin time.Duration
	// generator returns the function that sets the value and the headers of record i.
	generator func(first time.Time) func(i int, r *kgo.Record)
}

// loaded describes a finished timedLoad.
type loaded struct {
	topic   string
	first   time.Time     // the first due time, a whole second
	indexed time.Duration // until all records were indexed
	took    time.Duration // until they were also sorted
	before  deviceCounters
}

// loadInTime writes a load to a new topic of a single node, and waits until it is indexed.
func (b *bench) loadInTime(ctx context.Context, t *target, l timedLoad) (_ loaded, err error) {
	longest := b.longestLoad[t.launch.Binary]
	allowed := cmp.Or(b.reminders.loadTime, time.Duration(loadMargin*float64(longest)))
	if allowed == 0 {
		if allowed, err = b.estimateLoad(ctx, t.server, l); err != nil {
			return loaded{}, fmt.Errorf("load a sample: %w", err)
		}
	}
	return retryOverrun(dueLoad{lead: allowed}, func(try dueLoad) (loaded, error) {
		done, err := b.loadOnce(ctx, t, l, try.lead)
		b.longestLoad[t.launch.Binary] = max(longest, done.took)
		fmt.Fprintf(os.Stderr, "The load took %.1f s of the %.1f s allowed.\n", done.took.Seconds(),
			try.lead.Seconds())
		if errors.As(err, &overrun{}) {
			err = cmp.Or(killAndRemove(t), t.start(), err)
		}
		return done, err
	})
}

// estimateLoad extrapolates the duration of a load from a sample on a server of its own.
func (b *bench) estimateLoad(ctx context.Context, s server, l timedLoad) (time.Duration, error) {
	const oneIn, sampleMax = 5, 1_000_000
	t, err := b.start(s, row{})
	if err != nil {
		return 0, err
	}
	part := l
	part.records = min(max(1, l.records/oneIn), sampleMax)
	done, err := b.loadOnce(ctx, t, part, time.Hour)
	estimate := loadMargin * float64(done.took) * float64(l.records) / float64(part.records)
	return time.Duration(estimate), errors.Join(err, killAndRemove(t))
}

// loadOnce returns an overrun if the load does not leave gapMin before the first due time.
func (b *bench) loadOnce(
	ctx context.Context, t *target, l timedLoad, allowed time.Duration,
) (done loaded, err error) {
	done.topic, err = b.newStagedTopic(ctx, t, l.partitions)
	if err != nil {
		return done, err
	}
	flushDisk()
	done.before, _ = readDevice(t.dir)
	began := time.Now()
	done.first = began.Add(allowed + l.gap + time.Second).Truncate(time.Second)
	deadline, prepare := done.first.Add(-l.gapMin), l.generator(done.first)
	inTime, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err = b.fill(inTime, t, done.topic, fillSpec{
		records: l.records, size: scheduleBytes, byKey: true,
		assign: func(i int, r *kgo.Record) {
			r.Key = numberedKey(i)
			prepare(i, r)
		},
	})
	if err == nil {
		err = b.awaitPending(inTime, t, l.partitions+l.records)
	}
	done.indexed = time.Since(began)
	if err == nil {
		err = awaitSorted(inTime, t)
	}
	done.took = time.Since(began)
	if ctx.Err() == nil && inTime.Err() != nil {
		return done, overrun{done.took - allowed}
	}
	return done, err
}

// awaitSorted waits for the background work for which real reminders leave hours or days.
func awaitSorted(ctx context.Context, t *target) error {
	for {
		m, err := harness.Scrape(t.nodes()[0].web)
		if err != nil {
			return err
		}
		if left, _ := m.Sum("chronos_unsorted_bytes"); left == 0 { // An older server has no such metric.
			return nil
		}
		if err := wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// newStagedTopic creates a topic with one pending record in each partition, so that the creation of
// files is not part of a load's duration.
func (b *bench) newStagedTopic(ctx context.Context, t *target, partitions int) (string, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: partitions, schedules: true})
	if err != nil {
		return "", err
	}
	return topic, b.fill(ctx, t, topic,
		fillSpec{records: partitions, size: scheduleBytes, headers: dueAhead(), evenly: true})
}

// numberedKey returns a key that looks random, and ends with the record's number.
func numberedKey(i int) []byte {
	return binary.BigEndian.AppendUint32(load.RecordID(uint64(i)), uint32(i))
}

// checkNumbered returns a check that accepts each record with a numberedKey once, if it has the
// due time and the value that want returns.
func checkNumbered(records int, want func(i int) (dueMs int64, value []byte)) deliveryCheck {
	seen := make([]bool, records)
	return func(r *kgo.Record, due time.Time) error {
		i := records
		if len(r.Key) == load.IDBytes+4 {
			i = int(binary.BigEndian.Uint32(r.Key[load.IDBytes:]))
		}
		if i >= records {
			return fmt.Errorf("a record with the unexpected key %q was delivered", r.Key)
		}
		switch dueMs, value := want(i); {
		case seen[i]:
			return fmt.Errorf("record %d was delivered twice", i)
		case due.UnixMilli() != dueMs:
			return fmt.Errorf("record %d was delivered for the time %d, want %d", i, due.UnixMilli(), dueMs)
		case !bytes.Equal(r.Value, value):
			return fmt.Errorf("record %d was delivered with another value", i)
		}
		seen[i] = true
		return nil
	}
}

// checkCounts fails unless the server has exactly the given number of pending records, and the
// topic the given number of readable ones.
func (b *bench) checkCounts(
	ctx context.Context, t *target, topic string, readable, pending int,
) error {
	if t.kind == kindChronos {
		if err := b.awaitPending(ctx, t, pending); err != nil {
			return err
		}
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	sum, err := sumOffsets(ctx, cl, topic, latest)
	if err == nil && sum != int64(readable) {
		return fmt.Errorf("%s has %d readable records, want %d", topic, sum, readable)
	}
	return err
}
