package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Parameters of the job queue workloads.
const (
	jobBytes = 100
	// jobDueRate is low enough that every peer keeps up with the delayed jobs.
	jobDueRate = 1000
	// jobDueMembers leaves a member waiting in a fetch while others acknowledge.
	jobDueMembers = 4
	// peerJobRate sizes the backlog of a peer, and peerAcceptMin the lead time of its delayed jobs.
	peerJobRate, peerJobsMin, peerAcceptMin = 20_000, 1000, 5000
	orderedKeys                             = 100_000
	// httpJobRate sizes the backlog of the HTTP worker.
	httpJobRate = 60_000
)

// jobRows compares share groups with the job queues on Redis, and ordering by key with none.
func (b *bench) jobRows() []row {
	const leadGoal, httpGoal, orderedGoal = 5, 2, 0.5
	peers := []string{bullMQName, asynqName}
	return []row{
		{name: "enqueue", run: b.runEnqueue, with: peers, fresh: true},
		{
			name: "work off a backlog", run: b.runJobs, with: peers, fresh: true,
			goals: []goal{
				relative(metricRate, leadGoal, bullMQName), relative(metricRate, leadGoal, asynqName),
			},
		},
		{
			name: "lateness at " + unitRate.format(jobDueRate), with: peers, fresh: true,
			run: bind(b.runJobLateness, b.dueAt(jobDueRate)),
		},
		{
			name: "over HTTP, a Node.js worker", run: b.runHTTPWorker, fresh: true,
			with:  []string{bullMQName},
			goals: []goal{relative(metricRate, httpGoal, bullMQName)},
		},
		{
			name: "over HTTP, 64 callers enqueue single jobs", run: b.runSingleEnqueue, fresh: true,
			with: []string{bullMQName},
		},
		{
			name: "ordered by " + formatCount(orderedKeys) + " keys", run: b.runOrdered, fresh: true,
			with:  []string{unorderedName},
			goals: []goal{relative(metricRate, orderedGoal, unorderedName)},
		},
	}
}

func (b *bench) runEnqueue(ctx context.Context, t *target) error {
	if t.kind != kindRedis {
		return b.runProduce(ctx, t, plainCase(jobBytes, sharePartitions))
	}
	r, used, err := b.callDriver(ctx, t, "enqueue", "--seconds", (b.warmUp() + b.length()).Seconds())
	b.recordThroughput(sample{records: float64(r.Jobs), elapsed: r.Elapsed, used: used})
	return err
}

// runJobs measures workers that do nothing, on a backlog that was just enqueued.
func (b *bench) runJobs(ctx context.Context, t *target) error {
	if t.kind != kindRedis {
		return b.runShare(ctx, t, shareCase{backlog: justWritten, size: jobBytes})
	}
	jobs := max(int(peerJobRate*b.seconds), peerJobsMin)
	if _, _, err := b.callDriver(ctx, t, "enqueue", "--jobs", jobs); err != nil {
		return err
	}
	return b.workOff(ctx, t, jobs)
}

// workOff measures the driver's workers on a backlog.
func (b *bench) workOff(ctx context.Context, t *target, jobs int) error {
	flushDisk()
	r, used, err := b.callDriver(ctx, t, "work", "--jobs", jobs)
	b.record(metricRate, sample{records: float64(r.Jobs), elapsed: r.Elapsed}.rate(), unitRate)
	b.recordCPU(used, float64(jobs)) // The CPU time also covers the jobs that are not timed.
	return err
}

// runHTTPWorker compares a Node.js process that pulls jobs over HTTP with BullMQ's worker.
func (b *bench) runHTTPWorker(ctx context.Context, t *target) error {
	if t.kind == kindRedis {
		return b.runJobs(ctx, t)
	}
	f := fillSpec{records: max(int(httpJobRate*b.seconds), peerJobsMin), size: jobBytes, evenly: true}
	if err := t.createQueue(ctx); err != nil {
		return err
	}
	if err := b.fill(ctx, t, driverQueue, f); err != nil {
		return err
	}
	return b.workOff(ctx, t, f.records)
}

// runSingleEnqueue measures callers in one Node.js process that each wait for one job at a time.
func (b *bench) runSingleEnqueue(ctx context.Context, t *target) error {
	if t.kind != kindRedis {
		if err := t.createQueue(ctx); err != nil {
			return err
		}
	}
	r, used, err := b.callDriver(ctx, t, "add", "--seconds", (b.warmUp() + b.length()).Seconds())
	b.recordThroughput(sample{records: float64(r.Jobs), elapsed: r.Elapsed, used: used})
	return err
}

// createQueue creates the drivers' queue with the defaults that a user gets.
func (t *target) createQueue(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, t.launch.Binary, "queue", "create", driverQueue,
		"--bootstrap", t.addr)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func (b *bench) runOrdered(ctx context.Context, t *target) error {
	return b.runShare(ctx, t, shareCase{
		backlog: justWritten, size: jobBytes, keys: orderedKeys, isOrdered: t.name != unorderedName,
	})
}

// runJobLateness measures how long after their due time delayed jobs start in a worker. The run
// fails if a job starts early.
func (b *bench) runJobLateness(ctx context.Context, t *target, l dueLoad) error {
	measure := b.shareLateness
	l.lead = leadFor(l.records, acceptMin)
	if t.kind == kindRedis {
		measure, l.lead = b.peerLateness, leadFor(l.records, peerAcceptMin)
	}
	late, err := retryOverrun(l,
		func(l dueLoad) ([]time.Duration, error) { return measure(ctx, t, l) })
	if err != nil {
		return err
	}
	slices.Sort(late)
	if len(late) != l.records {
		return fmt.Errorf("%d of %d jobs have started", len(late), l.records)
	}
	if late[0] < 0 {
		return fmt.Errorf("a job has started %s early", -late[0])
	}
	b.recordLatency(summarize(late))
	return nil
}

func (b *bench) peerLateness(ctx context.Context, t *target, l dueLoad) ([]time.Duration, error) {
	r, _, err := b.callDriver(ctx, t, "delay", "--jobs", l.records, "--rate", l.rate,
		"--lead", l.lead.Seconds())
	if err == nil && r.Overran > 0 { // The next try needs an empty queue.
		if err = errors.Join(killAndRemove(t), os.Mkdir(t.dir, 0o755), t.start()); err == nil {
			err = overrun{r.Overran}
		}
	}
	return r.Late, err
}

func (b *bench) shareLateness(
	ctx context.Context, t *target, l dueLoad,
) (late []time.Duration, _ error) {
	topic, err := t.newShareTopic(ctx, 1, 0)
	if err != nil {
		return nil, err
	}
	g, err := joinShareGroup(t, topic, jobDueMembers)
	if err != nil {
		return nil, err
	}
	defer g.close()
	if err := g.awaitAssigned(ctx, 1); err != nil {
		return nil, err
	}
	first := time.Now().Add(l.lead).UnixMilli()
	if err := b.fillDue(ctx, t, topic, l, first); err != nil {
		return nil, err
	}
	if by := time.Since(time.UnixMilli(first)); by > 0 {
		return nil, cmp.Or[error](t.deleteTopic(ctx, topic), overrun{by})
	}
	var mu sync.Mutex
	seen := newSeenOnce(1, l.records)
	err = g.consume(ctx, l.records, func(r *kgo.Record) error {
		d, err := lateness(r, time.Now())
		mu.Lock()
		defer mu.Unlock()
		late = append(late, d)
		return cmp.Or(err, seen.add(r.Partition, r.Offset))
	}, func(int) error { return nil })
	return late, err
}
