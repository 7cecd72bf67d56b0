package scrub

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Options configure a Scrubber. All fields are required.
type Options struct {
	// FS is the file system of the logs, and Dir the data directory.
	FS     *ReadWatch
	Dir    string
	Clock  clock.Clock
	Logger *zap.Logger
	// Logs returns the logs that are open.
	Logs func() []*log.Log
	// Interval is the time from the start of one pass to that of the next. 0 turns the scrub off;
	// failed reads are still repeated.
	Interval time.Duration
	// BytesPerSecond throttles the scrub's reads.
	BytesPerSecond int64
}

// Report describes the problems of the disk and the progress of the scrub.
type Report struct {
	// Corrupt has the first corrupt batch of each segment in which the scrub has found one.
	Corrupt []Finding
	// Unreadable are the reads that still fail.
	Unreadable []ReadFailure
	// ReadErrors and Bytes count failed reads and scrubbed bytes since the start of the process.
	ReadErrors, Bytes int64
	// Finished is when the last pass ended, or 0.
	Finished clock.UnixMs
}

// Finding is a corrupt batch.
type Finding struct {
	File     string
	Position int64
	Offset   log.Offset
	Problem  string
}

// Scrubber runs the scrub and retries failed reads. Its owner calls either Start and Stop, or Step.
type Scrubber struct {
	o     Options
	tasks *task.Group

	// Only the caller of Step uses these fields.
	pass  pass
	reads readRetries

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		report Report // without the fields that come from FS
	}
}

// New returns a Scrubber that reads nothing before its first step.
func New(o Options) *Scrubber {
	s := &Scrubber{o: o, tasks: task.NewGroup()}
	s.pass.o = &s.o
	return s
}

// Report returns the current state. It is safe for concurrent use.
func (s *Scrubber) Report() Report {
	s.mu.Lock()
	r := s.mu.report
	s.mu.Unlock()
	r.Unreadable, r.ReadErrors = s.o.FS.Failures(), s.o.FS.Count()
	return r
}

// idleMax is the longest pause between two steps, so that a change of the system time is noticed.
const idleMax = time.Hour

// Step does the work that is due. It returns the time until the next step, which a failed read cuts
// short.
func (s *Scrubber) Step() time.Duration {
	_, now := s.o.Clock.Read()
	pause := s.reads.step(&s.o, now)
	if s.o.Interval == 0 {
		return pause
	}
	pause = min(pause, s.pass.step(now))
	r := Report{Bytes: s.pass.bytes, Finished: s.pass.saved.Finished}
	for _, bad := range s.pass.saved.BadRanges {
		if bad.finding != nil {
			r.Corrupt = append(r.Corrupt, *bad.finding)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.report = r
	return pause
}

// Start runs the steps in a goroutine, until Stop.
func (s *Scrubber) Start() {
	wake := s.o.FS.failed
	wake.Notify() // The first step is due at once.
	s.tasks.Loop(s.o.Clock, task.UntilWoken, wake, s.Step)
}

// Stop ends the steps and saves the progress.
func (s *Scrubber) Stop() {
	s.tasks.Stop()
	s.pass.save()
}
