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
	pollEvery  = 100 * time.Millisecond
	retryEvery = time.Second
	// stopGrace is how long the requests in flight may take after a signal.
	stopGrace = 5 * time.Second
	// turnsMax limits the queues that are served at once.
	turnsMax = 8
	// namesMax limits a page of the list of queues, and lanesMax the queues that are remembered.
	namesMax, lanesMax = 1000, 10_000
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
	lanes   map[string]*lane
	running int
	ended   chan endedTurn // has room for all running turns
	problem error          // of the database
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
		problem: errors.New("the forwarder is starting"),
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
		pause := f.o.Clock.NewTimer(pollEvery)
		err := f.eachQueue(stop, func(queue string) { f.start(ctx, stop, queue) })
		if stop.Err() != nil {
			break
		}
		f.note(&f.problem, err, zap.Skip())
		if err == nil {
			f.forgetUnlisted()
		} else {
			pause.Reset(retryEvery)
		}
		f.publish()
		f.await(stop, pause)
	}
	defer f.o.Clock.AfterFunc(stopGrace, cancel).Stop()
	for ; f.running > 0; f.running-- {
		<-f.ended
	}
	return nil
}

func (f *Forwarder) awaitTable(stop context.Context) error {
	for {
		err := f.check(stop)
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

func (f *Forwarder) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return f.table.check(ctx)
}

// eachQueue calls visit for each queue with waiting rows.
func (f *Forwarder) eachQueue(ctx context.Context, visit func(queue string)) error {
	for first := ""; ; {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		names, err := f.table.queues(ctx, first, namesMax+1)
		cancel()
		if err != nil {
			return err
		}
		for _, name := range names[:min(len(names), namesMax)] {
			visit(name)
		}
		if len(names) <= namesMax {
			return nil
		}
		first = names[namesMax]
	}
}

// start gives a queue a turn, unless it has one or must wait.
func (f *Forwarder) start(ctx, stop context.Context, queue string) {
	l := f.lanes[queue]
	if l == nil {
		l = newLane(queue)
	}
	if len(f.lanes) < lanesMax {
		f.lanes[queue] = l
	}
	l.isListed = true
	if l.isRunning || f.o.Clock.Elapsed() < l.retryAt {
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
	l.isRunning = true
	f.running++
	// The goroutine ends with its turn, and Run waits for that.
	go func() { f.ended <- endedTurn{l, f.turn(ctx, stop, l)} }()
}

func (f *Forwarder) finish(t endedTurn) {
	f.running--
	t.lane.isRunning = false
	if t.problem != nil {
		t.lane.retryAt = f.o.Clock.Elapsed() + retryEvery
	}
	if !t.isTaken { // The other forwarder may have the same problem.
		f.note(&t.lane.problem, t.problem, zap.String("queue", t.lane.queue))
	}
}

// await returns when the pause is over, or a turn has left rows behind.
func (f *Forwarder) await(stop context.Context, pause clock.Timer) {
	defer pause.Stop()
	for {
		select {
		case t := <-f.ended:
			f.finish(t)
			if t.hasMore {
				return
			}
		case <-pause.C():
			return
		case <-stop.Done():
			return
		}
	}
}

func (f *Forwarder) forgetUnlisted() {
	for queue, l := range f.lanes {
		if !l.isListed && !l.isRunning {
			f.note(&l.problem, nil, zap.String("queue", queue))
			delete(f.lanes, queue)
		}
		l.isListed = false
	}
}

// note replaces a problem, and logs a change.
func (f *Forwarder) note(problem *error, next error, subject zap.Field) {
	switch {
	case next == nil && *problem != nil:
		f.o.Logger.Info("rows no longer wait", subject)
	case next != nil && (*problem == nil || next.Error() != (*problem).Error()):
		f.o.Logger.Warn("rows wait, and the forwarder keeps trying", subject, zap.Error(next))
	}
	*problem = next
}

func (f *Forwarder) publish() {
	s := &status{problems: []string{}}
	if f.problem != nil {
		s.problems = append(s.problems, f.problem.Error())
	}
	for _, queue := range slices.Sorted(maps.Keys(f.lanes)) {
		if err := f.lanes[queue].problem; err != nil {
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
	if err := f.check(ctx); err != nil {
		return 0, err
	}
	var first error
	err := f.eachQueue(ctx, func(queue string) {
		l := newLane(queue)
		p := f.step(ctx, l)
		for p.hasMore || p.isTaken && task.Sleep(f.o.Clock, pollEvery, ctx.Done()) {
			p = f.step(ctx, l)
		}
		if p.problem != nil && first == nil {
			first = fmt.Errorf("the rows of queue %s wait: %w", queue, p.problem)
		}
	})
	if n := f.refused.Load(); n > 0 && first == nil {
		first = fmt.Errorf("refused rows: %d; see the column error of chronos_outbox", n)
	}
	if err = cmp.Or(ctx.Err(), err, first); err != nil {
		return 0, fmt.Errorf("%w; forwarded rows: %d", err, f.forwarded.Load())
	}
	return f.forwarded.Load(), nil
}
