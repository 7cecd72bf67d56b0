package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// consoleTopics is the number of topics among which the console row divides its partitions.
	consoleTopics    = 50
	consoleProducers = 10
	// The records are due from consoleLead on, at random times within consoleSpan. The lead keeps
	// their number constant during the row.
	consoleLead, consoleSpan = time.Hour, 30 * 24 * time.Hour
	// consoleRecurringEvery makes one in so many records a recurring one.
	consoleRecurringEvery = 10_000
	// An open page polls the overview and the timeline at these intervals.
	overviewPoll, timelinePoll = 2 * time.Second, 10 * time.Second

	metricPolling = "CPU for an open page"
)

// consoleRequest is a request of the web console.
type consoleRequest struct{ name, path string }

// consoleRequests returns the requests to measure. The records are due from first on.
func consoleRequests(first time.Time) []consoleRequest {
	timeline := func(from time.Time, span time.Duration) string {
		const buckets = 120
		return fmt.Sprintf("schedules/timeline?from=%d&step_ms=%d&buckets=%d", from.UnixMilli(),
			span.Milliseconds()/buckets, buckets)
	}
	later := first.Add(consoleSpan / 2)
	return []consoleRequest{
		{"overview", "overview"},
		{"counts", "schedules/count"},
		{"timeline of a month", timeline(first, consoleSpan)},
		{"timeline of an hour", timeline(first, time.Hour)},
		{"timeline of a day", timeline(first, 24*time.Hour)},
		{"timeline of a later hour", timeline(later, time.Hour)},
		{"list by due time", "schedules?order=due"},
		{"list of a later week", fmt.Sprintf("schedules?order=due&due_from=%d",
			later.Add(7*24*time.Hour).UnixMilli())},
		{"list of recurring records", "schedules?order=due&recurring=true"},
		{"page of matches", fmt.Sprintf("schedules/matches?due_from=%d", later.UnixMilli())},
	}
}

func (b *bench) consoleRows() []row {
	c := b.console
	r := row{
		name: fmt.Sprintf("%s pending in %d partitions", formatCount(float64(c.pending)), c.partitions),
		run:  b.runConsole, fresh: true, once: true,
		extraTime: 5*time.Minute + time.Duration(c.pending)*timeoutPerPending,
		goals:     []goal{absolute(metricPolling, 0.01)},
	}
	for _, q := range consoleRequests(time.Time{}) {
		r.goals = append(r.goals, absolute(q.name+", first", 0.3))
	}
	return []row{r}
}

// runConsole measures the web console's requests on a server with many pending records. It restarts
// the server first, so that the first requests find no cache.
func (b *bench) runConsole(ctx context.Context, t *target) error {
	first := time.Now().Add(consoleLead)
	if err := b.fillConsole(ctx, t, first); err != nil {
		return err
	}
	if err := errors.Join(b.awaitIdle(ctx, t), t.Stop(), t.start(), b.awaitIdle(ctx, t)); err != nil {
		return err
	}
	requests := consoleRequests(first)
	for _, q := range requests {
		// /proc counts CPU time in ticks of 10 ms, so the repeated request gives an average.
		err := errors.Join(b.timeRequest(ctx, t, q.name+", first", q.path, 1),
			b.timeRequest(ctx, t, q.name+", again", q.path, 10))
		if err != nil {
			return err
		}
	}
	err := errors.Join(b.pollConsole(ctx, t, requests[0].path, requests[4].path),
		b.recordMemory(t, ""))
	if err != nil || b.console.keep == "" {
		return err
	}
	return errors.Join(t.Stop(), os.Rename(t.dir, b.console.keep))
}

func (b *bench) fillConsole(ctx context.Context, t *target, first time.Time) error {
	partitions, records := b.console.partitions/consoleTopics, b.console.pending/consoleTopics
	assign := func(i int, r *kgo.Record) {
		due := first.Add(rand.N(consoleSpan)).UnixMilli()
		r.Partition = int32(i % partitions)
		r.Headers = headerList{{Key: headerTs, Value: strconv.AppendInt(nil, due, 10)}}
		if rand.N(consoleRecurringEvery) == 0 {
			r.Headers = append(r.Headers,
				kgo.RecordHeader{Key: batch.HeaderScheduleEvery, Value: []byte(consoleSpan.String())})
		}
	}
	b.contents(scheduleBytes) // The producers must not generate the values concurrently.
	// A connection creates the files of one partition at a time, so several topics fill at once.
	var producers errgroup.Group
	producers.SetLimit(consoleProducers)
	for range consoleTopics {
		topic, err := t.newTopic(ctx, topicSpec{partitions: partitions, schedules: true})
		if err != nil {
			return errors.Join(err, producers.Wait())
		}
		producers.Go(func() error {
			return b.fill(ctx, t, topic, fillSpec{records: records, size: scheduleBytes, assign: assign})
		})
	}
	if err := producers.Wait(); err != nil {
		return err
	}
	return b.awaitPending(ctx, t, records*consoleTopics)
}

// timeRequest records the average duration of a request, and the server's CPU time for it.
func (b *bench) timeRequest(ctx context.Context, t *target, name, path string, times int) error {
	began := time.Now()
	cpu, err := busiestCPU(t, func() (err error) {
		for range times {
			err = errors.Join(err, t.call(ctx, path, nil, nil))
		}
		return err
	})
	b.recordTime(name, time.Since(began)/time.Duration(times))
	b.recordTime(name+", CPU", cpu/time.Duration(times))
	return err
}

// pollConsole polls as an open page does. It records the share of a core that the server uses
// during the requests, and in all. Thousands of idle schedules use more than the page, and vary so
// much that a comparison with an idle server would show nothing.
func (b *bench) pollConsole(ctx context.Context, t *target, overview, timeline string) error {
	length := max(24*b.length(), timelinePoll).Truncate(timelinePoll)
	var inRequests time.Duration
	poll := func(path string) error {
		cpu, err := busiestCPU(t, func() error { return t.call(ctx, path, nil, nil) })
		inRequests += cpu
		return err
	}
	all, err := busiestCPU(t, func() (err error) {
		for at := time.Duration(0); at < length && err == nil; at += overviewPoll {
			if at%timelinePoll == 0 {
				err = poll(timeline)
			}
			err = errors.Join(err, poll(overview), wait(ctx, overviewPoll))
		}
		return err
	})
	b.record(metricPolling, inRequests.Seconds()/length.Seconds(), unitPercent)
	b.record("CPU of the whole server", all.Seconds()/length.Seconds(), unitPercent)
	return err
}
