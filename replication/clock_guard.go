package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// clockName is the name of the clock state file in the data directory.
const clockName = "clock"

// guardClock wraps Options.Clock in the clock guard, which detects jumps of the wall clock. From
// then on, all components of the Manager and all callers of Clock use the guarded time. A corrupt
// state file is treated as missing, so the system clock is trusted as in a new directory.
func (m *Manager) guardClock() error {
	o := clock.GuardOptions{
		Jump: m.o.MaxClockJump, Downtime: m.o.MaxDowntime,
		Boot: m.o.BootID, OnChange: m.clockChanged,
	}
	path := m.clockPath()
	data, err := m.o.FS.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read the clock state file: %w", err)
	default:
		last, err := clock.DecodeRecord(data)
		if err != nil {
			m.o.Logger.Warn(
				"the clock state file is corrupt; trusting the system clock without checking for a jump",
				zap.String("file", path), zap.Error(err))
			break
		}
		o.Last = &last
	}
	m.clocks = newClockKeeper(m)
	m.guard = clock.NewGuard(m.o.Clock, o)
	m.o.Clock = m.guard
	if s := m.guard.State(); s.Distrust != clock.NoDistrust {
		m.o.Logger.Error("the clock is far from the newest time in the data directory; deliveries and "+
			"time-based deletion are paused until the clock is corrected or you run: chronos clock accept",
			zap.Time("clock", s.Wall), zap.Time("newest", s.Server), zap.Duration("ahead", s.Jump),
			zap.Duration("maxDowntime", m.o.MaxDowntime))
	}
	return nil
}

func (m *Manager) clockPath() string { return m.o.FS.PathJoin(m.o.DataDir, clockName) }

// Clock returns the node's guarded clock. Every time-based decision about the node's data must use
// it.
func (m *Manager) Clock() clock.Clock { return m.o.Clock }

// clockChanged is the guard's callback. It runs on the goroutine that read the clock, which may
// hold locks.
func (m *Manager) clockChanged(c clock.Change, jump time.Duration) {
	switch c {
	case clock.Jumped:
		m.o.Logger.Error("the clock has jumped ahead; deliveries and time-based deletion are paused "+
			"until the clock agrees with the elapsed time or you run: chronos clock accept",
			zap.Duration("jump", jump), zap.Duration("maxClockJump", m.o.MaxClockJump))
	case clock.TrustRestored:
		m.o.Logger.Info("the clock agrees with the elapsed time again; deliveries resume")
	case clock.SetBack:
		m.o.Logger.Warn(
			"the clock was set back; pending records are delivered when it reaches their due times")
	case clock.Returned:
		m.o.Logger.Info("the clock moved forward again after being set back; records scheduled with a " +
			"delay in between are postponed by that step")
	case clock.Unchanged, clock.Adjusted: // saved, but not logged
	}
	m.clocks.notify()
}

// ClockState describes whether the node trusts its clock.
type ClockState struct {
	Now clock.UnixMs // wall-clock time
	// Server is the time that the node uses. It is the wall-clock time while that is trusted, and is
	// otherwise extrapolated from the elapsed time.
	Server clock.UnixMs
	// Offset is how far the wall clock is ahead of the extrapolated time. It is negative after the
	// clock was set back.
	Offset time.Duration
	// Jump is the size of the untrusted jump that pauses deliveries, or 0 if the clock is trusted. It
	// is negative if the clock has been behind the newest recorded time since startup.
	Jump    time.Duration
	MaxJump time.Duration // largest trusted forward jump; 0 means no limit
	// AtStart is true if the jump was detected at startup.
	AtStart bool
}

// ClockState reads the clock and returns its state.
func (m *Manager) ClockState() ClockState {
	s := m.guard.State()
	return ClockState{
		Now: clock.ToMs(s.Wall), Server: clock.ToMs(s.Server), Offset: s.Offset, Jump: s.Jump,
		MaxJump: m.o.MaxClockJump, AtStart: s.Distrust == clock.DistrustStart,
	}
}

// AcceptClock trusts the current wall-clock time, so that records due by that time are delivered.
// It returns the size of the accepted jump. If the clock is already trusted, it does nothing and
// returns 0.
func (m *Manager) AcceptClock() (jump time.Duration) {
	if jump = m.guard.Accept(); jump == 0 {
		return 0
	}
	m.o.Logger.Warn("an operator has accepted the clock; deliveries resume",
		zap.Duration("jump", jump))
	m.clocks.notify()
	if m.o.Manual {
		m.clocks.reconcileIfWoken()
	} else {
		m.clocks.saveOrWarn()
	}
	m.wakeSchedules()
	return jump
}

// followRestore holds deliveries, retention and expiry exactly while the metadata has an unfinished
// restore. It must see an image before any partition of that image is opened.
func (m *Manager) followRestore(image *metadata.Image) {
	switch r := image.Restore(); {
	case r != nil && !m.guard.IsHeld():
		m.guard.Hold(r.TakenAt)
		m.o.Logger.Warn("the data was restored from a backup; scheduled deliveries and retention are "+
			"held until you run: chronos restore finish",
			zap.String("backup", r.Backup), zap.Time("takenAt", r.TakenAt.Time()))
	case r == nil && m.guard.Release():
		m.o.Logger.Info("the restore is finished; scheduled deliveries and retention resume")
		m.wakeSchedules()
	}
}

// wakeSchedules makes every schedule read the clock again.
func (m *Manager) wakeSchedules() {
	for _, p := range m.partitions() {
		if s := p.Schedule(); s != nil {
			s.Wake()
		}
	}
}

// AwaitDeliveries waits until consumers can read every record that is due, except in paused topics.
// It returns a lower bound of the next delivery's time, or entry.Never. It requires a single node,
// and calls must not overlap.
func (m *Manager) AwaitDeliveries(ctx context.Context) (next clock.UnixMs, err error) {
	next = entry.Never
	for _, p := range m.partitions() {
		s := p.Schedule()
		if s == nil {
			continue
		}
		due, err := s.AwaitIdle(ctx)
		if errors.Is(err, timer.ErrClosed) && p.Offline() == nil {
			continue // The topic was deleted.
		} else if err != nil {
			return next, fmt.Errorf("partition %s has not delivered its due records: %w", p.Name(), err)
		}
		next = min(next, due)
	}
	return next, nil
}
