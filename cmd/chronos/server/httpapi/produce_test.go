package httpapi_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func produce(body string) *http.Request { return request("POST", "/v1/topics/orders/records", body) }

func valueOf(bytes int) string { return `{"value":"` + strings.Repeat("v", bytes) + `"}` }

func TestReceiptsAndFailures(t *testing.T) {
	fate := func(kind staging.FateKind) ingest.Receipt {
		return ingest.Receipt{Kind: kind, Due: 1e12}
	}
	stored := []ingest.Receipt{
		fate(staging.FatePlain), fate(staging.FateScheduled), fate(staging.FateDuplicate),
		fate(staging.FateUnchanged), fate(staging.FateCancellation),
	}
	full := ingest.Receipt{Partition: 1, Err: fmt.Errorf("full: %w", ingest.ErrRefused)}
	down := ingest.Receipt{Partition: 2, Err: fmt.Errorf("down: %w", ingest.ErrUnavailable)}
	for _, c := range []struct {
		failed       []ingest.Receipt
		status       int
		schema, want string
	}{
		{nil, 200, "Produced", `{"receipts":[{"partition":0,"offset":0,"duplicate":false},{"partition":0,` +
			`"due":"2001-09-09T01:46:40.000Z","due_ms":1000000000000,"duplicate":false},{"partition":0,"duplicate":true},` +
			`{"partition":0,"duplicate":false,"unchanged":true},{"partition":0,"duplicate":false}],"warnings":["w"]}`},
		{[]ingest.Receipt{full}, 409, "Problem", `1 of 6 records were not stored","receipts":[{"partition":0,"offset":0,`},
		{[]ingest.Receipt{full, down}, 503, "Problem", `"down: unavailable; 2 of 7 records may or may not be stored`},
	} {
		x := newNode(t, 0, false)
		x.useRecords(apitest.Records(func(ingest.Request) (ingest.Result, error) {
			return ingest.Result{Receipts: append(stored, c.failed...), Warnings: []string{"w"}}, nil
		}), apitest.NoQuota)
		w := x.do(produce(valueOf(1)))
		if w.Code != c.status {
			t.Errorf("got %d %s, want %d", w.Code, w.Body, c.status)
		}
		wantTexts(t, w.Body.String(), c.want)
		httpapi.CheckSchema(t, c.schema, w.Body.Bytes())
	}
}

func TestRefusedProduceRequests(t *testing.T) {
	x := newNode(t, 0, false)
	x.useRecords(apitest.Records(func(ingest.Request) (ingest.Result, error) {
		t.Error("a refused request has reached the backend")
		return ingest.Result{}, nil
	}), apitest.NoQuota)
	for want, change := range map[string]func(*http.Request){
		"403 from this machine only": func(r *http.Request) { r.RemoteAddr = "192.0.2.7:1234" },
		"403 cross-origin":           func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
		"415 application/json":       func(r *http.Request) { r.Header.Set("Content-Type", "text/plain") },
		"400 Idempotency-Key":        func(r *http.Request) { r.Header.Set("Idempotency-Key", "") },
		"400 unknown parameter":      func(r *http.Request) { r.URL.RawQuery = "key=a" },
		"413 4194304 bytes":          func(r *http.Request) { r.ContentLength = 4<<20 + 1 },
		"413 exceeds the limit": func(r *http.Request) {
			r.ContentLength, r.Body = -1, io.NopCloser(strings.NewReader(valueOf(4<<20)))
		},
	} {
		r := produce(valueOf(1))
		change(r)
		status, text, _ := strings.Cut(want, " ")
		if p := x.mustFail(r); fmt.Sprint(p.Status) != status || !strings.Contains(p.Detail, text) {
			t.Errorf("got %d %s, want %s", p.Status, p.Detail, want)
		}
	}
}

// TestProducersHaveTheirOwnLimit fills the memory for produce requests with requests that wait for
// their leader.
func TestProducersHaveTheirOwnLimit(t *testing.T) {
	seeds.Long(t)
	x := newNode(t, 0, false)
	entered, release := make(chan struct{}), make(chan struct{})
	x.useRecords(apitest.Records(func(r ingest.Request) (ingest.Result, error) {
		select {
		case entered <- struct{}{}:
			<-release
		case <-release:
		}
		return apitest.AcceptAll(r)
	}), apitest.NoQuota)
	var requests sync.WaitGroup
	const bytes = 1<<20 - 2048
	for range 32 { // twice the number of other requests that may run at once
		requests.Go(func() { x.do(produce(valueOf(bytes))) })
		<-entered
	}
	if p := x.mustFail(produce(valueOf(bytes))); p.Type != "urn:chronosdb:problem:busy" {
		t.Errorf("beyond the limit: %+v", p)
	}
	x.mustSucceed("POST", "/v1/topics/orders/pause", "", new(any))
	close(release)
	requests.Wait()
	for range 40 { // Neither accepted nor refused requests keep their memory.
		x.mustFail(produce(valueOf(bytes) + "}"))
	}
	x.mustSucceed("POST", "/v1/topics/orders/records", valueOf(bytes), new(any))
}

func TestThrottledProducerIsToldHowLongToWait(t *testing.T) {
	x, charged := newNode(t, 0, false), 0
	x.useRecords(apitest.Records(apitest.AcceptAll), func(_, _ string, bytes int) time.Duration {
		charged += bytes
		return time.Duration(charged) * 100 * time.Millisecond
	})
	x.mustSucceed("POST", "/v1/topics/orders/records", valueOf(9), new(any))
	if w := x.do(produce(valueOf(9))); w.Code != 429 || w.Header().Get("Retry-After") != "3" || charged != 21 {
		t.Errorf("got %d %v after %d bytes", w.Code, w.Header(), charged)
	}
}
