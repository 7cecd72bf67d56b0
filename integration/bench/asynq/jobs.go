package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
)

const taskType = "bench"

// pollEvery replaces asynq's defaults, with which a server looks for due jobs every 5 s, and for
// ready jobs every second.
const pollEvery = 20 * time.Millisecond

// enqueue adds jobs until it has added l.jobs or l.seconds have passed. asynq has no bulk API, so
// enqueue makes concurrent calls, which share the syncs of Redis. dueOf may be nil.
func enqueue(l load, dueOf func(index int) time.Time) (result, error) {
	client := asynq.NewClient(asynq.RedisClientOpt{Addr: l.addr, PoolSize: l.producers})
	defer client.Close()
	if err := client.Ping(); err != nil {
		return result{}, err
	}
	var next, added atomic.Int64
	var producers sync.WaitGroup
	errs, began := make([]error, l.producers), time.Now()
	for p := range errs {
		producers.Go(func() {
			for errs[p] == nil && time.Since(began).Seconds() < l.seconds {
				index := int(next.Add(1)) - 1
				if index >= l.jobs {
					return
				}
				_, errs[p] = client.Enqueue(newTask(l, index, dueOf))
				added.Add(1)
			}
		})
	}
	producers.Wait()
	return result{Jobs: int(added.Load()), Elapsed: time.Since(began)}, errors.Join(errs...)
}

// newTask puts the due time of a delayed job before its payload. asynq truncates that time to a
// second, and would start the job early, so it gets the time rounded up.
func newTask(l load, index int, dueOf func(int) time.Time) *asynq.Task {
	if dueOf == nil {
		return asynq.NewTask(taskType, []byte(l.payload))
	}
	due := dueOf(index)
	payload := append(binary.BigEndian.AppendUint64(nil, uint64(due.UnixMilli())), l.payload...)
	roundedUp := due.Add(time.Second - 1).Truncate(time.Second)
	return asynq.NewTask(taskType, payload, asynq.ProcessAt(roundedUp))
}

// start is one job as its handler saw it.
type start struct {
	at      time.Time
	payload []byte
}

// runJobs runs servers until l.jobs jobs have run. It fails if a job runs twice. A server fetches
// one job at a time, and each fetch waits for a sync, so only several servers can keep Redis busy.
func runJobs(l load) (starts []start, err error) {
	var mu sync.Mutex
	seen, finished := map[string]bool{}, make(chan struct{})
	handler := asynq.HandlerFunc(func(ctx context.Context, task *asynq.Task) error {
		at := time.Now()
		id, _ := asynq.GetTaskID(ctx)
		mu.Lock()
		defer mu.Unlock()
		if seen[id] {
			err = fmt.Errorf("job %s ran twice", id)
		}
		seen[id], starts = true, append(starts, start{at, task.Payload()})
		if len(starts) == l.jobs {
			close(finished)
		}
		return nil
	})
	servers := make([]*asynq.Server, l.workers)
	for i := range servers {
		// The extra connections are for the server's fetches and its background work.
		servers[i] = asynq.NewServer(asynq.RedisClientOpt{Addr: l.addr, PoolSize: l.concurrency + 4},
			asynq.Config{
				Concurrency: l.concurrency, LogLevel: asynq.WarnLevel,
				TaskCheckInterval: pollEvery, DelayedTaskCheckInterval: pollEvery,
			})
		if err := servers[i].Start(handler); err != nil {
			return nil, err
		}
	}
	<-finished
	var stopping sync.WaitGroup
	for _, s := range servers {
		stopping.Go(s.Shutdown)
	}
	stopping.Wait()
	return starts, err
}

// work processes the jobs that enqueue has added, and times all but their first and last tenth.
// asynq does not report when Redis has confirmed a job. It starts the next job only then, so starts
// have the same rate as confirmations.
func work(l load) (result, error) {
	starts, err := runJobs(l)
	if err != nil {
		return result{}, err
	}
	first := l.jobs / 10
	last := l.jobs - first - 1
	return result{Jobs: last - first, Elapsed: starts[last].at.Sub(starts[first].at)}, nil
}

// delay adds delayed jobs that become due at l.rate, and measures how late each one starts.
func delay(l load) (r result, _ error) {
	first := time.Now().Add(time.Duration(l.lead * float64(time.Second))).UnixMilli()
	dueOf := func(index int) time.Time { return time.UnixMilli(first + int64(index*1000/l.rate)) }
	if _, err := enqueue(l, dueOf); err != nil {
		return r, err
	}
	if by := time.Since(dueOf(0)); by > 0 {
		return result{Overran: by}, nil
	}
	starts, err := runJobs(l)
	for _, s := range starts {
		r.Late = append(r.Late, s.at.Sub(time.UnixMilli(int64(binary.BigEndian.Uint64(s.payload)))))
	}
	return r, err
}
