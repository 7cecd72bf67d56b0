package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	metricAccepted = "accepted"
	// namedJobRate sizes the backlog of jobs with IDs.
	namedJobRate = 100_000
	// stuckJobIDs is the number of IDs that follow a stuck job in a run of five seconds.
	stuckJobIDs = 10_000_000
)

// namedJobRows measures queues in which every job has a schedule ID. They are meant for -against.
func (b *bench) namedJobRows() []row {
	ids := max(int(stuckJobIDs*b.seconds/5), shareRecordsMin)
	return []row{
		{name: "with IDs, one node", run: b.runNamedJobs, fresh: true},
		{name: "with IDs, three brokers", run: b.runNamedJobs, fresh: true, brokers: 3},
		{
			name: "with IDs, " + formatCount(float64(ids)) + " behind a stuck job",
			run:  bind(b.runStuckJob, ids), fresh: true, once: true,
			extraTime: time.Duration(ids) * timeoutPerPending,
		},
	}
}

// namedJobs returns a generator of headers for jobs that are due at once, numbered from last+1.
func namedJobs(last int) func() headerList {
	return func() headerList {
		last++
		return headerList{
			{Key: batch.HeaderScheduleDelay, Value: []byte("0")},
			{Key: headerID, Value: load.RecordID(uint64(last))},
		}
	}
}

func (b *bench) runNamedJobs(ctx context.Context, t *target) error {
	return b.runShare(ctx, t,
		shareCase{backlog: justWritten, size: jobBytes, rate: namedJobRate, hasIDs: true})
}

// fillNamed writes jobs with IDs, and records how fast they are accepted.
func (b *bench) fillNamed(ctx context.Context, t *target, topic string, f fillSpec) error {
	began := time.Now()
	f.headers = namedJobs(0)
	if err := b.fill(ctx, t, topic, f); err != nil {
		return err
	}
	b.record(metricAccepted, float64(f.records)/time.Since(began).Seconds(), unitRate)
	return nil
}

// cancelSomeJobs adds a job to each partition and cancels it, so that every fetch finds cutoffs.
func (b *bench) cancelSomeJobs(ctx context.Context, t *target, topic string) error {
	const first = 1 << 40
	f := fillSpec{records: sharePartitions, size: jobBytes, evenly: true, headers: namedJobs(first)}
	if err := b.fill(ctx, t, topic, f); err != nil {
		return err
	}
	next := namedJobs(first)
	f.headers = func() headerList {
		return headerList{{Key: batch.HeaderScheduleCancel, Value: next()[1].Value}}
	}
	return b.fill(ctx, t, topic, f)
}

// runStuckJob writes jobs to a queue without workers, whose first job thus stays unfinished.
func (b *bench) runStuckJob(ctx context.Context, t *target, ids int) error {
	if err := t.createQueue(ctx); err != nil {
		return fmt.Errorf("create the queue: %w", err)
	}
	err := b.fillNamed(ctx, t, driverQueue, fillSpec{records: ids, size: jobBytes, evenly: true})
	return errors.Join(err, b.recordMemory(t, ""))
}
