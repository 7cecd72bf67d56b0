package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
)

// clockName is the file in a data directory that says what the node knew of its clock.
const clockName = "clock"

// guardClock puts the node's guard between it and the clock of its options: from here on everything
// below the Manager, and whoever asks it for its Clock, goes by one time. A file that is damaged is
// as good as none: then the clock is trusted as it is, as in a new directory.
func (m *Manager) guardClock() error {
	o := clock.GuardOptions{
		Limits: clock.Limits{Jump: m.o.MaxClockJump, Downtime: m.o.MaxDowntime},
		Boot:   m.o.BootID, OnChange: m.clockChanged,
	}
	path := m.clockPath()
	data, err := m.o.FS.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read what was known of the clock: %w", err)
	default:
		last, err := clock.DecodeRecord(data)
		if err != nil {
			m.o.Logger.Warn("nobody knows any more whether the clock is where it was; it is trusted",
				zap.String("file", path), zap.Error(err))
			break
		}
		o.Last = &last
	}
	m.clocks = newClockKeeper(m)
	m.guard = clock.NewGuard(m.o.Clock, o)
	m.o.Clock = m.guard
	if s := m.guard.State(); s.Doubt != clock.NoDoubt {
		m.o.Logger.Error("the clock is far from the newest time in the data directory; deliveries wait,"+
			" and nothing is deleted for its age, until it is set right, or you type: chronos clock accept",
			zap.Time("clock", s.Day), zap.Time("newest", s.Server), zap.Duration("ahead", s.Jump),
			zap.Duration("maxDowntime", m.o.MaxDowntime))
	}
	m.clocks.saveOrWarn() // on a full disk, too, a start can make room
	return nil
}

func (m *Manager) clockPath() string { return m.o.FS.PathJoin(m.o.DataDir, clockName) }

// Clock returns the time by which the node goes. Whoever decides anything about its data by a time
// has to ask it.
func (m *Manager) Clock() clock.Clock { return m.o.Clock }

// clockChanged is called by whoever has read the clock, perhaps with locks held.
func (m *Manager) clockChanged(c clock.Change, jump time.Duration) {
	switch c {
	case clock.Jumped:
		m.o.Logger.Error("the clock has jumped ahead; deliveries wait, and nothing is deleted for its"+
			" age, until it agrees with the time that has passed, or you type: chronos clock accept",
			zap.Duration("jump", jump), zap.Duration("maxClockJump", m.o.MaxClockJump))
	case clock.Agreed:
		m.o.Logger.Info("the clock agrees with the time that has passed again; deliveries go on")
	case clock.SetBack:
		m.o.Logger.Warn("the clock was set back; what was scheduled before comes when it gets there")
	case clock.Returned:
		m.o.Logger.Info("the clock that was set back has come ahead again; what was scheduled with a" +
			" delay meanwhile is put off by that")
	case clock.Unchanged, clock.Adjusted: // to be written down, and nothing to tell
	}
	m.clocks.nudge()
}

// ClockState is what the node thinks of its clock.
type ClockState struct {
	Now clock.UnixMs // the time of day
	// Server is the time by which the node goes: the time of day, or, while that is not trusted, what
	// it would be by the time that has passed.
	Server clock.UnixMs
	// Offset is how far the time of day is ahead of what it would be by the time that has passed;
	// negative after the clock was set back.
	Offset time.Duration
	// Jump is by how much it is not trusted, so that deliveries wait; 0: it is. It is negative if the
	// clock is behind the newest recorded time since the start.
	Jump    time.Duration
	MaxJump time.Duration // how far ahead it is trusted; 0: always
	// AtStart says that it is not trusted because a start has found it so.
	AtStart bool
}

// ClockState looks at the clock.
func (m *Manager) ClockState() ClockState {
	s := m.guard.State()
	return ClockState{
		Now: clock.ToMs(s.Day), Server: clock.ToMs(s.Server), Offset: s.Offset, Jump: s.Jump,
		MaxJump: m.o.MaxClockJump, AtStart: s.Doubt == clock.DoubtStart,
	}
}

// AcceptClock trusts the clock as it is: what is due by it is delivered. It returns by how much the
// clock had jumped, which is 0 if it was trusted already: then nothing is done.
func (m *Manager) AcceptClock() (jump time.Duration) {
	if jump = m.guard.Accept(); jump == 0 {
		return 0
	}
	m.o.Logger.Warn("an operator has accepted the clock; deliveries go on", zap.Duration("jump", jump))
	m.clocks.nudge()
	if m.o.Manual {
		m.clocks.tendIfWoken()
	} else {
		m.clocks.saveOrWarn()
	}
	m.wakeSchedules()
	return jump
}

// wakeSchedules makes them look at the clock again.
func (m *Manager) wakeSchedules() {
	for _, p := range m.partitions() {
		if s := p.Schedule(); s != nil {
			s.Wake()
		}
	}
}
