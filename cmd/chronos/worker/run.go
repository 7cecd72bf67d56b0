package worker

import (
	"cmp"
	"context"
	"io"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/singleflight"

	"github.com/chronosdb/chronosdb/log/clock"
)

// ConcurrencyMax limits Options.Concurrency. A renewal of that many locks fits into one request.
const ConcurrencyMax = 4096

// never is a time that does not come.
const never time.Duration = math.MaxInt64

// Options configures a worker. All fields except Count, the durations and the flags are required.
type Options struct {
	Client      *kgo.Client // created with ClientOption
	Clock       clock.Clock
	Group       string
	Topics      []string // without duplicates
	Handler     Handler
	Concurrency int           // the number of slots
	Timeout     time.Duration // how long a handler may run, or 0 for no limit
	Count       int64         // number of deliveries after which the worker stops, or 0 for no limit
	HasNoBrake  bool          // makes the worker ignore Result.Outage
	// FollowsQueue replaces Timeout with the time limit of the group, if that is a queue.
	FollowsQueue bool
	// StopsCancelled aborts a running job when a renewal shows that it has been cancelled.
	StopsCancelled bool
	// DeliveryLimit returns the group's delivery limit, or 0 if it cannot find out.
	DeliveryLimit func(context.Context) int
	// Signals stops the worker. The first signal lets the running jobs finish, and a second one aborts
	// them.
	Signals <-chan os.Signal
	Log     io.Writer
}

// moment is the time of one pass of the main loop, on the Clock.Elapsed scale.
type moment struct {
	now  time.Duration
	next time.Duration // the earliest future time that the pass has asked about
}

// isDue reports whether t has come. If not, the main loop makes another pass at t.
func (m *moment) isDue(t time.Duration) bool {
	if t > m.now {
		m.next = min(m.next, t)
	}
	return t <= m.now
}

// worker is the state of the main loop.
type worker struct {
	Options
	moment
	routes
	cluster cluster

	events      chan func()   // functions for the main loop to call
	done        chan struct{} // closed when the main loop has ended
	starts      chan *job     // jobs for the slots' goroutines
	goroutines  sync.WaitGroup
	limitLookup singleflight.Group
	isBraking   atomic.Bool // for the heartbeats

	sessions   []*session
	latest     map[recordID]*job // the latest delivery of each record that has a slot
	brake      brake
	delivered  int64
	hasStarted bool
	troubles   map[any]*trouble // by source: a session, or one of the source constants

	signals     int
	isAnnounced bool // whether the worker has said that it is stopping
	fatal       error
}

func newWorker(o Options, c cluster) *worker {
	return &worker{
		Options: o, cluster: c, latest: map[recordID]*job{}, troubles: map[any]*trouble{},
		events: make(chan func(), o.Concurrency), starts: make(chan *job, o.Concurrency),
		done: make(chan struct{}),
	}
}

// Run processes jobs until it is signaled or reaches o.Count, and then leaves the group. Once it
// has reached a server, it retries all transient errors. The context applies to the requests; use
// o.Signals for a graceful stop. An error that concerns one topic is a *TopicError.
func Run(ctx context.Context, o Options) error { return newWorker(o, newMember(&o)).run(ctx) }

func (w *worker) run(ctx context.Context) error {
	first, err := w.metadata(ctx, anyBroker, requestTimeout)
	if err == nil {
		err = w.adopt(first)
	}
	if err != nil {
		return err
	}
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() { w.sendHeartbeats(ctx) })
	working, cancel := context.WithCancel(ctx)
	for range w.Concurrency {
		w.goroutines.Go(func() { w.serveSlot(working) })
	}
	w.loop(working)
	close(w.done)
	close(w.starts)
	heartbeats.Wait() // Cancelling a request for metadata would close their connection.
	cancel()
	w.goroutines.Wait()
	w.leave(ctx)
	return w.fatal
}

// post makes the main loop call f, unless the loop has ended.
func (w *worker) post(f func()) {
	select {
	case w.events <- f:
	case <-w.done:
	}
}

func (w *worker) loop(ctx context.Context) {
	timer := w.Clock.NewTimer(0)
	defer timer.Stop()
	for cancelled := ctx.Done(); ; {
		event := func() {}
		select {
		case event = <-w.events:
		case <-w.Signals:
			event = w.handleSignal
		case <-cancelled:
			cancelled = nil
		case <-timer.C():
		}
		w.apply(event)
		// Only this goroutine receives, so these values are certain to be there.
		for range len(w.events) {
			w.apply(<-w.events)
		}
		for range len(w.Signals) {
			<-w.Signals
			w.handleSignal()
		}
		w.stop(ctx.Err())
		w.moment = moment{now: w.Clock.Elapsed(), next: never}
		w.step(ctx)
		if w.isStopping() && !slices.ContainsFunc(w.sessions, (*session).isBusy) {
			return
		}
		timer.Reset(min(w.next-w.now, time.Hour))
	}
}

// apply handles an event. The locks expire first, because the worker may have been suspended.
func (w *worker) apply(event func()) {
	w.now = w.Clock.Elapsed()
	w.expireLocks()
	event()
}

// step sends the requests that are due.
func (w *worker) step(ctx context.Context) {
	w.expireLocks()
	w.announceStop()
	// The session that has fetched least recently gets the free slots first.
	slices.SortStableFunc(w.sessions,
		func(a, b *session) int { return cmp.Compare(a.fetchedAt, b.fetchedAt) })
	for _, s := range w.sessions {
		w.dropVoid(s)
	}
	for _, s := range w.sessions {
		if s.request == nil {
			w.sendNext(ctx, s)
		}
	}
	w.sessions = slices.DeleteFunc(w.sessions, func(s *session) bool {
		isUnused := !s.isBusy() && s.epoch == 0 && len(s.wanted) == 0
		if isUnused {
			delete(w.troubles, s)
		}
		return isUnused
	})
	w.maybeRefresh(ctx)
	w.watchOverdue(ctx)
}

// stop makes the worker end with err after its running jobs, unless err is nil.
func (w *worker) stop(err error) { w.fatal = cmp.Or(w.fatal, err) }

func (w *worker) isStopping() bool {
	return w.signals > 0 || w.fatal != nil || w.Count > 0 && w.delivered >= w.Count
}

func (w *worker) handleSignal() {
	w.signals++
	if w.signals > 1 {
		for _, j := range w.running() {
			j.cancel(errInterrupted)
		}
	}
}

// announceStop tells the user what the worker is waiting for after a signal.
func (w *worker) announceStop() {
	if w.signals != 1 || w.isAnnounced {
		return
	}
	jobs := w.running()
	w.isAnnounced = len(jobs) > 0
	switch {
	case len(jobs) == 1:
		w.logf("%s: stopping after this job; another signal kills it", jobs[0])
	case len(jobs) > 1:
		w.logf("stopping after the %d running jobs; another signal kills them", len(jobs))
	}
}

func (w *worker) running() (jobs []*job) {
	for _, s := range w.sessions {
		for j := range s.jobs {
			if j.phase == running {
				jobs = append(jobs, j)
			}
		}
	}
	return jobs
}

// leave ends the sessions and the membership.
func (w *worker) leave(ctx context.Context) {
	var closing sync.WaitGroup
	for _, s := range w.sessions {
		if s.epoch != 0 {
			// If the request fails, the session ends when its connection closes.
			closing.Go(func() { w.cluster.exchange(ctx, closeRequest(s)) })
		}
	}
	closing.Wait()
	if err := w.cluster.leave(ctx); err != nil {
		w.logf("cannot leave the group, which keeps this member until its session timeout: %v", err)
	}
}
