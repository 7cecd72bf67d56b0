package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// blockingCommands is a backend whose commands block until they are cancelled.
type blockingCommands struct {
	*apitest.Schedules
	begun chan struct{}
	ended sync.WaitGroup
}

func (s *blockingCommands) Execute(ctx context.Context, _ pending.Command) (pending.Result, error) {
	s.begun <- struct{}{}
	<-ctx.Done()
	s.ended.Done()
	return pending.Result{}, ctx.Err()
}

// TestCloseEndsAndAwaitsRequests fills all request slots. One more request must be rejected, and
// Close must end all requests before it returns.
func TestCloseEndsAndAwaitsRequests(t *testing.T) {
	const slots = 16
	x := newNode(t, 1, false)
	s := &blockingCommands{Schedules: x.schedules, begun: make(chan struct{})}
	s.ended.Add(slots)
	x.backends.Schedules = s
	x.api.Open(x.backends)
	cancelRecord := func() *httptest.ResponseRecorder {
		return x.do(request("DELETE", "/v1/schedules/orders/0/3.0.0", ""))
	}
	responses := make(chan *httptest.ResponseRecorder, slots)
	for range slots {
		go func() { responses <- cancelRecord() }()
		<-s.begun
	}
	if w := cancelRecord(); w.Code != http.StatusServiceUnavailable {
		t.Errorf("one too many: %d %s", w.Code, w.Body)
	}
	x.api.Close()
	s.ended.Wait()
	for range slots {
		if w := <-responses; w.Code != http.StatusServiceUnavailable ||
			!strings.Contains(w.Body.String(), "the server is shutting down") {
			t.Errorf("cancelled by Close: %d %s", w.Code, w.Body)
		}
	}
	if w := cancelRecord(); w.Code != http.StatusServiceUnavailable {
		t.Errorf("after Close: %d %s", w.Code, w.Body)
	}
}
