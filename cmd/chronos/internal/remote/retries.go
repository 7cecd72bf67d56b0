package remote

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// unavailableMax is how long a request is retried while the server responds with 503. It is longer
// than a leader change takes. unavailablePause is the time between retries.
const unavailableMax, unavailablePause = 30 * time.Second, 250 * time.Millisecond

// ErrInterrupted means that a signal has ended a request or a pause.
var ErrInterrupted = errors.New("interrupted")

// Request sends a request that is safe to repeat to the HTTP API, with retries.
func (c *Command) Request(ctx context.Context, method, path string, body, into any) error {
	return c.WithRetries(ctx, func() error { return c.Client().Call(ctx, method, path, body, into) })
}

// WithRetries calls try again while the server responds with 503, for at most unavailableMax.
func (c *Command) WithRetries(ctx context.Context, try func() error) error {
	for end := c.clock.Elapsed() + unavailableMax; ; {
		var problem *httpapi.Problem
		err := try()
		if !errors.As(err, &problem) {
			if err != nil && ctx.Err() != nil {
				return ErrInterrupted
			}
			return err
		}
		if problem.Status == http.StatusTooManyRequests { // The user's quota paces the command.
			end = c.clock.Elapsed() + unavailableMax
		} else if problem.Status != http.StatusServiceUnavailable || c.clock.Elapsed() >= end {
			problem.Detail = output.Graphic(problem.Detail) // The detail may contain a user's text.
			return problem
		}
		if err := c.Pause(ctx, unavailablePause); err != nil {
			return err
		}
	}
}

// Pause waits for d. It returns ErrInterrupted if a signal cancels ctx before or during the wait.
func (c *Command) Pause(ctx context.Context, d time.Duration) error {
	if d > 0 && !task.Sleep(c.clock, d, ctx.Done()) || ctx.Err() != nil {
		return ErrInterrupted
	}
	return nil
}
