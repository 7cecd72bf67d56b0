package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	syncValueBytes  = 100
	syncAppendBytes = 4096 // one page, the smallest write to a disk
	syncCallsMin    = 200  // the number of warm-up calls, and the minimum of timed calls
)

// runSync measures the produce latency with one record in flight. For the drop server it adds the
// latency of a bare append with fdatasync, which gives a lower bound for a durable server.
func (b *bench) runSync(ctx context.Context, t *target) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return err
	}
	cl, err := roundRobinClient(t, topic)
	if err != nil {
		return err
	}
	defer cl.Close()
	flushDisk()
	value := b.contents(syncValueBytes)[0]
	before, beforeErr := t.usage()
	l, err := timeCalls(b.length(), func() error {
		return cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr()
	})
	after, afterErr := t.usage()
	var disk latencyStats
	if err == nil && t.kind == kindDrop {
		disk, err = b.timeAppends(t.dir)
	}
	b.recordLatency(latencyStats{p50: l.p50 + disk.p50, p99: l.p99 + disk.p99})
	b.recordUsage(after.minus(before))
	return errors.Join(err, beforeErr, afterErr)
}

// timeAppends measures synced appends to a new file in dir.
func (b *bench) timeAppends(dir string) (latencyStats, error) {
	file, err := os.CreateTemp(dir, "append-")
	if err != nil {
		return latencyStats{}, err
	}
	page := make([]byte, syncAppendBytes)
	l, err := timeCalls(b.length(), func() error {
		_, err := file.Write(page)
		return errors.Join(err, dataSync(file))
	})
	return l, errors.Join(err, file.Close())
}

// timeCalls repeats call for the given time, and returns its latency after the warm-up.
func timeCalls(length time.Duration, call func() error) (latencyStats, error) {
	var took []time.Duration
	for end := time.Now().Add(length); time.Now().Before(end) || len(took) < 2*syncCallsMin; {
		start := time.Now()
		if err := call(); err != nil {
			return latencyStats{}, err
		}
		took = append(took, time.Since(start))
	}
	took = took[syncCallsMin:]
	slices.Sort(took)
	return summarize(took), nil
}
