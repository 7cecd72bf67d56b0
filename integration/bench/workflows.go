package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The drivers of the workflow rows are the caller and the worker in one process. A command prints
// an empty driverResult after its warm-up, and one after each measurement. It then stays alive
// until SIGTERM, so that its CPU time can be read.
//
//	runs      has --producers callers each start a run of three steps and await its result, again
//	          and again. The warm-up and the measurement each take --seconds, or longer if
//	          the callers have not yet completed three runs each
//
// Only integration/bench/bullmq/chronos.js has these commands:
//
//	steps     measures runs with --jobs steps, and then one with ten times as many
//	children  does the same with children
//	failover  waits for the end of its input, and then awaits --producers new runs of three steps

// The metrics of the workflow rows.
const (
	metricTotalCPU  = "total CPU"
	metricCPUGrowth = "growth of the total CPU"
	metricIdleCPU   = "idle CPU beyond the empty server's"
	metricCompleted = "until all complete"
)

const (
	runsInFlight = 64
	// runsPerList is the most that a request can start, receive or commit.
	runsPerList = 1000
	// timeoutPerRun extends the timeout of a row for each run that it puts to sleep.
	timeoutPerRun = time.Millisecond
)

func (b *bench) workflowRows() []row {
	const bullMQGoal, engineGoal, memoryGoal, idleGoal = 0.666, 0.2, 300e6, 0.005
	short := func(callers int, goals ...goal) row {
		return row{
			name: fmt.Sprintf("three steps, %d in flight", callers), run: bind(b.runShortRuns, callers),
			with:  []string{brokersName, pythonName, bullMQName, dbosName, temporalName},
			fresh: true, goals: goals,
		}
	}
	growth := func(command string) row {
		return row{
			name: fmt.Sprintf("growth from %d %s", b.workflows.calls, command), fresh: true,
			run: bind(b.runGrowth, command), goals: []goal{absolute(metricCPUGrowth, 12)},
		}
	}
	sleeping := formatCount(float64(b.workflows.sleeping)) + " sleeping runs"
	loading := time.Duration(b.workflows.sleeping) * timeoutPerRun
	return []row{
		short(runsInFlight, relative(metricTotalCPU, bullMQGoal, bullMQName),
			relative(metricTotalCPU, engineGoal, dbosName),
			relative(metricTotalCPU, engineGoal, temporalName)),
		short(1), growth("children"), growth("steps"),
		{
			name: "at rest with " + sleeping, run: b.runSleeping, fresh: true, once: true,
			extraTime: loading, goals: []goal{
				absolute(metricResident, memoryGoal), absolute(metricIdleCPU, idleGoal),
			},
		},
		{
			name: "failover beside " + sleeping, run: b.runWorkflowFailover, fresh: true, once: true,
			brokers: clusterSize, extraTime: loading, goals: []goal{absolute(metricCompleted, 5)},
		},
	}
}

func (b *bench) runShortRuns(ctx context.Context, t *target, callers int) error {
	d, err := b.startDriver(ctx, t, "runs", "--seconds", b.seconds, "--producers", callers)
	if err != nil {
		return err
	}
	r, used, err := d.measure(t)
	if err = d.stop(err); err != nil {
		return err
	}
	runs := float64(r.Jobs)
	b.record(metricTotalCPU, (used.cpu+used.client).Seconds()/runs, unitMicros)
	b.record("client CPU", used.client.Seconds()/runs, unitMicros)
	b.recordThroughput(sample{records: runs, elapsed: r.Elapsed, used: used})
	slices.Sort(r.Late)
	b.recordLatency(summarize(r.Late))
	return nil
}

// runGrowth compares the CPU time of a run with that of one which is ten times as large.
func (b *bench) runGrowth(ctx context.Context, t *target, command string) error {
	d, err := b.startDriver(ctx, t, command, "--jobs", b.workflows.calls)
	if err != nil {
		return err
	}
	var perRun []float64
	for _, size := range []string{"small", "large"} {
		r, used, err := d.measure(t)
		if err != nil {
			return d.stop(err)
		}
		cpu := (used.cpu + used.client).Seconds() / float64(r.Jobs)
		perRun = append(perRun, cpu)
		b.record(metricTotalCPU+", "+size, cpu, unitTime)
		b.record(metricCPU+", "+size, used.cpu.Seconds()/float64(r.Jobs), unitTime)
	}
	b.record(metricCPUGrowth, perRun[1]/perRun[0], unitRatio)
	return d.stop(nil)
}

func (b *bench) runSleeping(ctx context.Context, t *target) error {
	window := max(2*b.settleTime(), b.length())
	idleCores := func(pause time.Duration) (float64, error) {
		pauseErr := wait(ctx, pause)
		used, err := t.usedDuring(func() error { return wait(ctx, window) })
		return used.cpu.Seconds() / used.wall.Seconds(), cmp.Or(pauseErr, err)
	}
	empty, err := idleCores(time.Second)
	if err = errors.Join(err, b.recordMemory(t, ", empty")); err != nil {
		return err
	}
	if err := b.putToSleep(ctx, t); err != nil {
		return err
	}
	// A new server's first scrub begins after a minute, and the next one a week later.
	err = poll(ctx, func() (bool, error) {
		finished, _ := sumMetric(t.nodes(), "chronos_scrub_finished_timestamp_seconds")
		return finished > 0, nil
	})
	if err != nil {
		return err
	}
	loaded, err := idleCores(window)
	b.record("idle CPU, empty", empty, unitPercent)
	b.record("idle CPU", loaded, unitPercent)
	b.record(metricIdleCPU, max(loaded-empty, 0), unitPercent)
	return errors.Join(err, b.recordMemory(t, ""))
}

// runWorkflowFailover kills the broker that leads the metadata and a third of the queue, and that
// the driver tries first. The new runs are so many that some belong to that third.
func (b *bench) runWorkflowFailover(ctx context.Context, t *target) error {
	if err := b.putToSleep(ctx, t.brokers[0]); err != nil {
		return err
	}
	l, err := t.awaitStable(ctx, driverQueue)
	if err != nil {
		return err
	}
	node, err := l.victim(true)
	if err != nil {
		return err
	}
	rotated := *t
	rotated.brokers = slices.Concat(t.brokers[node-1:], t.brokers[:node-1])
	d, err := b.startDriver(ctx, &rotated, "failover", "--producers", runsInFlight)
	if err != nil {
		return err
	}
	began := time.Now()
	t.brokers[node-1].Kill()
	if err = d.input.Close(); err == nil {
		_, err = d.next()
	}
	b.recordTime(metricCompleted, time.Since(began))
	return d.stop(err)
}

type object = map[string]any

// putToSleep creates the drivers' queue, and fills it with runs that sleep for days.
func (b *bench) putToSleep(ctx context.Context, t *target) error {
	const loaders = 4
	queue := object{"name": driverQueue, "workflows": true}
	if err := t.call(ctx, "queues", queue, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	total, began := b.workflows.sleeping, time.Now()
	var lists atomic.Int64
	var all sync.WaitGroup
	for range loaders {
		all.Go(func() {
			for ctx.Err() == nil {
				first := int(lists.Add(1)-1) * runsPerList
				if first >= total {
					return
				}
				if err := t.startAndSuspend(ctx, first, min(runsPerList, total-first)); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	b.record("put to sleep", float64(total)/time.Since(began).Seconds(), unitRate)
	return context.Cause(ctx)
}

// startAndSuspend starts some runs, and then takes the first turn of as many.
func (t *target) startAndSuspend(ctx context.Context, first, count int) error {
	const week = 7 * 24 * time.Hour
	var starts []object
	for i := range count {
		id := "invoice-" + strconv.Itoa(first+i)
		starts = append(starts, object{"op": "start", "id": id, "workflow": "sleeper", "data": first + i})
	}
	if err := t.callForList(ctx, "queues/{}/runs", "requests", starts); err != nil {
		return err
	}
	for count > 0 {
		var got struct {
			Jobs []struct {
				Receipt string
				Run     struct {
					ID, Revision string
					Inputs       int
				}
			}
		}
		poll := object{"runs": true, "max": count, "wait": "1s"}
		if err := t.call(ctx, "shares/"+driverQueue+"/receive", poll, &got); err != nil {
			return err
		}
		var commits []object
		timers := []object{{"call": "sleep", "name": "term", "after_ms": week.Milliseconds()}}
		for _, j := range got.Jobs {
			commits = append(commits, object{
				"receipt": j.Receipt, "id": j.Run.ID, "revision": j.Run.Revision, "inputs": j.Run.Inputs,
				"suspend": object{"timers": timers},
			})
		}
		if err := t.callForList(ctx, "shares/{}/commit", "commits", commits); err != nil {
			return err
		}
		count -= len(commits)
	}
	return nil
}

// callForList posts a list, and fails unless each entry is done. In the path, {} is the queue.
func (t *target) callForList(ctx context.Context, path, field string, entries []object) error {
	if len(entries) == 0 {
		return nil
	}
	path = strings.Replace(path, "{}", driverQueue, 1)
	var got struct {
		Results []struct{ Result, Detail string }
	}
	err := t.call(ctx, path, object{field: entries}, &got)
	for _, r := range got.Results {
		if r.Result != "done" {
			return fmt.Errorf("%s: an entry has the result %q: %s", path, r.Result, r.Detail)
		}
	}
	return err
}
