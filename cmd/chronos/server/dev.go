package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file implements --dev. log/clock/DESIGN.md explains what an advance of the clock affects.

const (
	// advancedMax limits the sum of all advances. It keeps the time far from the year 2262, where
	// Unix nanoseconds overflow.
	advancedMax = 100 * 365 * 24 * time.Hour
	// advanceStopsMax limits the due times at which one advance stops. It allows for 14 days of a
	// record that recurs every minute.
	advanceStopsMax = 25_000
	// advanceWaitMax limits the wait for the deliveries of one due time.
	advanceWaitMax = 15 * time.Second
)

var (
	errStopped     = errors.New("the server has stopped")
	errAdvanceWait = fmt.Errorf("timeout after %s", advanceWaitMax)
)

// devMode is the state of a server with Config.Dev.
type devMode struct {
	clock     *clock.Advanceable
	dir       string          // temporary data directory; empty until it is created
	advancing chan struct{}   // semaphore that admits one advance at a time
	stopsMax  int             // advanceStopsMax, except in tests
	running   context.Context // cancelled when Close begins
	stop      context.CancelCauseFunc
}

// enableDev replaces the clock and the file system, and disables the clock guard.
func (s *Server) enableDev() {
	s.dev = &devMode{
		clock: clock.NewAdvanceable(s.o.Clock), advancing: make(chan struct{}, 1),
		stopsMax: advanceStopsMax,
	}
	s.dev.running, s.dev.stop = context.WithCancelCause(context.Background())
	s.o.Clock, s.o.FS, s.config.MaxClockJump = s.dev.clock, noSyncFS{s.o.FS}, 0
}

func (s *Server) createDevDir() (err error) {
	if s.dev == nil {
		return nil
	}
	s.dev.dir, err = os.MkdirTemp("", "chronos-dev-")
	if err != nil {
		return fmt.Errorf("create the data directory for --dev: %w; set TMPDIR to a writable "+
			"directory", err)
	}
	s.config.DataDir = s.dev.dir
	return nil
}

func (s *Server) removeDevDir() error {
	if s.dev == nil || s.dev.dir == "" {
		return nil
	}
	return os.RemoveAll(s.dev.dir)
}

// Now returns the time by which the server delivers records.
func (s *Server) Now() time.Time { return s.replicas.Clock().Now() }

// Advanced returns how far Advance has moved the clock in total.
func (s *Server) Advanced() time.Duration {
	if s.dev == nil {
		return 0
	}
	return s.dev.clock.Advanced()
}

// Advance moves the clock of a server with Config.Dev forward by d. It stops at each due time on
// the way, so a recurring record has all its runs. When it returns nil, consumers can read every
// record that has become due, except in paused topics. After an error, the clock stays where the
// advance ended.
func (s *Server) Advance(ctx context.Context, d time.Duration) error {
	if s.dev == nil {
		return httpapi.ErrNotDev
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.dev.running, func() { cancel(errStopped) })()
	select {
	case s.dev.advancing <- struct{}{}:
		defer func() { <-s.dev.advancing }()
	case <-ctx.Done():
		return fmt.Errorf("wait for another advance of the clock: %w", context.Cause(ctx))
	}
	before := s.Advanced()
	switch {
	case s.dev.running.Err() != nil:
		return errStopped
	case d < 0:
		return fmt.Errorf("%w: %s is negative, and the clock only moves forward",
			httpapi.ErrInvalidAdvance, flagvalue.SpanText(d))
	case d > advancedMax-before:
		return fmt.Errorf("%w: %s would put the clock more than %s ahead of the real time",
			httpapi.ErrInvalidAdvance, flagvalue.SpanText(d), flagvalue.SpanText(advancedMax))
	}
	defer s.shares.Refresh()
	watchdog := s.clock.AfterFunc(advanceWaitMax, func() { cancel(errAdvanceWait) })
	defer watchdog.Stop()
	if err := s.advanceInStops(ctx, d, watchdog); err != nil {
		return fmt.Errorf("the clock has advanced by %s of %s: %w",
			flagvalue.SpanText((s.Advanced() - before).Round(time.Millisecond)),
			flagvalue.SpanText(d), err)
	}
	return nil
}

// advanceInStops moves the clock from due time to due time until it has added left. It restarts the
// watchdog at each stop.
func (s *Server) advanceInStops(
	ctx context.Context, left time.Duration, watchdog clock.Timer,
) error {
	if err := s.coordinators.AwaitMarkers(ctx); err != nil {
		return err
	}
	for stops := 0; ; stops++ {
		watchdog.Reset(advanceWaitMax)
		next, err := s.replicas.AwaitDeliveries(ctx)
		switch {
		case err != nil, left == 0:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		gap := max(next.Sub(clock.ToMs(s.Now())), 0)
		if gap < left && stops >= s.dev.stopsMax {
			return fmt.Errorf("one advance stops at no more than %d due times; advance again, or cancel "+
				"the records that recur most often", s.dev.stopsMax)
		}
		gap = min(gap, left)
		s.dev.clock.Advance(gap)
		left -= gap
	}
}
