package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

var backoff = task.NewBackoff(50*time.Millisecond, time.Second)

// API is the HTTP API of a server or a cluster. *remote.HTTPClient documents the methods.
type API interface {
	Call(ctx context.Context, method, path string, body, into any) error
	LearnBrokers(ctx context.Context)
	LeaveBroker()
}

// Server calls the API, and repeats requests while brokers are unavailable. It is safe for
// concurrent use.
type Server struct {
	API   API
	Clock clock.Clock
	// Timeout limits the time for which one request is repeated.
	Timeout time.Duration
	// OnWait is called with each error that is followed by another attempt.
	OnWait func(error)

	isReached atomic.Bool // some broker has responded
	hasMoved  atomic.Bool // requests may go to a broker that the user has not named
}

func (s *Server) call(ctx context.Context, method, path string, body, into any) error {
	began := s.Clock.Elapsed()
	for attempt := 0; ; attempt++ {
		err := s.API.Call(ctx, method, path, body, into)
		_, hasResponded := errors.AsType[*httpapi.Problem](err)
		if (err == nil || hasResponded) && !s.isReached.Swap(true) {
			s.API.LearnBrokers(ctx)
		}
		switch {
		case err == nil || ctx.Err() != nil || !s.mayPass(err):
			return err
		case s.Clock.Elapsed()-began > s.Timeout:
			return fmt.Errorf("no progress for %s: %w", flagvalue.ShortDuration(s.Timeout), err)
		}
		s.OnWait(err)
		s.hasMoved.Store(true)
		s.API.LeaveBroker() // It may be cut off from the others.
		if err := s.sleep(ctx, backoff.After(attempt)); err != nil {
			return err
		}
	}
}

// mayPass reports whether another attempt, perhaps on another broker, may succeed.
func (s *Server) mayPass(err error) bool {
	p, isProblem := errors.AsType[*httpapi.Problem](err)
	switch {
	case !isProblem:
		return s.isReached.Load() && !remote.IsAccessError(err)
	case p.Status == http.StatusForbidden:
		// Without authorization, only the broker on this machine accepts a restore. It may come back.
		return s.hasMoved.Load() && !strings.Contains(p.Detail, "not authorized")
	}
	return p.Status == http.StatusServiceUnavailable || p.Status == http.StatusTooManyRequests
}

func (s *Server) sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		task.Sleep(s.Clock, d, ctx.Done())
	}
	return ctx.Err()
}

// Unfinished returns the unfinished restore of a topic, or nil.
func (s *Server) Unfinished(ctx context.Context, topic string) (*httpapi.TopicRestore, error) {
	var list httpapi.TopicRestoreList
	err := s.call(ctx, http.MethodGet, httpapi.TopicRestoresPath, nil, &list)
	for _, r := range list.Restores {
		if r.Topic == topic {
			return &r, err
		}
	}
	return nil, err
}

// lacks reports whether the server is known to have no topic with a name, not even an incoming one.
func (s *Server) lacks(ctx context.Context, topic string) (bool, error) {
	// The list comes first, because a topic that leaves it is visible by then.
	if incoming, err := s.Unfinished(ctx, topic); err != nil || incoming != nil {
		return false, err
	}
	err := s.call(ctx, http.MethodGet, "/v1/topics/"+url.PathEscape(topic), nil, new(struct{}))
	switch p, isProblem := errors.AsType[*httpapi.Problem](err); {
	case isProblem && strings.HasSuffix(p.Type, ":unknown-topic"):
		return true, nil
	case remote.IsAccessError(err): // A restore under another name needs no right to the original.
		return false, nil
	}
	return false, err
}

// Abort deletes a topic that is being restored, unless clients can already see it.
func (s *Server) Abort(ctx context.Context, topic string) (r httpapi.AbortedRestore, _ error) {
	err := s.call(ctx, http.MethodDelete, httpapi.TopicRestorePath(topic), nil, &r)
	return r, err
}
