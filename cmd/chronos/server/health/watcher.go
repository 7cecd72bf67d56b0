package health

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

const (
	// watchInterval is the time between looks at what can go wrong.
	watchInterval = 5 * time.Second
	// watchFresh is how old a look may be that answers somebody who asks: who has just mended
	// something sees it, and who asks all the time does not make the server look all the time.
	watchFresh = 250 * time.Millisecond
	// watchStuck is after which time without a look the server is stuck: none takes any longer than
	// a few locks that are held for moments.
	watchStuck = 2 * time.Minute
)

// Figures are what is read at one look.
type Figures struct {
	Limits []condition.Limit
	Disk   condition.Space
	Others []condition.Reading
}

// readings judges all of them.
func (f *Figures) readings() []condition.Reading {
	all := append([]condition.Reading{f.Disk.Reading()}, f.Others...)
	for _, l := range f.Limits {
		all = append(all, l.Reading())
	}
	return all
}

// Outlook is what a look has found.
type Outlook struct {
	Figures
	at      time.Duration // on the clock of the process, as clock.Clock.Read tells it
	holding []condition.Condition
	Levels  map[string]condition.Level // of every condition, those included that do not hold
}

// Watcher looks every few seconds at what can go wrong, writes what is due into the log, and keeps
// the outlook for /health and the metrics. One goroutine, and whoever asks for a fresh look.
type Watcher struct {
	read  func() Figures
	clock clock.Clock
	log   *zap.Logger
	stop  context.CancelFunc
	done  chan struct{}
	last  atomic.Pointer[Outlook]

	look struct { // held for a whole look, which reads files and takes short locks of all floors
		lockorder.Mutex[lockorder.WatcherLook]
		monitor condition.Monitor
		closed  bool
	}
}

// StartWatcher has looked once when it returns.
func StartWatcher(read func() Figures, c clock.Clock, log *zap.Logger) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{read: read, clock: c, log: log, stop: cancel, done: make(chan struct{})}
	w.lookAgain(0)
	// Stopped and waited for by Close.
	go func() {
		defer close(w.done)
		w.run(ctx)
	}()
	return w
}

func (w *Watcher) run(ctx context.Context) {
	t := w.clock.NewTimer(watchInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
		}
		w.lookAgain(watchInterval / 2)
		t.Reset(watchInterval)
	}
}

// Now returns an outlook that is fresh.
func (w *Watcher) Now() *Outlook {
	w.lookAgain(watchFresh)
	return w.last.Load()
}

// lookAgain looks, unless somebody else has within the time fresh.
func (w *Watcher) lookAgain(fresh time.Duration) {
	w.look.Lock()
	defer w.look.Unlock()
	_, now := w.clock.Read()
	if last := w.last.Load(); w.look.closed || last != nil && now-last.at < fresh {
		return
	}
	f := w.read()
	for _, line := range w.look.monitor.Look(now, f.readings()) {
		w.write(line)
	}
	w.last.Store(&Outlook{
		Figures: f, at: now,
		holding: w.look.monitor.Holding(), Levels: w.look.monitor.Levels(),
	})
}

// isStuck says whether looks have stopped: somebody holds a lock for good.
func (w *Watcher) isStuck() bool {
	_, now := w.clock.Read()
	return now-w.last.Load().at > watchStuck
}

// write writes one line of the log.
func (w *Watcher) write(line condition.Line) {
	level, text := zapcore.WarnLevel, line.What
	fields := []zap.Field{zap.String("condition", line.Name), zap.Stringer("level", line.Level)}
	switch line.Event {
	case condition.Ends:
		level, text = zapcore.InfoLevel, "it is over: "+line.What
	case condition.Eases:
		level = zapcore.InfoLevel
	case condition.Begins, condition.Lasts:
		if line.Level > condition.Near {
			level = zapcore.ErrorLevel
		}
		fields = append(fields, zap.String("do", line.Do))
	}
	if line.Lasts > 0 {
		fields = append(fields, zap.Duration("lasts", line.Lasts.Round(time.Second)))
	}
	if checked := w.log.Check(level, text); checked != nil {
		checked.Write(fields...)
	}
}

// Close waits for a look in progress; afterwards nothing that was read is used any more.
func (w *Watcher) Close() {
	w.stop()
	<-w.done
	w.look.Lock()
	defer w.look.Unlock()
	w.look.closed = true
}
