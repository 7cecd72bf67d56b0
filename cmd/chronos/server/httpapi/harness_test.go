package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// epoch is the initial time of the test clock.
var epoch = time.Date(2026, 11, 24, 17, 0, 0, 0, time.UTC)

// node is an API with in-memory backends.
type node struct {
	t          *testing.T
	api        *httpapi.API
	backends   httpapi.Backends
	schedules  *apitest.Schedules
	shares     *apitest.Shares
	operations *apitest.Operations
	backups    *backups
	clock      *clock.Manual
}

// newNode returns a node with the topics "orders" and "parcels". "orders" has n pending records,
// due a minute apart.
func newNode(t *testing.T, n int, allowRemote bool) *node {
	t.Helper()
	c := clock.NewManual(epoch)
	x := &node{
		t: t, clock: c, schedules: apitest.New(c, "orders", "parcels"), shares: apitest.NewShares(),
		api: httpapi.New(httpapi.Options{AllowRemoteWrites: allowRemote, Logger: zap.NewNop()}),
	}
	for i := range n {
		x.schedules.Add(pending.Record{
			Topic: "orders", Position: entry.Position{Epoch: 3, Offset: batch.Offset(i)},
			Due: clock.ToMs(epoch).Add(time.Duration(i+1) * time.Minute), State: "pending",
			ID: fmt.Sprintf("id-%d", i), Key: fmt.Appendf(nil, "key-%d", i%2),
			Appended: clock.ToMs(epoch) - 5, Created: clock.ToMs(epoch) - 9,
			Bytes: 10, Value: []byte("value"), Headers: []batch.Header{{Key: "h", Value: []byte{0xff}}},
		})
	}
	x.shares.Fill()
	x.operations, x.backups = apitest.NewOperations(), new(backups)
	x.backends = httpapi.Backends{
		Schedules: x.schedules, Shares: x.shares, Overviews: newOverviews(), Operations: x.operations,
		Records: apitest.Records(apitest.AcceptAll), ProduceQuota: apitest.NoQuota,
		Backups: x.backups, Restores: noRestores{},
	}
	x.api.Open(x.backends)
	return x
}

func (x *node) useRecords(records httpapi.Records, quota httpapi.Quota) {
	x.backends.Records, x.backends.ProduceQuota = records, quota
	x.api.Open(x.backends)
}

// request builds a local request, as curl would send it.
func request(method, target, body string) *http.Request {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.RemoteAddr, r.Host = "127.0.0.1:51234", "127.0.0.1:8080"
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	return r
}

func (x *node) do(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	x.api.ServeHTTP(w, r)
	return w
}

// mustSucceed sends a request that must succeed, and decodes the response.
func (x *node) mustSucceed(method, target, body string, into any) {
	x.t.Helper()
	w := x.do(request(method, target, body))
	if w.Code != http.StatusOK {
		x.t.Fatalf("%s %s: %d %s", method, target, w.Code, w.Body)
	}
	if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
		x.t.Fatalf("%s %s: %v in %s", method, target, err, w.Body)
	}
}

// mustFail sends a request that must fail, and returns the Problem.
func (x *node) mustFail(r *http.Request) httpapi.Problem {
	x.t.Helper()
	w := x.do(r)
	var p httpapi.Problem
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil || p.Status != w.Code || p.Detail == "" ||
		w.Header().Get("Content-Type") != "application/problem+json" {
		x.t.Errorf("%s %s: %d %s, %v", r.Method, r.URL, w.Code, w.Body, err)
	}
	return p
}

// due returns the due times of the pending records, in minutes after epoch.
func (x *node) due() (minutes []int) {
	for _, r := range x.schedules.Pending() {
		minutes = append(minutes, int(r.Due.Sub(clock.ToMs(epoch)).Minutes()))
	}
	return minutes
}
