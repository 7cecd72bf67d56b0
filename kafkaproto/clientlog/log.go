package clientlog

import (
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// queueMax is the capacity of the event queue.
	queueMax = 256
	// period is the window of the line limits and the shortest interval between summaries.
	period = time.Minute
)

// Log is a rate-limited log of client events. It is safe for concurrent use. A nil Log discards all
// events.
type Log struct {
	levels zapcore.LevelEnabler
	write  func(e Event, times int64)
	clock  clock.Clock

	queue     chan Event
	dropped   atomic.Int64 // events dropped because the queue was full
	startOnce sync.Once    // the first event starts the goroutine, unless Close ran first
	stopOnce  sync.Once
	stop      chan struct{}
	ended     chan struct{}
}

// New returns a Log that writes to a logger. The caller closes it.
func New(log *zap.Logger, c clock.Clock) *Log {
	l := NewFunc(func(e Event, times int64) {
		if checked := log.Check(e.Level, e.Message); checked != nil {
			checked.Write(e.fields(times)...)
		}
	}, c)
	l.levels = log.Core()
	return l
}

// NewFunc returns a Log for events of all levels. Its goroutine calls write for each line, with the
// number of events that the line represents. The caller closes the Log.
func NewFunc(write func(e Event, times int64), c clock.Clock) *Log {
	return &Log{
		levels: zapcore.DebugLevel, write: write, clock: c, queue: make(chan Event, queueMax),
		stop: make(chan struct{}), ended: make(chan struct{}),
	}
}

// Enabled reports whether events of the level are logged. Callers use it to skip building expensive
// events.
func (l *Log) Enabled(level zapcore.Level) bool { return l != nil && l.levels.Enabled(level) }

// Report logs e, either immediately or as part of a later summary. It never blocks.
func (l *Log) Report(e Event) {
	if !l.Enabled(e.Level) {
		return
	}
	if len(l.queue) == cap(l.queue) { // Avoid the cost of sanitizing during a flood.
		l.dropped.Add(1)
		return
	}
	l.startOnce.Do(func() {
		// Close stops the goroutine and waits for it.
		go l.run()
	})
	select {
	case l.queue <- e.sanitized():
	default:
		l.dropped.Add(1)
	}
}

// Notice logs a request that was accepted but had no effect, such as cancelling a schedule ID that
// has no pending record.
func (l *Log) Notice(c Client, at Resource, cause string) {
	l.Report(Event{
		Level: zapcore.InfoLevel, Message: "client request without effect", Client: c, Resource: at,
		Cause: cause,
	})
}

// Close writes the outstanding summaries, within the line limit. Later events are dropped.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.startOnce.Do(func() { close(l.ended) })
	l.stopOnce.Do(func() { close(l.stop) })
	<-l.ended
}

func (l *Log) run() {
	defer close(l.ended)
	b := newLimiter(l.write)
	t := l.clock.NewTimer(period)
	defer t.Stop()
	for {
		select {
		case e := <-l.queue:
			b.add(e)
		case <-t.C():
			b.lost += l.dropped.Swap(0)
			b.nextPeriod()
			t.Reset(period)
		case <-l.stop:
			for range len(l.queue) {
				b.add(<-l.queue)
			}
			b.lost += l.dropped.Swap(0)
			b.close()
			return
		}
	}
}
