package httpapi_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// endlessJobs is a pull.Backend whose topic "orders" always has a job. Each settlement gets the same result.
type endlessJobs struct {
	mu     sync.Mutex
	result dispatch.Settled
	last   pull.Settlement
}

var (
	jobReceipt  = pull.Receipt{Offset: 7, Lease: ledger.NewLease(1)}
	withReceipt = strings.NewReplacer("RECEIPT", pull.ReceiptsOf("idle").Format(jobReceipt),
		"FOREIGN", pull.ReceiptsOf("other").Format(jobReceipt)).Replace
)

func (*endlessJobs) Topics(context.Context, string, []pull.WorkerID) ([]string, bool, error) {
	return []string{"orders"}, false, nil
}

func (*endlessJobs) IsIsolated() bool { return false }

func (*endlessJobs) HasPriorities(string) bool { return false }

func (*endlessJobs) Leaders([]string) map[int32][]share.Partition {
	return map[int32][]share.Partition{1: {{}}}
}

func (*endlessJobs) Locate(share.Partition) (string, int32) { return "orders", 1 }

func (*endlessJobs) Lease(context.Context, int32, string, *pull.LeaseRequest) (pull.Leased, error) {
	return pull.Leased{HasSome: true, Lock: time.Minute, Jobs: []pull.Job{{
		Receipt: jobReceipt, Topic: "orders", Attempt: 2, Key: []byte{0xff}, Value: []byte("mail"), ScheduleID: []byte("id"),
		Headers: []batch.Header{{Key: "h", Value: []byte("v")}},
	}}}, nil
}

func (b *endlessJobs) Settle(_ context.Context, _ int32, _ string, all []pull.Settlement) (pull.Settled, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := pull.Settled{Lock: time.Minute}
	for _, b.last = range all {
		s.Results = append(s.Results, b.result)
	}
	return s, nil
}

func newWorkersNode(t *testing.T, mode authz.Mode, quota httpapi.Quota) (secureNode, *endlessJobs) {
	x, backend := newSecureNode(t, mode), &endlessJobs{result: dispatch.Applied}
	n := pull.New(pull.Options{
		Backend: backend, Clock: clock.Real(), PollsMax: 9, PollsOf: func(string) int64 { return 0 },
	})
	t.Cleanup(n.Close)
	x.backends.Workers, x.backends.FetchQuota = n, quota
	x.api.Open(x.backends)
	return x, backend
}

func (x secureNode) pull(user, line string) *http.Request {
	return x.as(user, "POST /v1/shares/idle/"+withReceipt(line))
}

func TestWorkersGetDistinctResults(t *testing.T) {
	x, backend := newWorkersNode(t, authz.Off, apitest.NoQuota)
	const one = ` {"receipt":"RECEIPT"}`
	for _, test := range []struct {
		line   string
		result dispatch.Settled
		status int
		want   string
	}{
		{"receive", "", 200, `"attempt":2,"timestamp_ms":0,"id":"id",` +
			`"key_base64":"/w==","value":"mail","headers":[{"name":"h"`},
		{`receive {"wait":"1h","complete":["x","RECEIPT"]}`, dispatch.Lost, 200, `[{"result":"invalid"},{"result":"lost"}]`},
		{`receive {"wait":0,"complete":[]}`, "", 200, `"lock_ms":60000,"results":[]`},
		{`receive {"wait":20}`, "", 400, "has no unit"},
		{`receive {"wait":"soon"}`, "", 400, "soon"},
		{`receive {"max":0}`, "", 400, "want 1 to 1000"},
		{`receive {"limit":5}`, "", 400, "limit"},
		{"complete" + one, dispatch.Applied, 200, `{"result":"done"}`},
		{"complete" + one, dispatch.Repeated, 200, `{"result":"repeated"}`},
		{"complete" + one, dispatch.Finished, 200, `{"result":"finished"}`},
		{"complete" + one, dispatch.Lost, 409, "problem:lock-lost"},
		{`complete {"receipt":"xRECEIPT"}`, "", 400, "problem:invalid-receipt"},
		{`complete {"receipt":"FOREIGN"}`, "", 400, "problem:foreign-receipt"},
		{`complete {"receipts":["FOREIGN","RECEIPT"]}`, dispatch.Applied, 200, `[{"result":"foreign"},{"result":"done"}]`},
		{`complete {"receipts":[]}`, "", 200, `{"results":[]}`},
		{`complete {"receipts":[` + strings.Repeat(`"",`, 1000) + `""]}`, "", 400, "at most 1000"},
		{`complete {"receipt":null}`, "", 400, "either receipt or receipts"},
		{"extend" + one, dispatch.Applied, 200, `{"result":"done","cancelled":false,"lock_ms":60000}`},
		{"extend" + one, dispatch.LastAttempt, 200, `"cancelled":true`},
		{"extend" + one, dispatch.Finished, 409, "problem:lock-lost"},
		{"extend" + one, dispatch.NoRenewal, 409, "share.renew.acknowledge.enable"},
		{`fail {"receipt":"RECEIPT","final":true,"retry_in":"1s"}`, "", 400, "is not retried"},
		{`defer {"receipt":"RECEIPT","in":"3651d"}`, "", 400, "the limit is 3650d"},
	} {
		backend.result = test.result
		schema := "Settlement"
		if test.status != 200 {
			schema = "Problem"
		} else if strings.HasPrefix(test.line, "receive") {
			schema = "Received"
		}
		httpapi.CheckSchema(t, schema, x.expect(x.pull("", test.line), test.status, test.want).Body.Bytes())
	}
}

func TestAReasonIsCutAtACharacter(t *testing.T) {
	x, backend := newWorkersNode(t, authz.Off, apitest.NoQuota)
	x.expect(x.pull("", `fail {"receipt":"RECEIPT","retry_in":"1.5s","reason":"<`+strings.Repeat("é", 100_000)+`>>"}`), 200)
	reason := "<" + strings.Repeat("é", 255) + "\n…\n" + strings.Repeat("é", 764) + ">>"
	want := ledger.Failure{Reason: reason, RetryAfter: 1500 * time.Millisecond, ReplacesBackoff: true}
	if got := backend.last; got.Type != ledger.Release || *got.Failure != want {
		t.Errorf("got type %d with %+v", got.Type, got.Failure)
	}
}

// brokenConnection is a response that cannot be sent.
type brokenConnection struct{ *httptest.ResponseRecorder }

func (brokenConnection) FlushError() error { return errors.New("broken pipe") }

func TestJobsThatCannotBeSentArePutBack(t *testing.T) {
	x, backend := newWorkersNode(t, authz.Off, apitest.NoQuota)
	x.api.ServeHTTP(brokenConnection{httptest.NewRecorder()}, x.pull("", "receive"))
	if got := backend.last; got.Receipt != jobReceipt || !got.Failure.IsPutOff {
		t.Errorf("got %+v", got)
	}
}

func TestWorkersNeedReadOnTheTopic(t *testing.T) {
	x, _ := newWorkersNode(t, authz.Enforce, apitest.NoQuota)
	for _, line := range []string{"receive", "complete", "fail", "extend", "defer"} {
		if line != "receive" {
			line += ` {"receipt":"RECEIPT"}`
		}
		x.SetACLs(allBut(apitest.Allow("alice", acl.Read, acl.OfTopic("orders")))...)
		x.expect(x.pull("alice", line), 403, "!orders")
		x.SetACLs(append(grant(acl.OfGroup("idle"), acl.Read), grant(acl.OfTopic("orders"), acl.Read)...)...)
		x.expect(x.pull("alice", line), 200)
	}
	wantTexts(t, x.CloseAudit(), "resource=Topic:orders verdict=denied", "!verdict=allowed")
}

func TestPollsCountTowardTheFetchQuota(t *testing.T) {
	charged := 0
	x, backend := newWorkersNode(t, authz.Off, func(_, _ string, bytes int) time.Duration {
		charged += bytes
		return time.Duration(charged) * time.Second
	})
	x.expect(x.pull("", "receive"), 200)
	w := x.expect(x.pull("", `receive {"wait":"5s","complete":["RECEIPT"]}`), 429, "consumer_byte_rate")
	if got := w.Header().Get("Retry-After"); got != "7" || backend.last.Type != ledger.Accept {
		t.Errorf("Retry-After is %q, and the last settlement %+v", got, backend.last)
	}
}
