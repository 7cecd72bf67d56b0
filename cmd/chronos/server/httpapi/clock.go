package httpapi

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/timer"
)

// ClockAnswer says what the server thinks of its clock.
type ClockAnswer struct {
	Now   string       `json:"now"` // the server's time of day, for a person
	NowMs timer.UnixMs `json:"now_ms"`
	// OffsetMs is how far it is ahead of what it would be by the time that has passed; negative
	// after it was set back.
	OffsetMs int64 `json:"offset_ms"`
	// Held says that it has jumped ahead by more than MaxJumpMs, or was found far from the newest
	// recorded time at a start: all deliveries wait, and nothing is deleted for its age, until it is
	// set right or accepted.
	Held      bool  `json:"held"`
	AtStart   bool  `json:"at_start,omitempty"` // the latter
	MaxJumpMs int64 `json:"max_jump_ms"`        // 0: it is always trusted
	// AcceptedMs is the jump that was accepted by this order, negative for a clock that was behind;
	// absent when there was none.
	AcceptedMs int64 `json:"accepted_ms,omitempty"`
}

func showClock(c *call) (any, error) { return c.clockAnswer(), nil }

// acceptClock trusts the clock as it is. Of a clock that is trusted already it changes nothing.
func acceptClock(c *call) (any, error) {
	jump := c.schedules.AcceptClock()
	answer := c.clockAnswer()
	answer.AcceptedMs = jump.Milliseconds()
	c.note("clock accepted", zap.Duration("jump", jump))
	return answer, nil
}

func (c *call) clockAnswer() ClockAnswer {
	s := c.schedules.ClockState()
	return ClockAnswer{
		Now: FormatMoment(s.Now), NowMs: s.Now,
		OffsetMs: s.Offset.Round(time.Millisecond).Milliseconds(), Held: s.Jump != 0, AtStart: s.AtStart,
		MaxJumpMs: s.MaxJump.Milliseconds(),
	}
}
