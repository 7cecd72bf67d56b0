package upkeep

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Worker runs one kind of background job for the partitions that request it, so that producers do
// not wait for the job. By default it runs the jobs sequentially on one goroutine.
type Worker struct {
	clock clock.Clock
	Name  string // names the job in log messages
	job   func(p *partition.Partition, quit <-chan struct{}) error
	wake  task.Signal
	// IsConcurrent runs each partition's job on its own goroutine, so that a job that waits for
	// another broker does not delay the others. Set it before Start.
	IsConcurrent bool
	tasks        *task.Group

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		requested map[*partition.Partition]struct{} // partitions with a queued job
		busy      map[*partition.Partition]struct{} // partitions whose job has a goroutine
	}
}

// NewWorker returns a worker that has not been started.
func NewWorker(
	c clock.Clock, name string, job func(p *partition.Partition, quit <-chan struct{}) error,
) *Worker {
	w := &Worker{
		clock: c, Name: name, job: job, wake: task.NewSignal(), tasks: task.NewGroup(),
	}
	w.mu.requested = map[*partition.Partition]struct{}{}
	w.mu.busy = map[*partition.Partition]struct{}{}
	return w
}

// Request queues the job for p. It never blocks.
func (w *Worker) Request(p *partition.Partition) {
	w.mu.Lock()
	w.mu.requested[p] = struct{}{}
	w.mu.Unlock()
	w.wake.Notify()
}

// HasRequests reports whether any job is queued.
func (w *Worker) HasRequests() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.requested) > 0
}

// Start serves the requests until Stop.
func (w *Worker) Start() { w.tasks.Loop(w.clock, task.UntilWoken, w.wake, w.step) }

// Stop interrupts the jobs, and waits for them.
func (w *Worker) Stop() { w.tasks.Stop() }

// workRetry is the retry interval after a transient error, such as a full disk.
const workRetry = time.Second

func (w *Worker) step() (pause time.Duration) {
	if w.IsConcurrent {
		w.serveConcurrently()
	} else if !w.ServeRequests() {
		return workRetry
	}
	return task.UntilWoken
}

// serveConcurrently starts the queued job of each partition that is not already running one.
func (w *Worker) serveConcurrently() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range w.mu.requested {
		if _, isBusy := w.mu.busy[p]; !isBusy {
			delete(w.mu.requested, p)
			w.mu.busy[p] = struct{}{}
			w.tasks.Go(func() { w.serveOne(p) })
		}
	}
}

// concurrentRetry is the retry interval of a concurrent job, for example when another broker did
// not respond.
const concurrentRetry = 100 * time.Millisecond

func (w *Worker) serveOne(p *partition.Partition) {
	for failures := 1; ; failures++ {
		err := w.job(p, w.tasks.Done())
		if err != nil && (!partition.IsTransient(err) || failures == int(workRetry/concurrentRetry)) {
			p.JobFailed(w.Name, err)
		}
		if !partition.IsTransient(err) {
			break
		}
		if !task.Sleep(w.clock, concurrentRetry, w.tasks.Done()) {
			return
		}
	}
	w.mu.Lock()
	delete(w.mu.busy, p)
	_, retry := w.mu.requested[p]
	w.mu.Unlock()
	if retry {
		w.Request(p)
	}
}

// ServeRequests runs all queued jobs. It returns false if a job must be retried.
func (w *Worker) ServeRequests() (done bool) {
	w.mu.Lock()
	requested := w.mu.requested
	w.mu.requested = map[*partition.Partition]struct{}{}
	w.mu.Unlock()
	done = true
	for p := range requested {
		err := w.job(p, w.tasks.Done())
		if task.IsClosed(w.tasks.Done()) {
			return true // Closing the partition, or the next start, does the remaining work.
		}
		if err == nil {
			continue
		}
		p.JobFailed(w.Name, err)
		if partition.IsTransient(err) {
			done = false
			w.mu.Lock()
			w.mu.requested[p] = struct{}{}
			w.mu.Unlock()
		}
	}
	return done
}
