package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Parameters of the share group throughput workload.
const (
	shareMembers    = 16
	sharePartitions = 8
	shareBytes      = 1024
	shareRateGoal   = 200_000
	// shareRecordsMin is large enough that the records that all members hold at one time fit in the
	// tenth that shareWindow excludes.
	shareRecordsMin = 200_000
)

// backlog states whether the records were read before the share group starts. This matters because
// Kafka's writes fill the page cache, and large writes of chronos bypass it.
type backlog string

const (
	readBefore  backlog = "read before"
	justWritten backlog = "just written"
)

// shareCase describes the records that a share group consumes.
type shareCase struct {
	backlog   backlog
	size      int
	rate      float64 // the expected records per second, which sizes the backlog; 0 for a default
	keys      int     // the number of distinct keys, or 0 for records without keys
	isOrdered bool
	hasIDs    bool
}

// runShare fills a new topic and measures how fast a new share group consumes it. Every record must
// be delivered exactly once.
func (b *bench) runShare(ctx context.Context, t *target, c shareCase) error {
	records := int(cmp.Or(c.rate, 2*shareRateGoal) * b.seconds)
	perPartition := max(records, shareRecordsMin) / sharePartitions
	topic, err := t.newShareTopic(ctx, sharePartitions, 0)
	if err != nil {
		return err
	}
	if c.isOrdered {
		err := t.configureGroup(ctx, topic, map[string]string{metadata.ConfigShareOrdering: "true"})
		if t.name != chronosName && errors.Is(err, kerr.InvalidConfig) {
			return fmt.Errorf("%w: the other binary cannot order jobs by key", errSkipped)
		} else if err != nil {
			return err
		}
	}
	s, err := b.measureShare(ctx, t, topic, perPartition, c)
	b.recordThroughput(s)
	return errors.Join(err, t.deleteTopic(ctx, topic))
}

func (b *bench) measureShare(
	ctx context.Context, t *target, topic string, perPartition int, c shareCase,
) (sample, error) {
	g, err := joinShareGroup(t, topic, shareMembers)
	if err != nil {
		return sample{}, err
	}
	defer g.close()
	f := fillSpec{records: perPartition * sharePartitions, size: c.size, evenly: true}
	keys := newKeyOrder(c.keys)
	if c.keys > 0 {
		f.assign = keys.assign
	}
	if !c.hasIDs {
		err = b.fill(ctx, t, topic, f)
	} else if err = errors.Join(g.awaitAssigned(ctx, sharePartitions),
		b.fillNamed(ctx, t, topic, f)); err == nil {
		// Compactions of the index and the search for the cancelled jobs are no part of working off.
		err = errors.Join(b.cancelSomeJobs(ctx, t, topic), awaitIdleCPU(ctx, t))
	}
	if err != nil {
		return sample{}, err
	}
	flushDisk()
	if c.backlog == readBefore {
		if err := warmPageCache(ctx, t, topic, f.records); err != nil {
			return sample{}, err
		}
	}
	if err := g.awaitAssigned(ctx, sharePartitions); err != nil {
		return sample{}, err
	}
	w := &shareWindow{t: t, records: f.records}
	seen := newSeenOnce(sharePartitions, perPartition)
	err = g.consume(ctx, f.records, func(r *kgo.Record) error {
		if r.DeliveryCount() != 1 {
			return fmt.Errorf("offset %d of partition %d has delivery count %d, want 1", r.Offset,
				r.Partition, r.DeliveryCount())
		}
		if c.isOrdered {
			if err := keys.check(r); err != nil {
				return err
			}
		}
		return seen.add(r.Partition, r.Offset)
	}, w.confirm)
	return w.sample, err
}

// shareWindow measures from 10 % to 90 % of the confirmed acknowledgements. Earlier, members are
// still opening sessions. Later, they wait in fetches on exhausted partitions.
type shareWindow struct {
	t       *target
	records int

	mu               sync.Mutex
	confirmed, first int
	began            time.Time
	before           usage
	sample           sample
}

func (w *shareWindow) confirm(records int) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.confirmed += records
	switch {
	case w.first == 0 && w.confirmed >= w.records/10:
		w.first, w.began = w.confirmed, time.Now()
		w.before, err = w.t.usage()
	case w.sample.records == 0 && w.confirmed >= w.records-w.records/10:
		w.sample = sample{records: float64(w.confirmed - w.first), elapsed: time.Since(w.began)}
		var after usage
		after, err = w.t.usage()
		w.sample.used = after.minus(w.before)
	}
	return err
}
