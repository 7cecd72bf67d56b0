package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	retryEvery = time.Second
	// stopGrace is how long the requests in flight may take after a signal.
	stopGrace = 5 * time.Second
	// turnsMax limits the queues that are served at once.
	turnsMax = 8
	// lanesMax limits the queues that are remembered.
	lanesMax = 10_000
)

// Options configures a Forwarder.
type Options struct {
	URL    string // of the database, in either form of libpq
	Server *remote.HTTPClient
	Clock  clock.Clock
	Logger *zap.Logger
}

// Forwarder serves one table. Call either Run or Once, and then Close.
type Forwarder struct {
	o            Options
	table        table
	learnBrokers sync.Once
	scrapes      singleflight.Group

	forwarded, refused atomic.Int64
	status             atomic.Pointer[status]

	// Only the goroutine of Run uses these fields.
	poller  poller
	lanes   map[string]*lane
	running int
	ended   chan endedTurn // has room for all running turns
	problem error          // of the database
	// isChanged is set if status is out of date.
	isChanged bool
}

type endedTurn struct {
	lane *lane
	progress
}

// New checks the URL, and connects to nothing yet.
func New(o Options) (*Forwarder, error) {
	pool, err := newPool(o.URL)
	if err != nil {
		return nil, err
	}
	f := &Forwarder{
		o: o, table: table{pool}, lanes: map[string]*lane{}, ended: make(chan endedTurn, turnsMax),
		problem: errors.New("the forwarder is starting"), isChanged: true,
	}
	f.publish()
	return f, nil
}

// Close closes the connections to the database.
func (f *Forwarder) Close() { f.table.pool.Close() }

// Run forwards rows until stop ends. It fails only for a wrong setup at its start.
func (f *Forwarder) Run(stop context.Context) error {
	if err := f.awaitTable(stop); err != nil || stop.Err() != nil {
		return err
	}
	f.o.Logger.Info("forwarding the rows of chronos_outbox")
	f.problem = nil
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	defer cancel()
	for stop.Err() == nil {
		pause := f.o.Clock.NewTimer(f.poller.pause())
		err := f.poll(stop, func(h head) bool { return f.wake(ctx, stop, h) })
		if stop.Err() != nil {
			break
		}
		if err == nil {
			for _, l := range f.lanes {
				f.start(ctx, stop, l)
			}
			err = f.poller.setup.problem()
		} else {
			pause.Reset(retryEvery)
		}
		f.note(&f.problem, err, zap.Skip())
		f.publish()
		f.await(ctx, stop, pause)
	}
	defer f.o.Clock.AfterFunc(stopGrace, cancel).Stop()
	for ; f.running > 0; f.running-- {
		<-f.ended
	}
	return nil
}

func (f *Forwarder) awaitTable(stop context.Context) error {
	for {
		err := f.table.check(stop)
		if stop.Err() != nil {
			return nil
		} else if err == nil || errors.Is(err, errSetup) {
			return err
		}
		f.note(&f.problem, err, zap.Skip())
		f.publish()
		task.Sleep(f.o.Clock, retryEvery, stop.Done())
	}
}

// wake gives a row a lane that reaches down to it. If there are too many, the lane lasts for one
// turn, and wake returns false.
func (f *Forwarder) wake(ctx, stop context.Context, h head) bool {
	l := f.lanes[h.queue]
	if l == nil {
		l = newLane(h.queue, f.poller.listed)
		if len(f.lanes) == lanesMax {
			f.start(ctx, stop, l)
			return false
		}
		f.lanes[h.queue] = l
	}
	l.lower(h.seq)
	return true
}

// start gives a queue a turn, unless it has one or must wait.
func (f *Forwarder) start(ctx, stop context.Context, l *lane) {
	if l.isRunning || f.o.Clock.Elapsed() < l.retryAt || stop.Err() != nil {
		return
	}
	if f.running == turnsMax {
		select {
		case t := <-f.ended:
			f.finish(t)
		case <-stop.Done():
			return
		}
	}
	l.begin(&f.poller)
	f.running++
	// The goroutine ends with its turn, and Run waits for that.
	go func() { f.ended <- endedTurn{l, f.turn(ctx, stop, l)} }()
}

// finish forgets a lane without rows. It reports whether the queue could go on at once.
func (f *Forwarder) finish(t endedTurn) (hasMore bool) {
	f.running--
	l := t.lane
	isWoken := l.end()
	if t.problem != nil {
		l.retryAt = f.o.Clock.Elapsed() + retryEvery
	}
	if !t.isTaken { // The other forwarder may have the same problem.
		f.note(&l.problem, t.problem, zap.String("queue", l.queue))
	}
	if t.isEmptied && !isWoken && f.lanes[l.queue] == l {
		delete(f.lanes, l.queue)
	}
	return t.hasMore || t.isEmptied && isWoken
}

// await returns when the pause is over. Until then, it lets the queues with more rows go on.
func (f *Forwarder) await(ctx, stop context.Context, pause clock.Timer) {
	defer pause.Stop()
	for {
		select {
		case t := <-f.ended:
			if hasMore := f.finish(t); hasMore {
				f.start(ctx, stop, t.lane)
			}
		case <-pause.C():
			return
		case <-stop.Done():
			return
		}
	}
}

// note replaces a problem, and logs a change.
func (f *Forwarder) note(problem *error, next error, subject zap.Field) {
	switch {
	case next == nil && *problem != nil:
		f.o.Logger.Info("rows no longer wait", subject)
		f.isChanged = true
	case next != nil && (*problem == nil || next.Error() != (*problem).Error()):
		f.o.Logger.Warn("rows wait, and the forwarder keeps trying", subject, zap.Error(next))
		f.isChanged = true
	}
	*problem = next
}

func (f *Forwarder) publish() {
	if !f.isChanged {
		return
	}
	f.isChanged = false
	s := &status{problems: []string{}, warnings: []string{}, listed: f.poller.listed}
	if warning := f.poller.setup.warning(); warning != nil {
		s.warnings = append(s.warnings, warning.Error())
	}
	if f.problem != nil {
		s.problems = append(s.problems, f.problem.Error())
	}
	for _, queue := range slices.Sorted(maps.Keys(f.lanes)) {
		l := f.lanes[queue]
		s.queues, s.floors = append(s.queues, queue), append(s.floors, l.floor)
		if err := l.problem; err != nil {
			s.problems = append(s.problems, fmt.Sprintf("queue %s: %v", queue, err))
			if errors.Is(err, errMissingQueue) {
				s.missingQueues++
			}
		}
	}
	f.status.Store(s)
}

// Once forwards each queue's rows until none is left or they must wait, and returns their number.
// It retries nothing, and fails if a row must wait or it has refused one.
func (f *Forwarder) Once(ctx context.Context) (int64, error) {
	if err := f.table.check(ctx); err != nil {
		return 0, err
	}
	var first error
	err := f.poll(ctx, func(h head) bool {
		l := newLane(h.queue, min(h.seq, 0)) // A retried row need not be its queue's first.
		l.begin(&f.poller)
		p := f.step(ctx, l)
		for p.hasMore || p.isTaken && task.Sleep(f.o.Clock, pollEvery, ctx.Done()) {
			p = f.step(ctx, l)
		}
		if p.problem != nil && first == nil {
			first = fmt.Errorf("the rows of queue %s wait: %w", h.queue, p.problem)
		}
		return false
	})
	if n := f.refused.Load(); n > 0 && first == nil {
		first = fmt.Errorf("refused rows: %d; see the column error of chronos_outbox", n)
	}
	if err = cmp.Or(ctx.Err(), err, first); err != nil {
		return 0, fmt.Errorf("%w; forwarded rows: %d", err, f.forwarded.Load())
	}
	return f.forwarded.Load(), nil
}
