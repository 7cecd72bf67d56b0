package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricReplayP99  = "p99 beside a replay, to baseline"
	metricOutageP99  = "p99 in an outage, to baseline"
	metricRemoteRate = "consumer to plain downloads"
	metricSeek       = "requests for a cold seek"
	metricTailCopied = "copied bytes to local log"
	metricCollected  = "stored to retained bytes"
	metricPeakRatio  = "peak memory, large to small"

	tieredMBMin    = 128
	tierLocalBytes = 32 << 20
	// tierAheadBytes limits how far the filling of a topic gets ahead of its uploads.
	tierAheadBytes = 512 << 20
)

func tieredConfigs(localRetention string, value int) map[string]*string {
	return map[string]*string{
		"remote.storage.enable": new("true"), localRetention: new(strconv.Itoa(value)),
	}
}

func (b *bench) tierProduceRows() (rows []row) {
	for _, c := range []floodCase{{12, 4, smallBatchBytes}, backlogCase} {
		name := "produce, " + partitionCount(c.partitions) + ", tiering "
		off := row{
			name: name + "off", run: bind(b.runFlood, c), fresh: true, once: true,
			extraTime: 2 * b.sustained, volumeBytes: b.sustainedVolume(),
		}
		on := func(suffix string, localBytes int) row {
			r := off
			r.name, r.goals = name+suffix, []goal{rateOfRow(0.9, suiteTier+off.name)}
			r.run = func(ctx context.Context, t *target) error {
				return b.runTieredFlood(ctx, t, c, localBytes)
			}
			return r
		}
		rows = append(rows, off, on("on, 1 GiB local", 1<<30), on("on, 32 MiB local", tierLocalBytes))
	}
	return rows
}

func (b *bench) tierRows() []row {
	return []row{
		{
			name: "latency", run: b.withHistory(1, b.runTierLatency), fresh: true,
			goals: []goal{absolute(metricReplayP99, 1.5), absolute(metricOutageP99, 1.5)},
		},
		{
			name: "reads", run: b.withHistory(1, b.runTierReads), fresh: true,
			goals: []goal{absolute(metricRemoteRate, 0.7), inEveryRun(metricSeek, 4)},
		},
		{
			name: "new replica", run: b.withHistory(1, b.runTierReplica), fresh: true, once: true,
			brokers: clusterSize + 1, goals: []goal{absolute(metricTailCopied, 1.1)},
		},
		{
			name: "collection", run: b.withHistory(1, b.runTierCollection), fresh: true, once: true,
			args: []string{"--remote-delete-delay", "1s"}, goals: []goal{absolute(metricCollected, 1.05)},
		},
		{
			name: "memory", run: b.withHistory(4, b.runTierMemory), fresh: true, once: true, tmpfs: true,
			args: []string{"--cache-memory", "16MiB"}, goals: []goal{absolute(metricPeakRatio, 1.1)},
			extraTime: time.Duration(b.tieredMB) * time.Second / 5,
		},
	}
}

func (b *bench) runTieredFlood(ctx context.Context, t *target, c floodCase, localBytes int) error {
	f, err := b.newFlood(ctx, t, c, tieredConfigs("local.retention.bytes", localBytes))
	if err != nil {
		return err
	}
	defer f.close()
	if err := b.measureSustained(ctx, t, f.run, false); err != nil {
		return err
	}
	stored, err := dirBytes(b.store.dir)
	b.record("in the store", float64(stored)/float64(f.acked.Load()*liveBytes), unitKept)
	return errors.Join(err, b.checkCounts(ctx, t, f.topic, int(f.acked.Load()), 0))
}

// tieredTopic is a topic most of whose records are only in the store.
type tieredTopic struct {
	*flood
	t          *target
	cl         *kgo.Client
	partitions int
}

// withHistory returns a workload that fills a tiered topic, and then calls run.
func (b *bench) withHistory(partitions int, run func(context.Context, tieredTopic) error) workload {
	return func(ctx context.Context, t *target) error {
		cl, err := t.client()
		if err != nil {
			return err
		}
		defer cl.Close()
		f, err := b.newFlood(ctx, t, floodCase{partitions, 4, 256 << 10},
			tieredConfigs("local.retention.bytes", tierLocalBytes))
		if err != nil {
			return err
		}
		defer f.close()
		h := tieredTopic{f, t, cl, partitions}
		if err := b.growTo(ctx, h, b.tieredMB); err != nil {
			return err
		}
		return run(ctx, h)
	}
}

func (h tieredTopic) bytes() int64 { return h.acked.Load() * liveBytes }

func (h tieredTopic) localBytes(ctx context.Context) (int64, error) {
	start, err := sumOffsets(ctx, h.cl, h.topic, earliestLocal)
	return h.bytes() - start*liveBytes, err
}

func (h tieredTopic) awaitLocal(ctx context.Context, atMost int) error {
	return poll(ctx, func() (bool, error) {
		local, err := h.localBytes(ctx)
		return local <= int64(atMost), err
	})
}

// growTo fills a topic up to a size, and waits for the uploads and for local retention.
func (b *bench) growTo(ctx context.Context, h tieredTopic, megabytes int) error {
	for size := int64(megabytes) * 1e6; h.bytes() < size; {
		_, err := h.run(ctx, time.Hour, min(size-h.bytes(), tierAheadBytes/2))
		if err = cmp.Or(err, h.awaitLocal(ctx, tierAheadBytes)); err != nil {
			return err
		}
	}
	if err := h.awaitLocal(ctx, 2*h.partitions*tierLocalBytes); err != nil {
		return err
	}
	flushDisk()
	_, err := b.store.awaitIdle(ctx)
	return err
}

func (b *bench) runTierLatency(ctx context.Context, h tieredTopic) error {
	topic, err := h.t.newTopic(ctx,
		topicSpec{partitions: 1, schedules: true, configs: tieredConfigs("local.retention.ms", 1000)})
	p99 := func(name string, do func() error) float64 {
		var d time.Duration
		if err == nil {
			d, _, err = b.steadyDuring(ctx, h.t, topic, h.t, do)
		}
		b.recordTime(name, d)
		return d.Seconds()
	}
	idle := func() error { return wait(ctx, b.length()) }
	syscall.Sync() // The store shares the disk, and its write-back would delay the commits.
	p99("p99 after the filling", func() error { return wait(ctx, 4*b.length()) })
	usual := p99("baseline p99", idle)
	b.store.isDown.Store(true)
	before := b.store.requests.Load()
	b.record(metricOutageP99, p99("p99 in an outage", idle)/usual, unitRatio)
	b.recordCount("refused requests", int(b.store.requests.Load()-before))
	b.store.isDown.Store(false)
	buffer := newFetchBuffer()
	replay := p99("p99 beside a replay", func() (err error) {
		for began := time.Now(); err == nil && time.Since(began) < b.length(); {
			_, err = readBacklogInto(ctx, h.t, h.topic, h.partitions, buffer)
		}
		return err
	})
	b.record(metricReplayP99, replay/usual, unitRatio)
	return err
}

func (b *bench) runTierReads(ctx context.Context, h tieredTopic) error {
	const downloads = 8
	if err := b.measureSeek(ctx, h); err != nil {
		return err
	}
	before, beforeErr := h.t.usage()
	rate, err := readBacklog(ctx, h.t, h.topic, h.partitions)
	after, afterErr := h.t.usage()
	plain, plainErr := b.store.downloadRate(downloads)
	b.record(metricRate, rate, unitByteRate)
	b.recordUsage(after.minus(before))
	b.record("plain downloads", plain, unitByteRate)
	b.record(metricRemoteRate, rate/plain, unitKept)
	return errors.Join(beforeErr, err, afterErr, plainErr)
}

func (b *bench) measureSeek(ctx context.Context, h tieredTopic) error {
	if err := cmp.Or(h.t.Stop(), h.t.start()); err != nil {
		return err
	}
	before, err := b.store.awaitIdle(ctx)
	if err != nil {
		return err
	}
	req, began := harness.FetchRequest(h.topic, h.acked.Load()/2, 1, wireTimeout/2), time.Now()
	resp, err := harness.RoundTrip[*kmsg.FetchResponse](h.t.addr, req, wireTimeout)
	if err != nil {
		return err
	}
	if p := resp.Topics[0].Partitions[0]; len(p.RecordBatches) == 0 {
		return fmt.Errorf("the seek has returned no records, and the error code %d", p.ErrorCode)
	}
	b.recordTime("cold seek", time.Since(began))
	after, err := b.store.awaitIdle(ctx)
	b.recordCount(metricSeek, int(after-before))
	return err
}

func (b *bench) runTierReplica(ctx context.Context, h tieredTopic) error {
	partitions, err := describePartitions(ctx, h.cl, h.topic)
	local, localErr := h.localBytes(ctx)
	before, beforeErr := h.t.peerBytes()
	if err = errors.Join(err, localErr, beforeErr); err != nil {
		return err
	}
	replicas, spare, began := partitions[0].Replicas, int32(1), time.Now()
	for slices.Contains(replicas, spare) {
		spare++
	}
	replicas[clusterSize-1] = spare
	err = reassign(ctx, h.cl, h.topic, map[int32][]int32{0: replicas})
	b.recordTime(metricTime, time.Since(began))
	after, afterErr := h.t.peerBytes()
	b.recordSize("local log", local)
	b.record(metricTailCopied, (after-before)/float64(local), unitRatio)
	return errors.Join(err, afterErr)
}

func (b *bench) runTierCollection(ctx context.Context, h tieredTopic) error {
	admin, start := kadm.NewClient(h.cl), h.acked.Load()/2
	var offsets kadm.Offsets
	offsets.AddOffset(h.topic, 0, start, -1)
	deleted, err := admin.DeleteRecords(ctx, offsets)
	if err = cmp.Or(err, deleted.Error()); err != nil {
		return err
	}
	if _, err := b.store.awaitIdle(ctx); err != nil {
		return err
	}
	last, listErr := admin.ListLatestRemoteOffsets(ctx, h.topic)
	stored, err := dirBytes(b.store.dir)
	retained := (last[h.topic][0].Offset + 1 - start) * liveBytes
	b.recordSize("stored", stored)
	b.record(metricCollected, float64(stored)/float64(retained), unitRatio)
	return errors.Join(listErr, last.Error(), err)
}

func (b *bench) runTierMemory(ctx context.Context, h tieredTopic) error {
	// Both peaks must include a producer beside a full remote cache.
	if _, err := readBacklog(ctx, h.t, h.topic, h.partitions); err != nil {
		return err
	}
	var peaks []float64
	for _, megabytes := range []int{b.tieredMB * 5 / 4, 10 * b.tieredMB} {
		if err := b.growTo(ctx, h, megabytes); err != nil {
			return err
		}
		_, readErr := readBacklog(ctx, h.t, h.topic, h.partitions)
		peak, err := harness.Peak(h.t.Pid())
		err = errors.Join(readErr, err, b.recordMemory(h.t, fmt.Sprintf(" with %d MB", megabytes)))
		if err != nil {
			return err
		}
		peaks = append(peaks, float64(peak))
	}
	b.record(metricPeakRatio, peaks[1]/peaks[0], unitRatio)
	return nil
}
