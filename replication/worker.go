package replication

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// worker runs one kind of background job for the partitions that request it, so that producers do
// not wait for the job. By default it runs the jobs sequentially on one goroutine, which the
// Manager owns.
type worker struct {
	m    *Manager
	name string // names the job in log messages
	job  func(p *partition.Partition, quit <-chan struct{}) error
	wake task.Signal
	// isConcurrent runs each partition's job on its own goroutine, so that a job that waits for
	// another broker does not delay the others.
	isConcurrent bool
	tasks        *task.Group

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		requested map[*partition.Partition]struct{} // partitions with a queued job
		busy      map[*partition.Partition]struct{} // partitions whose job has a goroutine
	}
}

func newWorker(
	m *Manager, name string, job func(p *partition.Partition, quit <-chan struct{}) error,
) *worker {
	w := &worker{
		m: m, name: name, job: job, wake: task.NewSignal(), tasks: task.NewGroup(),
	}
	w.mu.requested = map[*partition.Partition]struct{}{}
	w.mu.busy = map[*partition.Partition]struct{}{}
	return w
}

// request queues the job for p. It never blocks.
func (w *worker) request(p *partition.Partition) {
	w.mu.Lock()
	w.mu.requested[p] = struct{}{}
	w.mu.Unlock()
	w.wake.Notify()
}

// hasRequests reports whether any job is queued.
func (w *worker) hasRequests() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.requested) > 0
}

func (w *worker) start() {
	if !w.m.o.Manual {
		w.tasks.Loop(w.m.o.Clock, task.UntilWoken, w.wake, w.step)
	}
}

// workRetry is the retry interval after a transient error, such as a full disk.
const workRetry = time.Second

func (w *worker) step() (pause time.Duration) {
	if w.isConcurrent {
		w.serveConcurrently()
	} else if !w.serveRequests() {
		return workRetry
	}
	return task.UntilWoken
}

// serveConcurrently starts the queued job of each partition that is not already running one.
func (w *worker) serveConcurrently() {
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

func (w *worker) serveOne(p *partition.Partition) {
	for failures := 1; ; failures++ {
		err := w.job(p, w.tasks.Done())
		if err != nil && (!partition.IsTransient(err) || failures == int(workRetry/concurrentRetry)) {
			p.JobFailed(w.name, err)
		}
		if !partition.IsTransient(err) {
			break
		}
		if !task.Sleep(w.m.o.Clock, concurrentRetry, w.tasks.Done()) {
			return
		}
	}
	w.mu.Lock()
	delete(w.mu.busy, p)
	_, retry := w.mu.requested[p]
	w.mu.Unlock()
	if retry {
		w.request(p)
	}
}

// serveRequests runs all queued jobs. It returns false if a job must be retried.
func (w *worker) serveRequests() (done bool) {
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
		p.JobFailed(w.name, err)
		if partition.IsTransient(err) {
			done = false
			w.mu.Lock()
			w.mu.requested[p] = struct{}{}
			w.mu.Unlock()
		}
	}
	return done
}
