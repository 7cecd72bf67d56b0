package httpapi_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const consumerRate, producerRate = "consumer_byte_rate", "producer_byte_rate"

// recordRoutes has the rest of a request, its quota, and its status within the quota. This node has no Kafka APIs,
// so TestTeamsOverHTTP in package integration charges the routes with 503.
var recordRoutes = map[string]struct {
	rest, quota string
	status      int
}{
	"GET /v1/schedules":                                        {"?topic=orders", consumerRate, 200},
	"GET /v1/schedules/history":                                {"?topic=orders&id=a", consumerRate, 200},
	"GET /v1/schedules/{topic}/{partition}/{position}":         {"", consumerRate, 200},
	"GET /v1/topics/{topic}/records":                           {"", consumerRate, 503},
	"GET /v1/topics/{topic}/records/{partition}/{offset}":      {"", consumerRate, 503},
	"GET /v1/shares/{group}/jobs":                              {"", consumerRate, 200},
	"GET /v1/shares/{group}/jobs/{topic}/{partition}/{offset}": {"", consumerRate, 200},
	"POST /v1/shares/{group}/receive":                          {"", consumerRate, 200},

	"POST /v1/schedules/{topic}/{partition}/{position}/trigger":       {"", producerRate, 200},
	"POST /v1/shares/{group}/jobs/{topic}/{partition}/{offset}/retry": {"", producerRate, 200},

	"GET /v1/queues/{topic}/runs":    {"", consumerRate, 503},
	"GET /v1/queues/{topic}/run":     {"?id=a", consumerRate, 503},
	"POST /v1/queues/{topic}/runs":   {" {}", producerRate, 503},
	"POST /v1/shares/{group}/commit": {" {}", producerRate, 503},

	"POST /v1/queues/{topic}/runs/wait": {" {}", consumerRate, 503},

	"POST /v1/schedules/{topic}/{partition}/{position}/now":  {"", producerRate, 200},
	"POST /v1/schedules/{topic}/{partition}/{position}/move": {` {"in":"1s"}`, producerRate, 200},

	"POST /v1/schedules/move":                 {` {"topic":"orders","in":"0s"}`, producerRate, 200},
	"POST /v1/topics/{topic}/records":         {` {"value":"x"}`, producerRate, 200},
	"POST /v1/queues/{topic}/records":         {` {"value":"x"}`, producerRate, 200},
	"POST /v1/schedules/trigger":              {` {"topic":"orders","id":"a"}`, producerRate, 200},
	"POST /v1/shares/{group}/redrive":         {" {}", producerRate, 200},
	"POST /v1/shares/{group}/jobs/retry":      {` {"topic":"orders","id":"a"}`, producerRate, 200},
	"GET /v1/backup/cuts/{id}/batches":        {batchesQuery, "", 200},
	"POST /v1/restore/topics/{topic}/batches": {pieceQuery, "", 415},
}

func allowAll(users ...string) (rules []acl.Rule) {
	for _, user := range users {
		for _, r := range []acl.Resource{acl.OfCluster(), acl.OfTopic("*"), acl.OfGroup("*")} {
			rules = append(rules, apitest.Allow(user, acl.All, r))
		}
	}
	return rules
}

func TestRoutesObeyQuotasAndRevocation(t *testing.T) {
	fill := strings.NewReplacer("{topic}", "orders", "{partition}", "0", "{position}", "3.0.0", "{group}", "idle",
		"{offset}", "2", "{id}", "c1")
	if got := httpapi.MeteredPatterns(); len(got) != len(recordRoutes) {
		t.Errorf("recordRoutes must have exactly %q", got)
	}
	for pattern, row := range recordRoutes {
		t.Run(pattern, func(t *testing.T) {
			line, charged, meanwhile := fill.Replace(pattern)+row.rest, 0, func() {}
			quota := func(principal, _ string, bytes int) time.Duration {
				meanwhile()
				charged += bytes
				return map[string]time.Duration{"User:bob": time.Minute}[principal]
			}
			x, _ := newWorkersNode(t, authz.Enforce, quota)
			x.useRecords(x.backends.Records, quota)
			x.SetACLs(allowAll("alice", "bob")...)
			if strings.HasSuffix(pattern, "/now") || strings.HasSuffix(pattern, "/move") {
				line = strings.Replace(line, "3.0.0", x.addRecurring(), 1)
			}
			if row.quota == "" {
				x.expect(x.as("bob", line), row.status)
				return
			}
			before := x.state()
			if w := x.expect(x.as("bob", line), 429, row.quota); w.Header().Get("Retry-After") != "60" || x.state() != before {
				t.Errorf("a throttled request has had an effect, or lacks Retry-After: %v", w.Header())
			}
			x.expect(x.as("alice", line), row.status)
			if row.quota == producerRate || row.status != 200 {
				return
			}
			if charged == 0 {
				t.Error("the response was not charged")
			}
			meanwhile = func() { x.SetACLs() }
			x.expect(x.as("alice", line), 403)

			withPassword, withSession := x.as("admin", line), x.as("", line)
			withSession.AddCookie(x.do(x.as("admin", "POST /v1/session")).Result().Cookies()[0])
			withSession.Header.Set("Chronos-Session", "1")
			logOut := x.as("", "DELETE /v1/session")
			logOut.Header = withSession.Header
			status, text := 401, "during the request"
			if strings.HasSuffix(pattern, "/receive") {
				status, text = 200, `"jobs":[]`
			}
			meanwhile = sync.OnceFunc(func() {
				var other sync.WaitGroup // This goroutine may hold a lock of the API.
				other.Go(func() { x.expect(logOut, 200) })
				other.Wait()
			})
			if w := x.do(withSession); w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("after the end of its session: %d %s", w.Code, w.Body)
			}
			meanwhile = sync.OnceFunc(func() {
				x.AdminPassword = "another long secret"
				x.Authenticator.Reload()
			})
			x.expect(withPassword, status, text)
		})
	}
}

// addRecurring adds a recurring record of 700 bytes that is due in an hour, and returns its position.
func (x secureNode) addRecurring() string {
	r := pending.Record{
		Topic: "orders", Position: entry.Position{Epoch: 4}, ID: "report", State: pending.StatePending,
		Due: clock.ToMs(epoch).Add(time.Hour), Every: time.Hour, Bytes: 700,
	}
	x.schedules.Add(r)
	return r.Position.String()
}

func TestOnlyAMoveThatAddsARunIsCharged(t *testing.T) {
	const move = `POST /v1/schedules/move {"topic":"orders",`
	for line, want := range map[string]int{
		move + `"in":"0s"}`:                            700,
		move + `"in":"1ms","id":"report"}`:             700,
		"POST /v1/schedules/orders/0/4.0.0/now":        700,
		move + `"in":"2h"}`:                            0,
		move + `"in":"0s","id":"id-1"}`:                0,
		"POST /v1/schedules/orders/0/3.0.0/now":        0,
		`POST /v1/schedules/cancel {"topic":"orders"}`: 0,
		"DELETE /v1/schedules/orders/0/4.0.0":          0,
	} {
		x, charged := newSecureNode(t, authz.Enforce), 0
		x.useRecords(x.backends.Records, func(principal, _ string, bytes int) time.Duration {
			charged += bytes
			return map[string]time.Duration{"User:bob": time.Minute}[principal]
		})
		x.SetACLs(allowAll("alice", "bob")...)
		x.addRecurring()
		if want == 0 {
			x.expect(x.as("bob", line), 200)
		} else {
			x.expect(x.as("bob", line), 429)
			x.expect(x.as("alice", line), 200)
		}
		if charged != want {
			t.Errorf("%s is charged %d bytes, want %d", line, charged, want)
		}
	}
}

// slowStore is a backend whose jobs wait for remote storage until their request is cancelled.
type slowStore struct {
	*apitest.Shares
	begun chan struct{}
}

func (s slowStore) RetryJob(ctx context.Context, _ string, _ jobs.Ref) (jobs.Change, error) {
	s.begun <- struct{}{}
	<-ctx.Done()
	return jobs.Change{}, ctx.Err()
}

func TestNoUserAndNoStoreTakesAllSlots(t *testing.T) {
	const retry = "POST /v1/shares/idle/jobs/orders/0/2/retry"
	for isTiered, ownStatus := range map[bool]int{false: 503, true: 200} {
		x := newSecureNode(t, authz.Enforce)
		store := slowStore{x.shares, make(chan struct{})}
		x.backends.Shares, x.backends.MayDownload = store, func(topic string) bool { return isTiered && topic == "" }
		x.api.Open(x.backends)
		x.SetACLs(allowAll("alice", "bob")...)
		var requests sync.WaitGroup
		for range 16 {
			requests.Go(func() { x.do(x.as("alice", retry)) })
			<-store.begun
		}
		x.expect(x.as("alice", retry), 503, "User:alice", "16")
		x.expect(x.as("alice", `POST /v1/schedules/cancel {"topic":"orders"}`), ownStatus)
		x.expect(x.as("bob", "GET /v1/shares/idle/jobs"), 200)
		x.expect(x.as("bob", "GET /v1/overview"), 200)
		x.api.Close()
		requests.Wait()
	}
}

func TestThrottledRequestsWaitWithoutASlot(t *testing.T) {
	const waiting = 200
	x, asked := newSecureNode(t, authz.Enforce), make(chan struct{}, 2*waiting)
	x.backends.FetchQuota = func(principal, _ string, _ int) time.Duration {
		if principal != "User:alice" {
			return 0
		}
		asked <- struct{}{}
		return 5 * time.Second
	}
	x.api.Open(x.backends)
	x.SetACLs(allowAll("alice", "bob")...)
	var requests sync.WaitGroup
	r := x.as("alice", "GET /v1/schedules")
	for range waiting {
		requests.Go(func() {
			if w := x.do(r.Clone(t.Context())); w.Code != 200 && !strings.Contains(w.Body.String(), "shutting down") {
				t.Errorf("a request has not waited: %s", w.Body)
			}
		})
		<-asked
	}
	x.expect(x.as("bob", "GET /v1/schedules"), 200)
	x.expect(x.as("bob", `POST /v1/schedules/cancel {"topic":"orders"}`), 200)
	x.expect(x.as("alice", "GET /v1/session"), 200)
	x.api.Close()
	requests.Wait()
}
