package replication

import (
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// worker does one kind of job for the partitions that ask for it, one after the other, so that
// producers do not wait for it. One goroutine, owned by Manager.
type worker struct {
	m    *Manager
	what string // for the log, as in "saving message ids"
	job  func(p *partition.Partition, quit <-chan struct{}) error
	wake chan struct{} // capacity 1
	// isApart gives each job a goroutine: one that waits for another broker must hold up no other.
	isApart bool
	quit    chan struct{}
	done    sync.WaitGroup

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		wanted map[*partition.Partition]struct{} // bounded by the number of partitions
		busy   map[*partition.Partition]struct{} // with a goroutine
	}
}

func newWorker(
	m *Manager, what string, job func(p *partition.Partition, quit <-chan struct{}) error,
) *worker {
	w := &worker{
		m: m, what: what, job: job, wake: make(chan struct{}, 1), quit: make(chan struct{}),
	}
	w.mu.wanted = map[*partition.Partition]struct{}{}
	w.mu.busy = map[*partition.Partition]struct{}{}
	return w
}

// want notes that a partition has a job. It never blocks.
func (w *worker) want(p *partition.Partition) {
	w.mu.Lock()
	w.mu.wanted[p] = struct{}{}
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// isWanted says whether a partition has a job.
func (w *worker) isWanted() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.wanted) > 0
}

func (w *worker) start() {
	if w.m.o.Manual {
		return
	}
	// Stopped and waited for by stop.
	w.done.Go(w.run)
}

// stop may be called only when the index waits for space no more.
func (w *worker) stop() {
	close(w.quit)
	w.done.Wait()
}

// workRetry is the pause after a job that a full disk has stopped.
const workRetry = time.Second

func (w *worker) run() {
	again := w.m.o.Clock.NewTimer(workRetry)
	again.Stop()
	defer again.Stop()
	for {
		select {
		case <-w.quit:
			return
		case <-w.wake:
		case <-again.C():
		}
		if w.isApart {
			w.serveApart()
		} else if !w.serveWanted() {
			again.Reset(workRetry)
		}
	}
}

// serveApart begins the jobs of partitions that are not at one.
func (w *worker) serveApart() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range w.mu.wanted {
		if _, isBusy := w.mu.busy[p]; !isBusy {
			delete(w.mu.wanted, p)
			w.mu.busy[p] = struct{}{}
			w.done.Go(func() { w.serveOne(p) }) // It ends with quit, and stop waits for it.
		}
	}
}

// apartRetry is the pause after a job that another broker has not answered.
const apartRetry = 100 * time.Millisecond

func (w *worker) serveOne(p *partition.Partition) {
	for failures := 1; ; failures++ {
		err := w.job(p, w.quit)
		if err != nil && (!partition.IsTransient(err) || failures == int(workRetry/apartRetry)) {
			p.JobFailed(w.what, err)
		}
		if !partition.IsTransient(err) {
			break
		}
		pause := w.m.o.Clock.NewTimer(apartRetry)
		select {
		case <-w.quit:
			pause.Stop()
			return
		case <-pause.C():
		}
	}
	w.mu.Lock()
	delete(w.mu.busy, p)
	_, again := w.mu.wanted[p]
	w.mu.Unlock()
	if again {
		w.want(p)
	}
}

// serveWanted serves every partition that asked. It reports false if one has to be tried again.
func (w *worker) serveWanted() (done bool) {
	w.mu.Lock()
	wanted := w.mu.wanted
	w.mu.wanted = map[*partition.Partition]struct{}{}
	w.mu.Unlock()
	done = true
	for p := range wanted {
		err := w.job(p, w.quit)
		select {
		case <-w.quit:
			return true // What is left is done when its partition is closed, or by the next start.
		default:
		}
		if err == nil {
			continue
		}
		p.JobFailed(w.what, err)
		if partition.IsTransient(err) {
			done = false
			w.mu.Lock()
			w.mu.wanted[p] = struct{}{}
			w.mu.Unlock()
		}
	}
	return done
}
