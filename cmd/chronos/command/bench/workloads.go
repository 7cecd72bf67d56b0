package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
)

// produce measures a producer, and then checks its records.
func (r *run) produce(ctx context.Context) (*report, error) {
	s, err := r.newSender(ctx)
	if err != nil {
		return nil, err
	}
	defer s.producer.Client.Close()
	s.pace = r.rate
	if s.pace == 0 {
		s.length = r.duration
	}
	if err := s.send(ctx, "producing"); err != nil {
		return nil, err
	}
	result, err := r.readBack(ctx, s, "checking")
	if err != nil {
		return nil, err
	}
	result.Consumed, result.Poll = nil, nil
	result.Produced, result.Latency = s.throughput(), newPercentiles(&s.latency)
	return result, nil
}

// consume fills the temporary topic and measures a consumer.
func (r *run) consume(ctx context.Context) (*report, error) {
	if !r.temporary {
		return r.consumeExisting(ctx)
	}
	s, err := r.newSender(ctx)
	if err != nil {
		return nil, err
	}
	defer s.producer.Client.Close()
	if err := s.send(ctx, "filling"); err != nil {
		return nil, err
	}
	return r.readBack(ctx, s, "consuming")
}

// readBack consumes and checks the records that s has sent.
func (r *run) readBack(ctx context.Context, s *sender, label string) (*report, error) {
	in, err := r.newReader(s.start)
	if err != nil {
		return nil, err
	}
	defer in.client.Close()
	t := &tally{run: r.id, want: s.producer.Acked()}
	if err := in.collect(ctx, t, label, 0); err != nil {
		return nil, err
	}
	result := r.newReport(s.start)
	result.Consumed, result.Poll = in.throughput(), newPercentiles(&in.polls)
	if err := in.findDuplicates(ctx, t); err != nil {
		return nil, err
	}
	result.Faults = t.faults()
	return result, nil
}

// consumeExisting measures a consumer of the records that a topic already has.
func (r *run) consumeExisting(ctx context.Context) (*report, error) {
	start, err := r.listOffsets(ctx, r.admin.ListStartOffsets)
	if err != nil {
		return nil, err
	}
	end, err := r.listOffsets(ctx, r.admin.ListEndOffsets)
	if err != nil {
		return nil, err
	}
	in, err := r.newReader(start)
	if err != nil {
		return nil, err
	}
	defer in.client.Close()
	left := func() int64 {
		if r.count > 0 {
			return min(in.remaining(end), r.count-in.records)
		}
		return in.remaining(end)
	}
	err = in.readWhile(ctx, phase{bar: progressbar.Options{Label: "consuming"}}, left,
		func(record *kgo.Record, _ time.Time) {
			if r.count == 0 || in.records < r.count {
				in.records++
				in.bytes += int64(len(record.Value))
			}
		})
	if err != nil {
		return nil, err
	}
	if in.records == 0 {
		return nil, errors.New("the topic has no records; omit --topic to fill a temporary topic")
	}
	result := r.newReport(start)
	result.ValueBytes = in.bytes / in.records
	result.Consumed, result.Poll = in.throughput(), newPercentiles(&in.polls)
	return result, nil
}

// planDueTimes gives the sender its due times. It returns the tally that expects them, and the
// first of them in Unix milliseconds.
func (r *run) planDueTimes(s *sender) (t *tally, first int64) {
	t = &tally{run: r.id, want: r.dueRecords()}
	first = r.clock.Now().Add(r.in).UnixMilli()
	due := func(i int) int64 { return load.DueTime(first, i, int(r.rate)) }
	if r.scattered {
		s.scatter = load.NewScatter(int(r.count), int(t.want), int(r.rate), int(r.size))
		s.scatter.First, s.producer.Limit, due = first, int(r.count), s.scatter.Due
		t.later, t.isSoon = r.count-t.want, s.scatter.IsSoon
	}
	s.due = func(i int) time.Time { return time.UnixMilli(due(i)) }
	t.due = s.due
	return t, first
}

// schedule measures a producer of scheduled records and the lateness of their delivery. The
// consumer runs from the start, because the first records of a long run are due before the last
// are sent.
func (r *run) schedule(ctx context.Context) (*report, error) {
	s, err := r.newSender(ctx)
	if err != nil {
		return nil, err
	}
	defer s.producer.Client.Close()
	in, err := r.newReader(s.start)
	if err != nil {
		return nil, err
	}
	defer in.client.Close()
	t, first := r.planDueTimes(s)
	label := "delivering"
	if r.scattered {
		label = "" // A bar would overwrite the notice.
	}
	group, both := errgroup.WithContext(ctx)
	group.Go(func() error {
		err := s.send(both, "")
		if left := time.UnixMilli(first).Sub(r.clock.Now()); err == nil && r.scattered && left > 0 {
			fmt.Fprintf(r.screen, "All records are accepted, and the first is due in %s.\n",
				left.Round(time.Second))
		}
		return err
	})
	group.Go(func() error { return in.collect(both, t, label, r.in) })
	if err := group.Wait(); err != nil {
		return nil, err
	}
	if err := in.findDuplicates(ctx, t); err != nil {
		return nil, err
	}
	result := r.newReport(s.start)
	result.Accepted, result.AcceptedAfterDue = s.throughput(), &s.afterDue
	// The deliveries take from the first due millisecond to the last arrival.
	took := t.lastArrival.Sub(time.UnixMilli(first))
	result.Delivered = newThroughput(t.unique, t.unique*r.size, took)
	result.Lateness, result.Faults = newPercentiles(&t.lateness), t.faults()
	return result, nil
}
