package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// blockingLists is a backend whose ListPending blocks until it is cancelled.
type blockingLists struct{ *apitest.Schedules }

func (l blockingLists) ListPending(
	ctx context.Context, _ pending.Filter,
) (pending.Page, error) {
	<-ctx.Done()
	return pending.Page{}, ctx.Err()
}

// TestScansDoNotBlockCommands checks that a command runs however many list requests are queued, and
// that the queued requests get a shutdown error on Close.
func TestScansDoNotBlockCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lists = 40
		x := newNode(t, 1, false)
		x.backends.Schedules = blockingLists{x.schedules}
		x.api.Open(x.backends)
		responses := make(chan *httptest.ResponseRecorder, lists)
		for range lists {
			go func() { responses <- x.do(request("GET", "/v1/schedules", "")) }()
		}
		synctest.Wait()
		if w := x.do(request("DELETE", "/v1/schedules/orders/0/3.0.0", "")); w.Code != http.StatusOK {
			t.Errorf("a command during %d list requests: %d %s", lists, w.Code, w.Body)
		}
		x.api.Close()
		for range lists {
			w := <-responses
			if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "shutting down") {
				t.Errorf("a list when the server stops: %d %s", w.Code, w.Body)
			}
		}
	})
}
