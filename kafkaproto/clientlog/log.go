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
	// queueMax bounds the events that wait for their line.
	queueMax = 256
	// period is how often repetitions are told, and for how long linesMax holds.
	period = time.Minute
)

// Log is where events are told. It may be used by any goroutine, and nil is one that drops all.
type Log struct {
	log   *zap.Logger
	clock clock.Clock

	queue   chan Event
	dropped atomic.Int64 // events for which the queue had no room
	begin   sync.Once    // starts the goroutine with the first event, or says that there is none
	end     sync.Once
	stop    chan struct{}
	ended   chan struct{}
}

// New returns a Log that writes to a logger. The caller closes it.
func New(log *zap.Logger, c clock.Clock) *Log {
	return &Log{
		log: log, clock: c, queue: make(chan Event, queueMax),
		stop: make(chan struct{}), ended: make(chan struct{}),
	}
}

// Enabled reports whether events of a level are told, for those that are dear to make.
func (l *Log) Enabled(level zapcore.Level) bool { return l != nil && l.log.Core().Enabled(level) }

// Tell has a line written about an event, at once or counted with others of its kind. It never
// waits.
func (l *Log) Tell(e Event) {
	if !l.Enabled(e.Level) {
		return
	}
	if len(l.queue) == cap(l.queue) { // A flood is not worth cutting texts for.
		l.dropped.Add(1)
		return
	}
	l.begin.Do(func() {
		// It ends with Close, which waits for it.
		go l.run()
	})
	select {
	case l.queue <- e.cut():
	default:
		l.dropped.Add(1)
	}
}

// Notice tells a client's users about something that was accepted and did not do what they may
// expect, such as a cancel of a name under which nothing waits.
func (l *Log) Notice(c Client, at Place, sentence string) {
	l.Tell(Event{
		Level: zapcore.InfoLevel, What: "client request without effect", Client: c, Place: at,
		Cause: sentence,
	})
}

// Close tells what is counted and not told yet, as far as the lines of a minute go. What is told
// later is dropped.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.begin.Do(func() { close(l.ended) })
	l.end.Do(func() { close(l.stop) })
	<-l.ended
}

func (l *Log) run() {
	defer close(l.ended)
	b := newBook(func(e Event, times int64) { l.write(e, times) })
	t := l.clock.NewTimer(period)
	defer t.Stop()
	for {
		select {
		case e := <-l.queue:
			b.enter(e)
		case <-t.C():
			b.lost += l.dropped.Swap(0)
			b.turnPage()
			t.Reset(period)
		case <-l.stop:
			for range len(l.queue) {
				b.enter(<-l.queue)
			}
			b.lost += l.dropped.Swap(0)
			b.close()
			return
		}
	}
}

// write writes one line. times is how many events it stands for.
func (l *Log) write(e Event, times int64) {
	if checked := l.log.Check(e.Level, e.What); checked != nil {
		checked.Write(e.fields(times)...)
	}
}
