package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
)

// source is a cut.Source that calls the HTTP API. It stays with one broker until that broker fails,
// and then tries the cluster's other brokers too.
type source struct {
	client *remote.HTTPClient
	onWait func(error) // is called with each error that package backup will retry
	// isReached is set once the server has accepted a request, or has asked for another attempt.
	isReached atomic.Bool
	// movedFor is the latest reason for leaving a broker. While it is nil, requests go only to the
	// brokers that the user has named.
	movedFor atomic.Pointer[error]
}

// Take implements cut.Source.
func (s *source) Take(ctx context.Context, mayLack ...string) (*cut.Cut, error) {
	isFirst := !s.isReached.Load()
	taken := new(cut.Cut)
	err := s.classify(ctx, s.client.Call(ctx, http.MethodPost, httpapi.TakePath(mayLack), nil, taken))
	if isFirst && s.isReached.Load() {
		s.client.LearnBrokers(ctx)
	}
	if errors.Is(err, cut.ErrUnavailable) {
		s.move(err) // This broker may be cut off from the others.
	}
	if err != nil {
		return nil, err
	}
	return taken, nil
}

// Read implements cut.Source.
func (s *source) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	dst, err := s.client.Download(ctx, httpapi.BatchesPath(r), dst)
	return dst, s.classify(ctx, err)
}

// Renew implements cut.Source.
func (s *source) Renew(ctx context.Context, id cut.ID) error {
	return s.call(ctx, http.MethodPost, cutPath(id)+"/renew", nil)
}

// Release implements cut.Source.
func (s *source) Release(ctx context.Context, id cut.ID) error {
	return s.call(ctx, http.MethodDelete, cutPath(id), nil)
}

// Record implements cut.Source.
func (s *source) Record(ctx context.Context, b cut.Completed) error {
	return s.call(ctx, http.MethodPut, httpapi.LastBackupPath, b)
}

func cutPath(id cut.ID) string { return httpapi.CutsPath + "/" + url.PathEscape(string(id)) }

func (s *source) call(ctx context.Context, method, path string, body any) error {
	return s.classify(ctx, s.client.Call(ctx, method, path, body, new(struct{})))
}

func (s *source) move(reason error) {
	s.movedFor.Store(&reason)
	s.client.LeaveBroker()
}

// cutError is an error of package cut with the message of its cause.
type cutError struct {
	error
	kind error
}

// Unwrap returns the error of package cut.
func (e cutError) Unwrap() error { return e.kind }

// classify converts the result of a request to the errors of package cut.
func (s *source) classify(ctx context.Context, err error) error {
	p, isProblem := errors.AsType[*httpapi.Problem](err)
	switch {
	case err == nil:
		s.isReached.Store(true)
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case isProblem && p.CutError() != nil:
		s.isReached.Store(true)
		if !errors.Is(p.CutError(), cut.ErrUnavailable) {
			return cutError{err, p.CutError()}
		}
	case remote.IsAccessError(err) && !isDenial(err) && s.movedFor.Load() != nil:
		// Without authorization, only the broker on this machine serves a backup. It may come back.
		err = *s.movedFor.Load()
		s.move(err)
	case isProblem, remote.IsAccessError(err):
		return withRemedy(err)
	case !s.isReached.Load() && !errors.Is(err, remote.ErrUnreachable):
		return err // Something else has responded. A server that is only starting is waited for.
	default:
		s.move(err)
	}
	s.onWait(err)
	return cutError{err, cut.ErrUnavailable}
}

// isDenial reports whether the server has refused the user, as every other broker would.
func isDenial(err error) bool {
	p, ok := errors.AsType[*httpapi.Problem](err)
	return ok && (p.Status == http.StatusUnauthorized || strings.Contains(p.Detail, "not authorized"))
}

// withRemedy adds advice to a refusal of the server.
func withRemedy(err error) error {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Status == http.StatusForbidden &&
		isDenial(err) {
		return fmt.Errorf("%w; an administrator can grant it with chronos acl create USER --backup", err)
	}
	return err
}
