package replication

import (
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// worker runs one kind of background job for the partitions that request it, so that producers do
// not wait for the job. By default it runs the jobs sequentially on one goroutine, which the
// Manager owns.
type worker struct {
	m    *Manager
	name string // names the job in log messages
	job  func(p *partition.Partition, quit <-chan struct{}) error
	wake chan struct{} // capacity 1
	// isConcurrent runs each partition's job on its own goroutine, so that a job that waits for
	// another broker does not delay the others.
	isConcurrent bool
	quit         chan struct{}
	done         sync.WaitGroup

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
		m: m, name: name, job: job, wake: make(chan struct{}, 1), quit: make(chan struct{}),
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
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// hasRequests reports whether any job is queued.
func (w *worker) hasRequests() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.requested) > 0
}

func (w *worker) start() {
	if w.m.o.Manual {
		return
	}
	// stop ends this goroutine and waits for it.
	w.done.Go(w.run)
}

// stop ends the goroutines. The caller must interrupt the index first, because a job may be waiting
// in it for disk space.
func (w *worker) stop() {
	close(w.quit)
	w.done.Wait()
}

// workRetry is the retry interval after a transient error, such as a full disk.
const workRetry = time.Second

func (w *worker) run() {
	retry := w.m.o.Clock.NewTimer(workRetry)
	retry.Stop()
	defer retry.Stop()
	for {
		select {
		case <-w.quit:
			return
		case <-w.wake:
		case <-retry.C():
		}
		if w.isConcurrent {
			w.serveConcurrently()
		} else if !w.serveRequests() {
			retry.Reset(workRetry)
		}
	}
}

// serveConcurrently starts the queued job of each partition that is not already running one.
func (w *worker) serveConcurrently() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range w.mu.requested {
		if _, isBusy := w.mu.busy[p]; !isBusy {
			delete(w.mu.requested, p)
			w.mu.busy[p] = struct{}{}
			w.done.Go(func() { w.serveOne(p) }) // It ends with quit, and stop waits for it.
		}
	}
}

// concurrentRetry is the retry interval of a concurrent job, for example when another broker did
// not respond.
const concurrentRetry = 100 * time.Millisecond

func (w *worker) serveOne(p *partition.Partition) {
	for failures := 1; ; failures++ {
		err := w.job(p, w.quit)
		if err != nil && (!partition.IsTransient(err) || failures == int(workRetry/concurrentRetry)) {
			p.JobFailed(w.name, err)
		}
		if !partition.IsTransient(err) {
			break
		}
		pause := w.m.o.Clock.NewTimer(concurrentRetry)
		select {
		case <-w.quit:
			pause.Stop()
			return
		case <-pause.C():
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
		err := w.job(p, w.quit)
		select {
		case <-w.quit:
			return true // Closing the partition, or the next start, does the remaining work.
		default:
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
