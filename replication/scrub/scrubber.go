package scrub

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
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
	// BytesPerSecond bounds what the scrub reads.
	BytesPerSecond int64
}

// Report is what is wrong with the disk, and how far the scrub has come.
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

// Scrubber does the work. Its owner calls either Start and Stop, or Step.
type Scrubber struct {
	o    Options
	quit chan struct{}
	done sync.WaitGroup

	// These belong to the caller of Step.
	pass  pass
	reads readRetries

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		report Report // without what FS knows
	}
}

// New returns a Scrubber that reads nothing before its first step.
func New(o Options) *Scrubber {
	s := &Scrubber{o: o, quit: make(chan struct{})}
	s.pass.o = &s.o
	return s
}

// Report returns the present state. Anybody may call it.
func (s *Scrubber) Report() Report {
	s.mu.Lock()
	r := s.mu.report
	s.mu.Unlock()
	r.Unreadable, r.ReadErrors = s.o.FS.Failures(), s.o.FS.Count()
	return r
}

// idleMax is the longest pause between two steps. The time of day may be set meanwhile.
const idleMax = time.Hour

// Step does what is due, and returns how long there is nothing to do unless a read fails.
func (s *Scrubber) Step() time.Duration {
	_, now := s.o.Clock.Read()
	pause := s.reads.step(&s.o, now)
	if s.o.Interval == 0 {
		return pause
	}
	pause = min(pause, s.pass.step(now))
	r := Report{Bytes: s.pass.bytes, Finished: s.pass.saved.Finished}
	for _, spot := range s.pass.saved.Spots {
		if spot.finding != nil {
			r.Corrupt = append(r.Corrupt, *spot.finding)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.report = r
	return pause
}

// Start runs the steps in a goroutine, until Stop.
func (s *Scrubber) Start() {
	// Stopped and waited for by Stop.
	s.done.Go(func() {
		timer := s.o.Clock.NewTimer(idleMax)
		defer timer.Stop()
		for {
			timer.Reset(s.Step())
			select {
			case <-s.quit:
				return
			case <-s.o.FS.Failed():
			case <-timer.C():
			}
		}
	})
}

// Stop ends the steps and saves the progress.
func (s *Scrubber) Stop() {
	close(s.quit)
	s.done.Wait()
	s.pass.save()
}
