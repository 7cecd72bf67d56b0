package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A sustained run ends when it has reached both sustainedLength and sustainedBytes.
const (
	sustainedLength = 60 * time.Second
	sustainedBytes  = 20e9
	sustainedWindow = 5 * time.Second
	sustainedMax    = 5 * time.Minute  // ends the run on a slow machine
	sustainedDrop   = 20 * time.Second // ends the run on the drop server
)

var retainedTopic = topicSpec{partitions: 1, schedules: true, forever: true}

// runLongLog grows a log to at least size bytes, and then measures a producer that appends to it.
// Runs on the same server reuse the log.
func (b *bench) runLongLog(ctx context.Context, t *target, size int64) error {
	c := plainCase(1024, 1)
	if t.kind == kindDrop {
		return b.runProduce(ctx, t, c)
	}
	free, freeErr := freeBytes(b.dir)
	written, err := t.diskBytes()
	if err = errors.Join(freeErr, err); err != nil {
		return err
	}
	if free+written < 2*size {
		return fmt.Errorf("%w: needs %d GB of free space", errSkipped, 2*size/1e9)
	}
	if t.longTopic == "" {
		t.longTopic, err = t.newTopic(ctx, retainedTopic)
		written = 0
	}
	if missing := int(size-written) / c.size; err == nil && missing > 0 {
		err = b.fill(ctx, t, t.longTopic, fillSpec{records: missing, size: c.size})
	}
	if err != nil {
		return err
	}
	return b.measureProduce(ctx, t, t.longTopic, c)
}

// runSustained produces for long enough to show what a short run hides: write-back, segment rolls
// and a full disk cache. When a topic takes a third of the free space, the producer moves to a new
// one. The full topic is deleted at the next move, because the client may still buffer its records.
func (b *bench) runSustained(ctx context.Context, t *target) error {
	free, err := freeBytes(b.dir)
	if err != nil || free < 2*sustainedBytes {
		return cmp.Or(err, fmt.Errorf("%w: needs %g GB of free space", errSkipped, 2*sustainedBytes/1e9))
	}
	c, limit := plainCase(1024, 1), sustainedMax
	if t.kind == kindDrop {
		limit = sustainedDrop
	}
	topic, err := t.newTopic(ctx, retainedTopic)
	if err != nil {
		return err
	}
	began := time.Now()
	p, err := b.startProducing(ctx, t, topic, c)
	if err != nil {
		return err
	}
	defer p.Client.Close()
	var total, window sample
	var rates []float64
	var written, inTopic int64
	topics := []string{topic}
	for err == nil && total.elapsed < limit &&
		(total.elapsed < sustainedLength || written < sustainedBytes) {
		if inTopic > free/3 {
			if topic, err = t.newTopic(ctx, retainedTopic); err != nil {
				break
			}
			p.SetTopic(topic)
			if topics, inTopic = append(topics, topic), 0; len(topics) > 2 {
				err = t.deleteTopic(ctx, topics[len(topics)-3])
			}
			continue
		}
		window, err = measureNow(ctx, t.usage, sustainedWindow,
			func() float64 { return float64(p.Acked()) })
		rates = append(rates, window.rate())
		total.records, total.elapsed = float64(p.Acked()), time.Since(began)
		written = int64(total.records) * int64(c.size)
		inTopic += int64(window.records) * int64(c.size)
	}
	if err = errors.Join(err, p.Finish(ctx)); err != nil {
		return err
	}
	fmt.Fprintf(b.out, "sustained writes: %s received %d GB in %.0f s\n", t.name, written/1e9,
		total.elapsed.Seconds())
	total.used, err = t.usage()
	b.record(metricRate, total.rate(), unitRate)
	b.record("slowest 5 s", slices.Min(rates), unitRate)
	b.record("fastest 5 s", slices.Max(rates), unitRate)
	b.recordCPU(total.used, total.records)
	return err
}
