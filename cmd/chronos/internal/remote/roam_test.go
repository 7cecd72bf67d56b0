package remote

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestClientOutlivesTheOnlyGivenBroker stops the broker at --http, which has named one other broker.
func TestClientOutlivesTheOnlyGivenBroker(t *testing.T) {
	isolate(t)
	for clusterID, want := range map[string]int32{"ours": 1, "behind a tunnel": 0} {
		other, posts := fakeAPI(t, "ours", http.StatusOK)
		state := httpapi.ClusterResponse{IsCluster: true, Cluster: &httpapi.Cluster{
			ID: clusterID, Responder: 1,
			Brokers: []httpapi.Broker{{Listeners: []httpapi.Listener{{Protocol: "plaintext", Addr: fakeBroker(t, other)}}}},
		}}
		given := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(state)
		}))
		c := New(clock.Real())
		c.addresses.http = strings.TrimPrefix(given.URL, "http://")
		c.Client().LearnBrokers(t.Context())
		given.Close()
		post := func() error { return c.Client().Call(t.Context(), "POST", "/v1/clock/accept", nil, new(any)) }
		wantError(t, post(), "is the server running?")
		if err := post(); posts.Load() != want || (err == nil) != (want == 1) {
			t.Errorf("cluster %q: the other broker got %d requests, want %d: %v", clusterID, posts.Load(), want, err)
		}
	}
}
