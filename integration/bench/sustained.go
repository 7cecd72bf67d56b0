package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/integration/bench/volume"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricAckRate = "rate without the final write-back"
	metricWritten = "disk bytes per payload byte"

	sustainedLength = 90 * time.Second // unless -seconds is given
	sustainedWarmUp = 2 * time.Second
	jvmWarmUp       = 4 * time.Second // one run of a warm-up, for each broker
	diskShareMax    = 0.6             // of the free space, which a run on the local disk may fill
)

// source produces until the time is over or its values reach bytesMax, and returns their bytes.
type source func(ctx context.Context, length time.Duration, bytesMax int64) (int64, error)

// sustainedRows write at full speed, with the requests that Java producers send.
func (b *bench) sustainedRows() []row {
	const writtenMax = 1.15
	toKafka := func(factor float64) goal { return relative(metricRate, factor, kafkaName) }
	local := func(name string, run workload, goals ...goal) row {
		return row{
			name: name, run: run, goals: goals, with: []string{kafkaName}, fresh: true,
			once: true, extraTime: 2*b.sustained + clusterSize*warmUpsMax*jvmWarmUp,
		}
	}
	onVolume := func(name string, run workload, goals ...goal) row {
		r := local("volume, "+name, run, append(goals, toKafka(0.95))...)
		r.volumeBytes = b.sustainedVolume()
		return r
	}
	small := func(partitions, clients int) workload {
		return bind(b.runFlood, floodCase{partitions, clients, smallBatchBytes})
	}
	once := absolute(metricWritten, writtenMax)
	three := local("three brokers, 96 partitions", small(96, 4), toKafka(1.5))
	three.brokers = clusterSize
	for node := 1; node <= clusterSize; node++ {
		three.goals = append(three.goals, absolute(writtenBy(node), writtenMax))
	}
	return []row{
		onVolume("12 partitions", small(12, 4), once),
		onVolume("100 partitions", small(100, 16), once),
		onVolume("1000 partitions", small(1000, 16), once),
		onVolume("Java producer", b.runJavaProducer, relative(metricAckRate, 0.95, kafkaName)),
		local("local, 100 partitions", small(100, 16), toKafka(0.9)),
		local("local, 1000 partitions", small(1000, 16), toKafka(2)),
		local("local, large batches", bind(b.runFlood, floodCase{100, 16, 1_000_000}), toKafka(0.9)),
		three,
	}
}

func writtenBy(node int) string { return fmt.Sprintf("%s, broker %d", metricWritten, node) }

// volumeCapacity returns the bytes that the volume can write in the given time.
func volumeCapacity(d time.Duration) int64 { return int64(d.Seconds() * volume.BytesPerSecond) }

// sustainedVolume returns the size of a volume that a sustained run does not come close to filling.
func (b *bench) sustainedVolume() int64 {
	return 2*volumeSpareBytes + volumeCapacity(b.sustained+warmUpsMax*jvmWarmUp)
}

func (b *bench) runFlood(ctx context.Context, t *target, c floodCase) error {
	f, err := b.newFlood(ctx, t, c, nil)
	if err != nil {
		return err
	}
	defer f.close()
	if err := b.measureSustained(ctx, t, f.run, t.kind == kindKafka); err != nil {
		return err
	}
	return b.checkCounts(ctx, t, f.topic, int(f.acked.Load()), 0)
}

// measureSustained warms a server up, and then measures from the first request until all data is
// on the disk. hasJVM says whether the source or the server is a JVM.
func (b *bench) measureSustained(ctx context.Context, t *target, run source, hasJVM bool) error {
	share := diskShareMax / warmUpsMax
	// The limit in bytes keeps the disk from filling. On the volume it also keeps Kafka from accepting
	// more than it can write back in the given time.
	produce := func(length time.Duration) (payload int64, acked time.Duration, err error) {
		limit := volumeCapacity(length)
		if !t.onVolume {
			if limit, err = freeBytes(t.dir); err != nil || limit == 0 {
				return 0, 0, cmp.Or(err, fmt.Errorf("%w: it needs Linux", errSkipped))
			}
			limit = int64(share*float64(limit)) / int64(len(t.nodes()))
		}
		began := time.Now()
		payload, err = run(ctx, length, limit)
		if acked = time.Since(began); !t.syncs {
			flushDisk()
		}
		return payload, acked, err
	}
	flushDisk()
	if err := b.warmSustained(t, produce, hasJVM); err != nil {
		return err
	}
	share = diskShareMax
	before, beforeErr := t.usage()
	writtenBefore, err := t.writtenBytes()
	if err = errors.Join(beforeErr, err); err != nil {
		return err
	}
	began := time.Now()
	payload, acked, err := produce(b.sustained)
	took := time.Since(began)
	written, writtenErr := t.writtenBytes()
	after, afterErr := t.usage()
	if err = errors.Join(err, writtenErr, afterErr); err != nil {
		return err
	}
	b.record(metricRate, float64(payload)/took.Seconds(), unitByteRate)
	b.record(metricAckRate, float64(payload)/acked.Seconds(), unitByteRate)
	for i := range written {
		name := metricWritten
		if t.brokers != nil {
			name = writtenBy(i + 1)
		}
		b.record(name, float64(written[i]-writtenBefore[i])/float64(payload), unitRatio)
	}
	b.recordCPU(after.minus(before), float64(payload/liveBytes))
	b.recordUsage(after.minus(before))
	fmt.Fprintf(b.out, "%s took %.1f GB in %.1f s.\n", t.name, float64(payload)/1e9, took.Seconds())
	return nil
}

func (b *bench) warmSustained(
	t *target, produce func(time.Duration) (int64, time.Duration, error), hasJVM bool,
) error {
	if !hasJVM {
		_, _, err := produce(min(sustainedWarmUp, b.sustained))
		return err
	}
	return b.warmServer(t.name, func() (metric, error) {
		began := time.Now()
		payload, _, err := produce(min(jvmWarmUp, b.sustained) * time.Duration(len(t.nodes())))
		return metric{metricRate, float64(payload) / time.Since(began).Seconds(), unitByteRate}, err
	})
}

// writtenBytes returns the bytes that each node has written. On the volume they come from the
// device, and so include the file system's journal. The local disk has other users.
func (t *target) writtenBytes() (all []int64, err error) {
	if t.onVolume {
		device, ok := readDevice(t.dir)
		if !ok {
			return nil, errors.New("the volume's device has no counters")
		}
		return []int64{int64(device.writtenBytes)}, nil
	}
	for _, n := range t.nodes() {
		written, err := harness.Written(n.Pid())
		if err != nil {
			return nil, err
		}
		all = append(all, written)
	}
	return all, nil
}
