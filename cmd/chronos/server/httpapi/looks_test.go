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

// large are schedules whose list takes until it is cancelled.
type large struct{ *apitest.Schedules }

func (l large) ListPending(
	ctx context.Context, _ pending.Filter,
) ([]pending.Record, string, error) {
	<-ctx.Done()
	return nil, "", ctx.Err()
}

// TestListsLeaveRoomForOrders: however many wait for their turn, an order is carried out. Those that
// still wait when the server stops are told that it does.
func TestListsLeaveRoomForOrders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lists = 40
		x := newNode(t, 1, false)
		x.api.Open(large{x.schedules}, x.shares)
		answers := make(chan *httptest.ResponseRecorder, lists)
		for range lists {
			go func() { answers <- x.do(request("GET", "/v1/schedules", "")) }()
		}
		synctest.Wait()
		if w := x.do(request("DELETE", "/v1/schedules/orders/0/3.0.0", "")); w.Code != http.StatusOK {
			t.Errorf("an order beside %d lists: %d %s", lists, w.Code, w.Body)
		}
		x.api.Close()
		for range lists {
			w := <-answers
			if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "stops") {
				t.Errorf("a list when the server stops: %d %s", w.Code, w.Body)
			}
		}
	})
}
