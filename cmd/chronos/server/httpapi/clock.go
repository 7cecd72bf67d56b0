package httpapi

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/timer"
)

// ClockResponse is the state of the server's clock guard, which pauses deliveries after a
// suspicious clock jump.
type ClockResponse struct {
	Now   string       `json:"now"` // the server's wall-clock time, in RFC 3339
	NowMs timer.UnixMs `json:"now_ms"`
	// OffsetMs is how far the wall clock is ahead of the value expected from the elapsed time. It is
	// negative if the clock was set back.
	OffsetMs int64 `json:"offset_ms"`
	// Held is set if the clock has jumped ahead by more than MaxJumpMs, or was far from the newest
	// recorded time at startup. Deliveries and time-based retention are paused until the clock is
	// corrected or accepted.
	Held      bool  `json:"held"`
	AtStart   bool  `json:"at_start,omitempty"` // the jump was detected at startup
	MaxJumpMs int64 `json:"max_jump_ms"`        // 0 means that the clock is always trusted
	// AcceptedMs is the jump that this request has accepted. It is negative if the clock was behind,
	// and omitted if there was no jump.
	AcceptedMs int64 `json:"accepted_ms,omitempty"`
}

func showClock(c *call) (any, error) { return c.clockResponse(), nil }

// acceptClock makes the server trust its current clock. It has no effect if the clock is already
// trusted.
func acceptClock(c *call) (any, error) {
	jump := c.schedules.AcceptClock()
	response := c.clockResponse()
	response.AcceptedMs = jump.Milliseconds()
	c.audit("clock accepted", zap.Duration("jump", jump))
	return response, nil
}

func (c *call) clockResponse() ClockResponse {
	s := c.schedules.ClockState()
	return ClockResponse{
		Now: FormatTimestamp(s.Now), NowMs: s.Now,
		OffsetMs: s.Offset.Round(time.Millisecond).Milliseconds(), Held: s.Jump != 0, AtStart: s.AtStart,
		MaxJumpMs: s.MaxJump.Milliseconds(),
	}
}
