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

// shareSection measures the records that the members of one share group get and accept.
func shareSection(ctx context.Context, b *bench) error {
	title := fmt.Sprintf("Share group: %d members, %s, %s, each record acknowledged by itself",
		shareMembers, partitionCount(sharePartitions), bytesOf(shareBytes))
	t := newTable(title, "confirmed", "server CPU/rec", "client CPU/rec", "fdatasyncs", "written",
		"records", "run")
	t.note("The records are in the page cache. A member's acknowledgements go with its next fetch, " +
		"and count when the server has confirmed them. The first and the last tenth do not count.")
	runs := newRunsTable(title, "records/s")
	chronos, err := b.startChronos()
	if err != nil {
		return err
	}
	all, err := b.takeTurns(contender{name: chronosName, run: func() (sample, error) {
		return b.shareRun(ctx, chronos, readBefore)
	}})
	if err != nil {
		return errors.Join(err, chronos.end())
	}
	m := middle(all[0])
	t.add(count(m.rate())+"/s", micros(m.used.cpu, m.records), micros(m.used.client, m.records),
		count(m.used.fsyncs), megabytes(float64(m.used.written)), count(m.records),
		fmt.Sprintf("%d x %.1f s", b.runs, m.elapsed.Seconds()))
	runs.addRates("", chronosName, all[0])
	b.print(t)
	b.print(runs.table)
	b.addFloor(m.rate() >= shareRateGoal, "share group of 16 members, 1 KiB: 200 k/s", "%s/s",
		count(m.rate()))
	return chronos.end()
}

func shareWork(ctx context.Context, b *bench, t *target) error {
	s, err := b.shareRun(ctx, t, readBefore)
	b.noteSample("share group", s)
	return err
}

// shareHeat is without NATS, whose consumers have no partitions to share.
func (b *bench) shareHeat(records backlog) heat {
	return heat{
		name:  fmt.Sprintf("share group, records %s", records),
		field: kafkaField, goals: map[string]float64{figureRate: 1},
		run: func(ctx context.Context, e entrant) error {
			s, err := b.shareRun(ctx, e.server, records)
			b.noteLoad(s)
			return err
		},
	}
}

// shareRun fills a new topic, and lets a new group work it off.
func (b *bench) shareRun(ctx context.Context, t *target, records backlog) (sample, error) {
	each := max(int(2*shareRateGoal*b.seconds), shareRecordsMin) / sharePartitions
	topic, err := t.newShareTopic(ctx, sharePartitions, 0)
	if err != nil {
		return sample{}, err
	}
	s, err := b.shareInto(ctx, t, topic, each, records)
	if err != nil {
		return s, err
	}
	return s, t.dropTopic(ctx, topic)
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
