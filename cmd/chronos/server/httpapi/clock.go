package httpapi

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/restores"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/timer"
)

// This file has the routes of the two states in which a server holds all deliveries: an untrusted
// clock, and an unfinished restore.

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
	jump := c.schedules.AcceptClock()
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
	d, err := batch.ParseDelay(body.By, c.schedules.ClockState().Now)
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
	s := c.schedules.ClockState()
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

// FinishRequest is the body of POST /v1/restore/finish.
type FinishRequest struct {
	Overdue string `json:"overdue"` // restores.Deliver or restores.Skip
	// AsOf limits a skip to the records that are due at or before it. The default is now.
	AsOf *Timestamp `json:"as_of,omitempty"`
}

func (*FinishRequest) restrictions() []string { return []string{"as_of"} }

// asOfAheadMax is how far as_of may be in the future. It may come from another broker's clock.
const asOfAheadMax = time.Minute

// overdueAsOf returns the time up to which restored records are overdue. It is never after now.
func (c *call) overdueAsOf(given *timestamp) (timer.UnixMs, error) {
	now := c.schedules.ClockState().Server
	if given == nil {
		return now, nil
	}
	asOf := timer.UnixMs(*given)
	if asOf > now.Add(asOfAheadMax) {
		return 0, invalidf("as_of is %s, which is after the server's time, %s; only records that are "+
			"already due are overdue", FormatTimestamp(asOf), FormatTimestamp(now))
	}
	return min(asOf, now), nil
}

func showRestore(c *call) (any, error) {
	text, err := c.query.text("as_of", false)
	given := timeParam(text, "as_of", &err)
	if err != nil {
		return nil, err
	}
	asOf, err := c.overdueAsOf(given)
	if err != nil {
		return nil, err
	}
	return restores.Show(c.ctx, c.schedules, asOf, func(topic string) bool {
		return c.seesTopic(acl.Describe, topic)
	})
}

// finishRestore ends the hold after a restore. It has no effect if deliveries are not held.
func finishRestore(c *call) (any, error) {
	var r FinishRequest
	switch err := readBody(c.request, &r); {
	case err != nil:
		return nil, err
	case r.Overdue != restores.Deliver && r.Overdue != restores.Skip:
		return nil, invalidf(`overdue is %.40q; set it to "deliver" or "skip"`, r.Overdue)
	case r.Overdue == restores.Deliver && r.AsOf != nil:
		return nil, invalidf(`as_of limits a skip; leave it out, or set overdue to "skip"`)
	}
	asOf, err := c.overdueAsOf(r.AsOf)
	if err != nil {
		return nil, err
	}
	o := replication.FinishOptions{Skip: r.Overdue == restores.Skip, AsOf: asOf}
	finished, err := restores.Finish(c.ctx, c.schedules, o)
	fields := []zap.Field{
		zap.String("backup", finished.Backup), zap.String("overdue", r.Overdue),
		zap.String("as_of", FormatTimestamp(asOf)), zap.Int64("skipped", finished.Skipped.Total()),
	}
	switch {
	case err == nil && !finished.WasHeld:
		c.audit("no restore to finish")
	case err == nil:
		c.audit("restore finished", fields...)
	case finished.Skipped.Total() > 0:
		c.audit("finish of a restore interrupted", fields...)
	}
	if errors.Is(err, cluster.ErrNoMetadataQuorum) || errors.Is(err, cluster.ErrNoResponse) {
		return nil, problemf(kindUnavailable, "%v; %s", err, outcomeUnknown)
	}
	return finished, err
}
