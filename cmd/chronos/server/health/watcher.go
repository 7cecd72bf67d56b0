package health

import (
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// watchInterval is the time between periodic health checks.
	watchInterval = 5 * time.Second
	// resultMaxAge is how long a result is reused for requests. It is short so that an operator sees a
	// repair at once, and it keeps frequent polling from causing constant checks.
	resultMaxAge = 250 * time.Millisecond
	// stuckTimeout is the time without a completed check after which the server counts as stuck. A
	// check waits only for a few locks that are held briefly.
	stuckTimeout = 2 * time.Minute
)

// Stats holds the inputs of one health check.
type Stats struct {
	Limits []condition.Limit
	Disk   condition.Space
	Others []condition.Reading
	Notes  []Note
}

// readings converts all inputs to readings.
func (f *Stats) readings() []condition.Reading {
	all := append([]condition.Reading{f.Disk.Reading()}, f.Others...)
	for _, l := range f.Limits {
		all = append(all, l.Reading())
	}
	return all
}

// Result is the outcome of one health check.
type Result struct {
	Stats
	at     time.Duration // monotonic time of the check, from clock.Clock.Read
	active []condition.Condition
	Levels map[string]condition.Level // includes inactive conditions
}

// Watcher checks the server's health every few seconds, logs the changes, and keeps the latest
// Result for /health and the metrics. Checks run on the watcher's goroutine and in callers of Now.
type Watcher struct {
	read  func() Stats
	clock clock.Clock
	log   *zap.Logger
	tasks *task.Group
	last  atomic.Pointer[Result]

	// The lock is held for a whole check, which reads files and briefly takes locks in every layer.
	check struct {
		lockorder.Mutex[lockorder.HealthCheck]
		monitor condition.Monitor
		closed  bool
	}
}

// StartWatcher runs the first check and then starts the periodic checks.
func StartWatcher(read func() Stats, c clock.Clock, log *zap.Logger) *Watcher {
	w := &Watcher{read: read, clock: c, log: log, tasks: task.NewGroup()}
	w.refresh(0)
	w.tasks.Loop(c, watchInterval, nil, func() time.Duration {
		w.refresh(watchInterval / 2)
		return watchInterval
	})
	return w
}

// Now returns the latest result. It first runs a check if that result is older than resultMaxAge.
func (w *Watcher) Now() *Result {
	w.refresh(resultMaxAge)
	return w.last.Load()
}

// Latest returns the last check's inputs, and its active conditions with their current durations.
// It runs no check and never blocks, so the result may be watchInterval old.
func (w *Watcher) Latest() (Stats, []condition.Condition) {
	last := w.last.Load()
	_, now := w.clock.Read()
	active := slices.Clone(last.active)
	for i := range active {
		active[i].Duration += now - last.at
	}
	return last.Stats, active
}

// refresh runs a check unless the last result is younger than maxAge.
func (w *Watcher) refresh(maxAge time.Duration) {
	w.check.Lock()
	defer w.check.Unlock()
	_, now := w.clock.Read()
	if last := w.last.Load(); w.check.closed || last != nil && now-last.at < maxAge {
		return
	}
	f := w.read()
	for _, line := range w.check.monitor.Update(now, f.readings()) {
		w.write(line)
	}
	w.last.Store(&Result{
		Stats: f, at: now,
		active: w.check.monitor.Active(), Levels: w.check.monitor.Levels(),
	})
}

// isStuck reports whether checks have stopped completing, which means that some lock is never
// released.
func (w *Watcher) isStuck() bool {
	_, now := w.clock.Read()
	return now-w.last.Load().at > stuckTimeout
}

// write logs an entry at a log level that matches its event and severity.
func (w *Watcher) write(line condition.LogEntry) {
	level, text := zapcore.WarnLevel, line.Summary
	fields := []zap.Field{zap.String("condition", line.Name), zap.Stringer("severity", line.Level)}
	switch line.Event {
	case condition.Cleared:
		level, text = zapcore.InfoLevel, "resolved: "+line.Summary
	case condition.Lowered:
		level = zapcore.InfoLevel
	case condition.Raised, condition.Reminder:
		if line.Level > condition.Near {
			level = zapcore.ErrorLevel
		}
		fields = append(fields, zap.String("do", line.Remedy))
	}
	if line.Duration > 0 {
		fields = append(fields, zap.Duration("lasts", line.Duration.Round(time.Second)))
	}
	if checked := w.log.Check(level, text); checked != nil {
		checked.Write(fields...)
	}
}

// Close stops the watcher and waits for a check in progress. The read function is not called
// afterwards.
func (w *Watcher) Close() {
	w.tasks.Stop()
	w.check.Lock()
	defer w.check.Unlock()
	w.check.closed = true
}
