package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// IsUnanswered reports whether an HTTP call has left its question open. A refusal is an answer.
func IsUnanswered(err error) bool {
	p, isProblem := errors.AsType[*httpapi.Problem](err)
	if isProblem {
		return p.Status >= http.StatusInternalServerError || p.Status == http.StatusTooManyRequests
	}
	return errors.Is(err, ErrUnreachable) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.As(err, new(net.Error)) // This includes the deadline of a context.
}

// SilenceNote returns the line that keeps a user from taking a timeout for a "no".
func SilenceNote(question string) string {
	return "note: the server has not said in time " + question
}

// getExtra reads information that a command can do without, and prints a note after a timeout.
func (c *HTTPClient) getExtra(ctx context.Context, question, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	err := c.Call(ctx, http.MethodGet, path, nil, into)
	if errors.Is(err, context.DeadlineExceeded) {
		fmt.Fprintln(c.addresses.notices, SilenceNote(question))
	}
	return err
}
