package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
)

// tally checks the records of a run as they arrive.
type tally struct {
	run  uint32
	due  dueTime // nil if the records are not scheduled
	want int64   // the number of records that must arrive
	// later is the number of other records, which are due after the run. isSoon tells the two apart.
	later  int64
	isSoon func(sequence int) bool

	seen                      big.Int // one bit for each sequence number
	unique, duplicated, early int64
	lateness                  load.Histogram
	lastArrival               time.Time
}

// add counts a record that arrived at the given time. It ignores the records of other producers.
func (t *tally) add(record *kgo.Record, at time.Time) {
	key, ok := decodeStamp(record.Key)
	if !ok || key.run != t.run || int64(key.sequence) >= t.want+t.later {
		return
	}
	i := int(key.sequence)
	if t.seen.Bit(i) == 1 {
		t.duplicated++
		return
	}
	t.seen.SetBit(&t.seen, i, 1)
	if t.later > 0 && !t.isSoon(i) {
		t.early++
		return
	}
	t.unique++
	if t.due == nil {
		return
	}
	late := at.Sub(t.due(i))
	if late < 0 {
		t.early++
	}
	t.lateness.Add(late)
	t.lastArrival = at
}

func (t *tally) faults() *faults {
	return &faults{Lost: t.want - t.unique, Duplicated: t.duplicated, Early: t.early}
}

// reader consumes a topic and measures its polls.
type reader struct {
	run    *run
	client *kgo.Client
	next   offsets // the offset after the last record of each partition

	records, bytes int64 // counted by the callers of poll
	began, last    time.Duration
	polls          load.Histogram
}

// newReader returns a reader that starts at the given offsets. The caller closes its client.
func (r *run) newReader(start offsets) (*reader, error) {
	from := map[int32]kgo.Offset{}
	for partition, offset := range start {
		from[partition] = kgo.NewOffset().At(offset)
	}
	began := r.now()
	// A partition may end with a transaction marker, which the reader must see to reach the end.
	client, err := r.dial(append(load.ClientOptions(), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{r.topic: from}))...)
	if err != nil {
		return nil, err
	}
	return &reader{run: r, client: client, next: maps.Clone(start), began: began, last: began}, nil
}

// poll waits for records, and passes each data record to visit with its arrival time.
func (r *reader) poll(ctx context.Context, visit func(*kgo.Record, time.Time)) error {
	before := r.run.now()
	fetches := r.client.PollFetches(ctx)
	at, now := r.run.clock.Read()
	if err := fetches.Err(); err != nil {
		return fmt.Errorf("consume: %w", cmp.Or(context.Cause(ctx), err))
	}
	r.polls.Add(now - before)
	r.last = now
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		for _, record := range p.Records {
			if !record.Attrs.IsControl() {
				visit(record, at)
			}
		}
		if n := len(p.Records); n > 0 {
			r.next[p.Partition] = p.Records[n-1].Offset + 1
		}
	})
	return nil
}

// remaining returns the number of offsets between the reader and end.
func (r *reader) remaining(end offsets) (n int64) {
	for partition, next := range r.next {
		n += max(end[partition]-next, 0)
	}
	return n
}

// readWhile polls for as long as the function left returns a positive amount of work.
func (r *reader) readWhile(
	ctx context.Context, p phase, left func() int64, visit func(*kgo.Record, time.Time),
) error {
	var done atomic.Int64
	total := left()
	p.done = done.Load
	if p.bar.Label != "" {
		p.bar.Total = total
	}
	ctx, stop := r.run.watch(ctx, p)
	defer stop()
	for left() > 0 {
		if err := r.poll(ctx, visit); err != nil {
			return err
		}
		done.Store(total - left())
	}
	return nil
}

// collect reads until all records of the tally have arrived. If the topic stays silent for
// --timeout, collect returns nil, and the missing records count as lost.
func (r *reader) collect(ctx context.Context, t *tally, label string, quiet time.Duration) error {
	err := r.readWhile(ctx, phase{bar: progressbar.Options{Label: label}, quiet: quiet},
		func() int64 { return t.want - t.unique }, t.add)
	r.records, r.bytes = t.unique, t.unique*r.run.size
	if errors.Is(err, errStalled) {
		return nil
	}
	return err
}

// findDuplicates reads the rest of the topic, because a duplicate may follow the last record.
func (r *reader) findDuplicates(ctx context.Context, t *tally) error {
	end, err := r.run.listOffsets(ctx, r.run.admin.ListEndOffsets)
	if err != nil {
		return err
	}
	return r.readWhile(ctx, phase{}, func() int64 { return r.remaining(end) }, t.add)
}

func (r *reader) throughput() *throughput {
	return newThroughput(r.records, r.bytes, r.last-r.began)
}
