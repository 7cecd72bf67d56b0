package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricP50ToWrite = "p50 to a bare synced write"
	metricP99ToWrite = "p99 to a bare synced write"

	volumeSpareBytes = 1 << 30 // room for the commit journal and for preallocated files
)

// stallRows look for stalls of the log on the emulated volume.
func (b *bench) stallRows() []row {
	const baseline = "produce, ordinary timestamps"
	// A volume has room for the given number of bytes for each second of -seconds.
	onVolume := func(name string, run workload, bytes float64, goals ...goal) row {
		return row{
			name: name, run: run, goals: goals, fresh: true,
			volumeBytes: volumeSpareBytes + int64(bytes*b.seconds),
		}
	}
	beside := func(name string, isCold bool) row {
		r := onVolume("25 MB/s beside a lagging consumer, "+name, bind(b.runBesideLagging, isCold), 0,
			absolute(metricP99, 0.025))
		r.volumeBytes += backlogVolume(b.storage.behindMB)
		return r
	}
	return []row{
		onVolume(baseline, bind(b.runAfterTimestamp, 0), 300e6),
		onVolume("produce, a future timestamp", bind(b.runAfterTimestamp, 5*time.Minute), 300e6,
			rateOfRow(0.95, suiteStalls+baseline)),
		onVolume("produce at 25 MB/s", b.runPacedBatches, 200e6, absolute(metricP99ToWrite, 4)),
		beside("cached", false), beside("cold", true),
		onVolume("a request for 32 partitions", bind(b.runWideRequests, 32), 20e6,
			absolute(metricP50ToWrite, 1.5)),
	}
}

// runAfterTimestamp measures producers of small batches, after each partition has received one
// record whose timestamp is ahead by the given time. It lasts twice as long as other runs, so that
// each partition takes several checkpoints.
func (b *bench) runAfterTimestamp(ctx context.Context, t *target, ahead time.Duration) error {
	const partitions, clients, size, bufferedBytes = 4, 8, 1024, 1 << 20
	topic, err := t.newTopic(ctx, topicSpec{partitions: partitions, schedules: true})
	if err != nil {
		return err
	}
	err = fillEvenly(ctx, t, topic, &load.Producer{
		Values: b.contents(size), Limit: partitions,
		Prepare: func(_ int, r *kgo.Record) { r.Timestamp = time.Now().Add(ahead) },
	})
	if err != nil {
		return err
	}
	producers := make([]load.Producer, clients)
	for i := range producers {
		cl, err := roundRobinClient(t, topic, kgo.ProducerBatchMaxBytes(smallBatchBytes),
			kgo.MaxBufferedBytes(bufferedBytes))
		if err != nil {
			return err
		}
		defer cl.Close()
		producers[i].Client, producers[i].Values = cl, b.contents(size)
	}
	before, err := t.usage()
	for i := range producers {
		producers[i].Start(ctx)
	}
	err = errors.Join(err, wait(ctx, 2*b.length()))
	for i := range producers {
		producers[i].Stop()
	}
	acked := 0
	for i := range producers {
		err = cmp.Or(err, producers[i].Finish(ctx))
		acked += int(producers[i].Acked())
	}
	after, afterErr := t.usage()
	used := after.minus(before)
	b.recordThroughput(sample{records: float64(acked), elapsed: used.wall, used: used})
	return cmp.Or(err, afterErr, b.checkCounts(ctx, t, topic, partitions+acked, 0))
}

// runPacedBatches lasts three times as long as other runs, because write-back begins only when
// enough memory is dirty.
func (b *bench) runPacedBatches(ctx context.Context, t *target) error {
	bare, err := timeOverwrites(b.dir)
	if err != nil {
		return err
	}
	return b.paceDuring(ctx, t, bare, func() error { return wait(ctx, 3*b.length()) })
}

// runBesideLagging measures the produce latency while a consumer reads the backlog of another
// topic, which was either just written or is only on the disk.
func (b *bench) runBesideLagging(ctx context.Context, t *target, isCold bool) error {
	bare, err := timeOverwrites(b.dir)
	if err != nil {
		return err
	}
	f, err := b.newBacklog(ctx, t, int64(b.storage.behindMB)*1e6)
	if err == nil && isCold {
		if err = t.Stop(); err == nil {
			err = t.startCold()
		}
	}
	if err != nil {
		return err
	}
	buffer := newFetchBuffer() // The consumer shares this process with the timed producer.
	return b.paceDuring(ctx, t, bare, func() error {
		rate, err := readBacklogInto(ctx, t, f.topic, backlogCase.partitions, buffer)
		b.record("consumer's rate", rate, unitByteRate)
		return err
	})
}

// paceDuring produces at a fifth of the volume's bandwidth. It records the latency of the records
// that are planned during the call of do, from their planned send times.
func (b *bench) paceDuring(
	ctx context.Context, t *target, bare time.Duration, do func() error,
) error {
	const partitions, step = 100, smallBatchBytes * time.Second / 25_000_000
	topic, err := b.newWarmTopic(ctx, t, partitions)
	if err != nil {
		return err
	}
	cl, err := roundRobinClient(t, topic)
	if err != nil {
		return err
	}
	defer cl.Close()
	var acked []timing
	var sleepErr error
	values, began := b.contents(smallBatchBytes), time.Now()
	p := &load.Producer{
		Client: cl, Values: values,
		Prepare: func(i int, r *kgo.Record) {
			r.Key = binary.BigEndian.AppendUint32(nil, uint32(i))
			sleepErr = cmp.Or(sleepErr, sleepUntil(began.Add(time.Duration(i)*step)))
		},
		Observe: func(r *kgo.Record, _ error) {
			planned := began.Add(time.Duration(binary.BigEndian.Uint32(r.Key)) * step)
			acked = append(acked, timing{planned.UnixNano(), time.Since(planned)})
		},
	}
	p.Start(ctx)
	err = wait(ctx, min(b.warmUp(), sustainedWarmUp))
	from := time.Now()
	err = cmp.Or(err, do())
	to := time.Now()
	if err = errors.Join(err, p.Finish(ctx)); err != nil || sleepErr != nil {
		return errors.Join(err, sleepErr)
	}
	l, ok := between(acked, from, to)
	if !ok {
		return errors.New("no record was produced during the measurement")
	}
	b.recordAgainstWrite(l, bare)
	return b.checkCounts(ctx, t, topic, partitions+len(acked), 0)
}

// runWideRequests sends one request at a time, with a small record for each partition. It encodes
// the request itself, because a client library would split it.
func (b *bench) runWideRequests(ctx context.Context, t *target, partitions int) error {
	bare, err := timeOverwrites(b.dir)
	if err != nil {
		return err
	}
	topic, err := b.newWarmTopic(ctx, t, partitions)
	if err != nil {
		return err
	}
	record := harness.Record(string(b.contents(syncValueBytes)[0]))
	raw, err := harness.PlainBatch(time.Now().UnixMilli(), record).Encode()
	if err != nil {
		return err
	}
	request := harness.ProduceRequest(topic, raw, 30*time.Second)
	parts := slices.Repeat(request.Topics[0].Partitions, partitions)
	for i := range parts {
		parts[i].Partition = int32(i)
	}
	request.Topics[0].Partitions = parts
	c, err := harness.Dial(t.addr)
	if err != nil {
		return err
	}
	records := partitions
	l, err := timeCalls(b.length(), func() error {
		if err := cmp.Or(ctx.Err(), c.Send(request)); err != nil {
			return err
		}
		records += partitions
		return receiveProduced(c)
	})
	b.recordAgainstWrite(l, bare)
	return cmp.Or(err, c.Close(), b.checkCounts(ctx, t, topic, records, 0))
}

func (b *bench) recordAgainstWrite(l latencyStats, bare time.Duration) {
	b.recordLatency(l)
	b.recordTime("bare synced write", bare)
	b.record(metricP50ToWrite, l.p50.Seconds()/bare.Seconds(), unitRatio)
	b.record(metricP99ToWrite, l.p99.Seconds()/bare.Seconds(), unitRatio)
}

// timeOverwrites returns the median time to overwrite and sync one page in dir, which takes a
// single disk operation.
func timeOverwrites(dir string) (time.Duration, error) {
	file, err := os.CreateTemp(dir, "overwrite-")
	if err != nil {
		return 0, err
	}
	page := make([]byte, syncAppendBytes)
	l, err := timeCalls(0, func() error {
		_, err := file.WriteAt(page, 0)
		return errors.Join(err, dataSync(file))
	})
	return l.p50, errors.Join(err, file.Close())
}
