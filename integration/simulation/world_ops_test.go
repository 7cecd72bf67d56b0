package simulation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// partition returns a partition that must be in service.
func (w *world) partition(i int32) *partition.Partition {
	p, err := w.m.Partition(w.topic, i)
	w.must(err)
	return p
}

// mustServe checks that all partitions are in service.
func (w *world) mustServe() {
	for i := range int32(partitionCount) {
		w.partition(i)
	}
}

func (w *world) logEnds() (ends [partitionCount]batch.Offset) {
	for i := range ends {
		ends[i] = w.partition(int32(i)).LogEnd()
	}
	return ends
}

// fetch returns the batches of one fetch. They are valid until the next call.
func (w *world) fetch(p *partition.Partition, from batch.Offset, maxBytes int) []byte {
	out, state, err := p.Read(w.buf[:0], partition.FetchRead{
		From: from, MaxBytes: maxBytes, MinOne: true, CurrentEpoch: p.LeaderEpoch(), LastFetchedEpoch: -1,
	})
	w.must(err)
	w.buf = out
	if state.HighWatermark != p.HighWatermark() {
		w.fail(errors.New("a fetch reported a different high watermark than the partition"))
	}
	return out
}

// eachRecord decodes batches as a client does, and returns the next offset.
func eachRecord(raw []byte, f func(*kmsg.RecordBatch, *kmsg.Record)) (next batch.Offset, err error) {
	batches, err := harness.SplitBatches(raw)
	if err != nil {
		return 0, err
	}
	if len(batches) == 0 {
		return 0, errors.New("there is nothing to read below the high watermark")
	}
	for _, b := range batches {
		records, err := harness.Records(b)
		if err != nil {
			return 0, err
		}
		for i := range records {
			f(&b, &records[i])
		}
		next = batch.Offset(b.FirstOffset + int64(b.LastOffsetDelta) + 1)
	}
	return next, nil
}

var codecs = []compression.Codec{
	compression.None, compression.None, compression.Gzip, compression.Snappy, compression.Lz4, compression.Zstd,
}

// build encodes a batch as a client does. A negative id means no producer ID.
func (w *world) build(id batch.ProducerID, seq batch.Sequence, records []batch.RecordFields) batch.Batch {
	b, err := buildBatch(batch.BuilderOptions{
		Codec: oneOf(w.rng, codecs...), ProducerID: id, BaseSequence: seq,
	}, records...)
	w.noError(err)
	return b
}

func buildBatch(o batch.BuilderOptions, records ...batch.RecordFields) (batch.Batch, error) {
	o.BaseTimestamp = records[0].TimestampMs
	if o.ProducerID < 0 {
		o = o.NoProducer()
	}
	builder := batch.NewBuilder(o)
	for _, r := range records {
		if err := builder.Append(r); err != nil {
			return nil, err
		}
	}
	return builder.Build(nil)
}

// tryAppend appends a copy of a batch without blocking. It returns context.Canceled if the batch
// would have to wait.
func tryAppend(p *partition.Partition, raw batch.Batch, origin *partition.Origin) (*progress.Ack, error) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return p.Append(ctx, slices.Clone(raw), partition.AppendOptions{Origin: origin})
}

func isDone(a *progress.Ack) bool {
	select {
	case <-a.Done():
		return true
	default:
		return false
	}
}

func (w *world) commit() (survived bool) { return w.act("commit", w.m.CommitOnce) }

func (w *world) runUntilIdle() (survived bool) { return w.act("run until idle", w.m.RunUntilIdle) }

func (w *world) checkpoint() { w.act("checkpoint", w.m.CheckpointAll) }

func (w *world) flushIndex() { w.act("flush index", w.m.FlushIndex) }

func (w *world) deliver() {
	w.act("deliver", func() error {
		_, err := w.m.DeliverOnce()
		return err
	})
}

// cleanStaging removes finished records from the staging logs, which must not affect pending
// records.
func (w *world) cleanStaging() {
	before := w.m.Metrics().StagingBytes
	survived := w.act("clean staging", func() error {
		w.m.CleanStaging()
		return nil
	})
	if survived && w.m.Metrics().StagingBytes < before {
		w.totals[cleanings]++
		if w.cluster != nil {
			w.cluster.followCleaning()
		}
	}
}

// compareIndex compares the schedule index with a rebuilt one.
func (w *world) compareIndex() {
	if !w.runUntilIdle() {
		return
	}
	w.must(w.fs.RemoveAll(scratchDir))
	if w.act("compare index", func() error { return w.m.CheckIndex(scratchDir) }) {
		w.totals[indexChecks]++
	}
}

func (w *world) advance(ms int) {
	w.logf("advance %d ms", ms)
	w.clock.Advance(time.Duration(ms) * time.Millisecond)
}

func (w *world) stepBack(ms int) {
	w.logf("the clock steps back by %d ms", ms)
	w.totals[stepsBack]++
	w.clock.Set(w.clock.Now().Add(-time.Duration(ms) * time.Millisecond))
}
