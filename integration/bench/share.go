package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The load of the section about the rate of a share group.
const (
	shareMembers    = 16
	sharePartitions = 8
	shareBytes      = 1024
	shareRateGoal   = 200_000
	// shareRecordsMin keeps what all members hold at once within the tenth that does not count.
	shareRecordsMin = 200_000
)

// backlog says what has been done with the records that a group finds. It matters because writing
// leaves them in Kafka's page cache and not in ours.
type backlog string

const (
	readBefore  backlog = "read before"
	justWritten backlog = "just written"
)

// shareRun fills a new topic, and lets a new group work it off.
func (b *bench) runShare(ctx context.Context, t *target, records backlog) error {
	each := max(int(2*shareRateGoal*b.seconds), shareRecordsMin) / sharePartitions
	topic, err := t.newShareTopic(ctx, sharePartitions, 0)
	if err != nil {
		return err
	}
	s, err := b.shareInto(ctx, t, topic, each, records)
	b.recordThroughput(s)
	return errors.Join(err, t.dropTopic(ctx, topic))
}

func (b *bench) shareInto(
	ctx context.Context, t *target, topic string, each int, records backlog,
) (sample, error) {
	g, err := joinShareGroup(t, topic, shareMembers)
	if err != nil {
		return sample{}, err
	}
	defer g.close()
	f := filling{records: each * sharePartitions, size: shareBytes, evenly: true}
	if err := b.fill(ctx, t, topic, f); err != nil {
		return sample{}, err
	}
	flushDisk()
	if records == readBefore {
		if _, err := consumeRun(ctx, t, topic, f.records); err != nil {
			return sample{}, fmt.Errorf("warm the page cache: %w", err)
		}
	}
	if err := g.awaitAssigned(ctx, sharePartitions); err != nil {
		return sample{}, err
	}
	w := &shareWindow{t: t, records: f.records}
	seen := newSeenOnce(sharePartitions, each)
	err = g.work(ctx, f.records, func(r *kgo.Record) error {
		if r.DeliveryCount() != 1 {
			return fmt.Errorf("offset %d of partition %d comes for time number %d", r.Offset,
				r.Partition, r.DeliveryCount())
		}
		return seen.add(r.Partition, r.Offset)
	}, w.confirm)
	return w.sample, err
}

// shareWindow measures from the first tenth of the confirmed records to the last. Before it
// sessions are opened; after it members wait in fetches of partitions that are at their end.
type shareWindow struct {
	t       *target
	records int

	mu               sync.Mutex
	confirmed, first int
	begun            time.Time
	before           usage
	sample           sample
}

func (w *shareWindow) confirm(records int) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.confirmed += records
	switch {
	case w.first == 0 && w.confirmed >= w.records/10:
		w.first, w.begun = w.confirmed, time.Now()
		w.before, err = w.t.usage()
	case w.sample.records == 0 && w.confirmed >= w.records-w.records/10:
		w.sample = sample{records: float64(w.confirmed - w.first), elapsed: time.Since(w.begun)}
		var after usage
		after, err = w.t.usage()
		w.sample.used = after.minus(w.before)
	}
	return err
}
