package httpapi

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/timer"
)

// TimeHeader is the response header that holds the server's time in Unix milliseconds. Clients
// compute the time until a record is due from it, because their own clocks may differ.
const TimeHeader = "Chronos-Time-Ms"

// DevClock is the backend that advances the clock. *server.Server implements it and documents the
// methods.
type DevClock interface {
	Advance(ctx context.Context, d time.Duration) error
	Advanced() time.Duration
}

// Errors of an advance that has not moved the clock.
var (
	ErrNotDev = errors.New(
		"the clock can be advanced only on a server for tests; start one with: chronos serve --dev")
	ErrInvalidAdvance = errors.New("invalid duration")
)

// AdvanceRequest is the body of a request to advance the clock.
type AdvanceRequest struct {
	By string `json:"by"` // a duration, written as in chronos-schedule-delay
}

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
	// Dev is set if the server runs with --dev. AdvancedMs is then the sum of all advances, which Now
	// includes.
	Dev        bool  `json:"dev,omitempty"`
	AdvancedMs int64 `json:"advanced_ms,omitempty"`
}

func showClock(c *call) (any, error) { return c.clockResponse(), nil }

// acceptClock makes the server trust its current clock. It has no effect if the clock is already
// trusted.
func acceptClock(c *call) (any, error) {
	jump := c.Schedules.AcceptClock()
	response := c.clockResponse()
	response.AcceptedMs = jump.Milliseconds()
	c.audit("clock accepted", zap.Duration("jump", jump))
	return response, nil
}

// advanceClock moves the clock forward, and responds when the due records have been delivered.
func advanceClock(c *call) (any, error) {
	dev := c.api.o.DevClock
	if dev == nil {
		return nil, problemf(kindRefused, "%v", ErrNotDev)
	}
	var body AdvanceRequest
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	d, err := timetext.ParseDelay(body.By)
	if err != nil {
		return nil, invalidf("by: %v", err)
	}
	switch err := dev.Advance(c.ctx, d); {
	case errors.Is(err, ErrInvalidAdvance):
		return nil, invalidf("%v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return nil, problemf(kindTimedOut, "%v; a request may take %s, so advance again by the rest",
			err, requestTimeout)
	case err != nil: // The text says how far the clock has moved.
		return nil, problemf(kindRefused, "%v", err)
	}
	c.audit("clock advanced", zap.Duration("by", d))
	return c.clockResponse(), nil
}

func (c *call) clockResponse() ClockResponse {
	s := c.Schedules.ClockState()
	response := ClockResponse{
		Now: FormatTimestamp(s.Now), NowMs: s.Now,
		OffsetMs: s.Offset.Round(time.Millisecond).Milliseconds(), Held: s.Jump != 0, AtStart: s.AtStart,
		MaxJumpMs: s.MaxJump.Milliseconds(),
	}
	if dev := c.api.o.DevClock; dev != nil {
		response.Dev, response.AdvancedMs = true, dev.Advanced().Milliseconds()
	}
	return response
}
