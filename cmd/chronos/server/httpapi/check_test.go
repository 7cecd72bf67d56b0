package httpapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// secureNode is a node with authorization. "orders" has three pending records.
type secureNode struct {
	*node
	*apitest.Security
}

func newSecureNode(t *testing.T, mode authz.Mode) secureNode {
	x := secureNode{newNode(t, 3, false), apitest.NewSecurity(t, mode)}
	x.Insecure = true
	x.api = httpapi.New(httpapi.Options{Logger: zap.NewNop(), Gate: httpauth.New(x.Options)})
	x.api.Open(x.backends)
	return x
}

// as builds a local request from a line with the method, the target and an optional body.
func (x secureNode) as(user, line string, groups ...string) *http.Request {
	words := append(strings.SplitN(line, " ", 3), "")
	r := request(words[0], words[1], words[2])
	r.Header.Set("Authorization", x.Header(user, groups...))
	return r
}

// expect checks the status of a response, and that its body has all of the texts. A text that
// starts with "!" must be absent.
func (x secureNode) expect(r *http.Request, status int, texts ...string) *httptest.ResponseRecorder {
	x.t.Helper()
	w := x.do(r)
	if w.Code != status || (status == 401) != (w.Header().Get("WWW-Authenticate") != "") {
		x.t.Errorf("%s %s: got %d %s %v, want %d", r.Method, r.URL, w.Code, w.Body, w.Header(), status)
	}
	wantTexts(x.t, w.Body.String(), texts...)
	return w
}

func wantTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if bare, isBanned := strings.CutPrefix(text, "!"); strings.Contains(got, bare) == isBanned {
			t.Errorf("want %s in: %s", text, got)
		}
	}
}

// grant returns ACLs for the user alice.
func grant(r acl.Resource, ops ...acl.Operation) (rules []acl.Rule) {
	for _, op := range ops {
		rules = append(rules, apitest.Allow("alice", op, r))
	}
	return rules
}

// allBut returns ACLs that allow alice everything except for one permission.
func allBut(denied acl.Rule) []acl.Rule {
	denied.Permission = acl.Deny
	return slices.Concat([]acl.Rule{denied}, grant(acl.OfCluster(), acl.All), grant(acl.OfTopic("*"), acl.All),
		grant(acl.OfGroup("*"), acl.All))
}

// ofGroup returns the rules, with those of one permission given to a group.
func ofGroup(name string, p acl.Permission, rules []acl.Rule) (all []acl.Rule) {
	for _, r := range rules {
		if r.Permission == p {
			r.Principal = acl.GroupPrefix + name
		}
		all = append(all, r)
	}
	return all
}

// TestRouteMatrix shows for each route that the listed permissions suffice, and that each of them
// is necessary. The topic checks of a reset and a redrive need a real backend, and are tested in
// package integration.
func TestRouteMatrix(t *testing.T) {
	testenv.Slow(t)
	const record = "/v1/schedules/{topic}/{partition}/{position}"
	orders, idle := acl.OfTopic("orders"), acl.OfGroup("idle")
	change := grant(orders, acl.Write, acl.Read)
	describe, alter := grant(acl.OfCluster(), acl.Describe), grant(acl.OfCluster(), acl.Alter)
	backUp := grant(acl.OfCluster(), acl.Read)
	const job = "/v1/shares/{group}/jobs/{topic}/{partition}/{offset}"
	seesJob := append(grant(idle, acl.Describe), grant(orders, acl.Read)...)
	changesJob := append(grant(idle, acl.Read), grant(orders, acl.Read)...)
	matrix := map[string]struct {
		rest                       string // the query, or a space and the body
		needs                      []acl.Rule
		allowed, denied, anonymous int // 409 comes from the handler, on a single node without --dev
	}{
		"GET /v1/openapi.yaml":            {"", nil, 200, 200, 200},
		"GET /v1/session":                 {"", nil, 200, 200, 200},
		"POST /v1/session":                {"", nil, 200, 200, 401},
		"DELETE /v1/session":              {"", nil, 200, 200, 200},
		"POST /v1/oidc-login":             {" {}", nil, 409, 409, 409},
		"POST /v1/oidc-callback":          {" {}", nil, 409, 409, 409},
		"GET /v1/schedules":               {"?topic=orders", grant(orders, acl.Read), 200, 403, 401},
		"GET /v1/schedules/count":         {"?topic=orders", grant(orders, acl.Describe), 200, 403, 401},
		"GET /v1/schedules/histogram":     {"?topic=orders", grant(orders, acl.Describe), 200, 403, 401},
		"GET /v1/schedules/timeline":      {"?topic=orders", grant(orders, acl.Describe), 200, 403, 401},
		"GET /v1/schedules/matches":       {"?topic=orders", grant(orders, acl.Read), 200, 403, 401},
		"POST /v1/schedules/preview":      {` {"in":"1h"}`, nil, 200, 200, 401},
		"GET " + record:                   {"", grant(orders, acl.Read), 200, 403, 401},
		"DELETE " + record:                {"", change, 200, 403, 401},
		"POST " + record + "/move":        {` {"in":"1h"}`, change, 200, 403, 401},
		"POST " + record + "/now":         {"", change, 200, 403, 401},
		"POST " + record + "/pause":       {"", change, 200, 403, 401},
		"POST " + record + "/resume":      {"", change, 200, 403, 401},
		"POST " + record + "/trigger":     {"", change, 200, 403, 401},
		"POST /v1/schedules/pause":        {` {"topic":"orders","id":"a"}`, change, 200, 403, 401},
		"POST /v1/schedules/resume":       {` {"topic":"orders","id":"a"}`, change, 200, 403, 401},
		"POST /v1/schedules/trigger":      {` {"topic":"orders","id":"a"}`, change, 200, 403, 401},
		"POST /v1/schedules/cancel":       {` {"topic":"orders"}`, change, 200, 403, 401},
		"POST /v1/schedules/move":         {` {"topic":"orders","in":"1h"}`, change, 200, 403, 401},
		"POST /v1/topics/{topic}/records": {` {"value":"x"}`, grant(orders, acl.Write), 200, 403, 401},
		"POST /v1/queues/{topic}/records": {` {"value":"x"}`, grant(orders, acl.Write), 200, 403, 401},
		"POST /v1/topics/{topic}/pause":   {"", grant(orders, acl.Alter), 200, 403, 401},
		"POST /v1/topics/{topic}/resume":  {"", grant(orders, acl.Alter), 200, 403, 401},
		"GET /v1/restore":                 {"", describe, 200, 403, 401},
		"POST /v1/restore/finish":         {` {"overdue":"deliver"}`, alter, 200, 403, 401},
		"GET /v1/clock":                   {"", describe, 200, 403, 401},
		"POST /v1/clock/accept":           {"", alter, 200, 403, 401},
		"POST /v1/clock/advance":          {` {"by":"1h"}`, alter, 409, 403, 401},
		"PUT /v1/advertised-addr":         {` {"addr":"a:1"}`, alter, 409, 403, 401},
		"GET /v1/cluster":                 {"", describe, 200, 403, 401},
		"POST /v1/cluster/upgrade":        {" {}", alter, 200, 403, 401},
		"POST /v1/cluster/recover":        {" {}", alter, 409, 403, 401},
		"GET /v1/cluster/drain":           {"?broker=2", describe, 200, 403, 401},
		"POST /v1/cluster/drain":          {` {"broker":2}`, alter, 200, 403, 401},
		"POST /v1/cluster/remove":         {` {"brokers":[2]}`, alter, 200, 403, 401},
		"POST /v1/cluster/balance":        {" {}", alter, 200, 403, 401},
		"POST /v1/cluster/move":           {` {"topic":"orders","partitions":[0],"to":[1]}`, alter, 200, 403, 401},
		"POST /v1/cluster/replicas":       {` {"topic":"orders","replication_factor":3}`, alter, 200, 403, 401},
		"POST /v1/cluster/cancel":         {" {}", alter, 200, 403, 401},
		"GET /v1/cluster/operations":      {"", describe, 200, 403, 401},
		"GET /v1/overview":                {"", describe, 200, 200, 401},
		"GET /v1/brokers":                 {"", describe, 200, 403, 401},
		"GET /v1/shares":                  {"", describe, 200, 200, 401},
		"GET /v1/shares/{group}":          {"", grant(idle, acl.Describe), 200, 403, 401},
		"POST /v1/shares/{group}/reset":   {` {"to":"latest"}`, grant(idle, acl.Read), 200, 403, 401},
		"POST /v1/shares/{group}/redrive": {" {}", grant(idle, acl.Read), 200, 403, 401},

		"POST /v1/queues":                    {` {"name":"idle"}`, grant(idle, acl.Describe), 503, 403, 401},
		"POST /v1/shares/{group}/jobs/retry": {` {"topic":"orders"}`, changesJob, 200, 403, 401},
		"POST /v1/shares/{group}/jobs/drop":  {` {"topic":"orders"}`, changesJob, 200, 403, 401},

		"GET /v1/schedules/history":      {"?topic=orders&id=a", grant(orders, acl.Read), 200, 403, 401},
		"GET /v1/schedules/ended":        {"?topic=orders&id=a", grant(orders, acl.Read), 200, 403, 401},
		"GET /v1/schedules/jobs":         {"?topic=orders&id=a", grant(orders, acl.Read), 200, 403, 401},
		"GET /v1/shares/{group}/jobs":    {"?topic=orders", seesJob, 200, 403, 401},
		"GET " + job:                     {"", seesJob, 200, 403, 401},
		"DELETE " + job:                  {"", changesJob, 200, 403, 401},
		"POST " + job + "/retry":         {"", changesJob, 200, 403, 401},
		"POST /v1/shares/{group}/pause":  {"", grant(idle, acl.AlterConfigs), 200, 403, 401},
		"POST /v1/shares/{group}/resume": {"", grant(idle, acl.AlterConfigs), 200, 403, 401},
		"GET /v1/shares/{group}/limits":  {"", grant(idle, acl.DescribeConfigs), 200, 403, 401},
		"POST /v1/shares/{group}/limits": {` {"rate_limit":5}`, grant(idle, acl.AlterConfigs), 200, 403, 401},

		"POST /v1/backup/cuts":             {"", backUp, 200, 403, 401},
		"DELETE /v1/backup/cuts/{id}":      {"", backUp, 200, 403, 401},
		"POST /v1/backup/cuts/{id}/renew":  {"", backUp, 200, 403, 401},
		"GET /v1/backup/cuts/{id}/batches": {batchesQuery, backUp, 200, 403, 401},
		"PUT /v1/backup/last":              {` {"id":"b","taken_at_ms":1}`, backUp, 200, 403, 401},
		"GET /v1/backup/last":              {"", describe, 200, 403, 401},

		"GET /v1/restore/topics":                     {"", describe, 200, 403, 401},
		"POST /v1/restore/topics":                    {beginBody, restoresGroup, 409, 403, 401},
		"DELETE /v1/restore/topics/{topic}":          {"", restores, 200, 403, 401},
		"POST /v1/restore/topics/{topic}/batches":    {pieceQuery, restores, 415, 403, 401},
		"POST /v1/restore/topics/{topic}/partitions": {" {}", restores, 409, 403, 401},
		"POST /v1/restore/topics/{topic}/groups":     {positionBody, restoresGroup, 409, 403, 401},
		"POST /v1/restore/topics/{topic}/publish":    {" {}", restores, 409, 403, 401},

		// This node has no Kafka APIs, so the handlers respond with 503. TestPermissionsAcrossBrokers in package
		// integration shows that the permissions suffice on a real server, and that changes are audited.
		"GET /v1/topics":                  {"", grant(orders, acl.Describe), 503, 503, 401},
		"POST /v1/topics":                 {` {"topic":"orders"}`, grant(orders, acl.Create), 503, 403, 401},
		"GET /v1/topics/{topic}":          {"", grant(orders, acl.Describe), 503, 403, 401},
		"DELETE /v1/topics/{topic}":       {"", grant(orders, acl.Delete), 503, 403, 401},
		"GET /v1/topics/{topic}/configs":  {"", grant(orders, acl.DescribeConfigs), 503, 403, 401},
		"POST /v1/topics/{topic}/configs": {" {}", grant(orders, acl.AlterConfigs), 503, 403, 401},
		"GET /v1/topics/{topic}/records":  {"", grant(orders, acl.Read), 503, 403, 401},
		"GET /v1/groups":                  {"", describe, 503, 503, 401},
		"GET /v1/groups/{group}":          {"", grant(idle, acl.Describe), 503, 403, 401},
		"POST /v1/groups/{group}/reset":   {` {"to":"latest"}`, grant(idle, acl.Read), 503, 403, 401},
		"GET /v1/users":                   {"", describe, 503, 403, 401},
		"POST /v1/users":                  {" {}", alter, 503, 403, 401},
		"DELETE /v1/users/{user}":         {"", alter, 503, 403, 401},
		"POST /v1/password":               {" {}", nil, 403, 403, 401}, // alice has a token.
		"GET /v1/acls":                    {"", describe, 503, 403, 401},
		"POST /v1/acls":                   {" {}", alter, 503, 403, 401},
		"POST /v1/acls/delete":            {" {}", alter, 503, 403, 401},

		"GET /v1/topics/{topic}/records/{partition}/{offset}": {"", grant(orders, acl.Read), 503, 403, 401},

		// It has no backend for workers either. TestWorkersNeedReadOnTheTopic has one.
		"POST /v1/shares/{group}/receive":  {" {}", grant(idle, acl.Read), 503, 403, 401},
		"POST /v1/shares/{group}/complete": {" {}", grant(idle, acl.Read), 503, 403, 401},
		"POST /v1/shares/{group}/fail":     {" {}", grant(idle, acl.Read), 503, 403, 401},
		"POST /v1/shares/{group}/extend":   {" {}", grant(idle, acl.Read), 503, 403, 401},
		"POST /v1/shares/{group}/defer":    {" {}", grant(idle, acl.Read), 503, 403, 401},

		// Nor has it one for workflows.
		"POST /v1/queues/{topic}/runs":      {" {}", grant(orders, acl.Write), 503, 403, 401},
		"GET /v1/queues/{topic}/runs":       {"", grant(orders, acl.Read), 503, 403, 401},
		"GET /v1/queues/{topic}/runs/count": {"", grant(orders, acl.Describe), 503, 403, 401},
		"POST /v1/queues/{topic}/runs/wait": {" {}", grant(orders, acl.Read), 503, 403, 401},
		"GET /v1/queues/{topic}/run":        {"?id=a", grant(orders, acl.Read), 503, 403, 401},
		"POST /v1/shares/{group}/commit": {
			" {}", append(grant(idle, acl.Read), grant(acl.OfTopic("idle"), acl.Read, acl.Write)...), 503, 403, 401,
		},

		"GET /v1/acls/check": {"?principal=User:a&operation=Alter&resource_type=Cluster", describe, 200, 403, 401},
	}
	fill := strings.NewReplacer("{topic}", "orders", "{partition}", "0", "{position}", "3.0.0", "{group}", "idle",
		"{offset}", "2", "{user}", "bob", "{id}", "c1")
	for _, pattern := range httpapi.Patterns() {
		t.Run(pattern, func(t *testing.T) {
			row, ok := matrix[pattern]
			if !ok {
				t.Fatal("add this route to the matrix")
			}
			x, line := newSecureNode(t, authz.Enforce), fill.Replace(pattern)+row.rest
			before := x.state()
			x.expect(x.as("alice", line), row.denied)
			for _, need := range row.needs {
				rules := allBut(need)
				if need.Operation == acl.Create || need.Operation == acl.Delete { // The cluster's ACL would do too.
					rules = append(rules, allBut(apitest.Allow("alice", need.Operation, acl.OfCluster()))...)
				}
				x.SetACLs(rules...)
				x.expect(x.as("alice", line), row.denied, "!Deny")
				x.SetACLs(ofGroup("banned", acl.Deny, rules)...)
				x.expect(x.as("alice", line, "team", "banned"), row.denied, "!Deny")
			}
			x.SetACLs(ofGroup("team", acl.Allow, row.needs)...)
			x.expect(x.as("alice", line, "other"), row.denied)
			x.SetACLs(row.needs...)
			x.expect(x.as("", line), row.anonymous)
			invalid := x.as("", line)
			invalid.Header.Set("Authorization", "Basic ?")
			httpapi.CheckSchema(t, "Problem", x.expect(invalid, 401).Body.Bytes())
			if after := x.state(); after != before {
				t.Errorf("a refused request has changed\n%s\nto\n%s", before, after)
			}
			x.expect(x.as("alice", line), row.allowed)
			if pattern == "POST /v1/password" {
				x.expect(x.as("admin", line), 503) // Only the administrator has a password.
			} else {
				x.expect(x.as("admin", line), row.allowed)
			}
			x.SetACLs(ofGroup("team", acl.Allow, row.needs)...)
			x.expect(x.as("bob", line, "other", "team"), row.allowed)
			x.expect(x.as("bob", line, "admins"), row.allowed)
			if row.denied != 403 || row.needs == nil {
				return
			}
			need := row.needs[0]
			event := fmt.Sprintf("listener=http principal=User:alice address=127.0.0.1 api=%s operation=%s "+
				"resource=%s:%s verdict=", pattern, need.Operation, need.Type, need.Name)
			change := event + "allowed"
			if row.allowed != 200 || strings.HasPrefix(pattern, "GET") || strings.HasSuffix(pattern, "/records") ||
				strings.HasSuffix(pattern, "/renew") {
				change = "!" + change
			}
			wantTexts(t, x.CloseAudit(), event+"denied", change)
		})
	}
}

func (x secureNode) state() string {
	text := fmt.Sprint(x.operations.Changes(), x.backups.calls.Load())
	for _, line := range []string{
		"GET /v1/schedules", "GET /v1/schedules/count", "GET /v1/shares/idle", "GET /v1/shares/idle/jobs",
		`POST /v1/shares/idle/redrive {"dry_run":true}`,
	} {
		text += x.expect(x.as("admin", line), 200).Body.String()
	}
	return text
}

func TestListsHaveOnlyPermittedTopics(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.schedules.Add(pending.Record{Topic: "parcels", State: "pending"})
	const list, count, histogram = "GET /v1/schedules", "GET /v1/schedules/count", "GET /v1/schedules/histogram"
	x.expect(x.as("alice", count), 200, `{"pending":0,"partitions":[]}`)
	x.expect(x.as("alice", list+"?topic=missing"), 403)

	x.SetACLs(grant(acl.OfTopic("parcels"), acl.Describe)...)
	x.expect(x.as("alice", list), 200, `{"schedules":[]}`)
	x.expect(x.as("alice", count), 200, `{"pending":1,`, "!orders")
	x.expect(x.as("alice", histogram), 200, `"pending":1,"estimated":0,"buckets"`)
	for _, line := range []string{list, count, histogram} {
		x.expect(x.as("", line), 401)
	}

	x.SetACLs(apitest.Allow("*", acl.All, acl.OfTopic("parcels")))
	x.expect(x.as("alice", list), 200, "parcels", "!orders")
	x.expect(x.as("", list), 200, "parcels", "!orders")
	x.expect(x.as("alice", `POST /v1/schedules/cancel {}`), 400)
	x.expect(x.as("alice", `POST /v1/schedules/cancel {"topic":"orders","Topic":"parcels"}`), 400)
	x.expect(x.as("admin", count), 200, `{"pending":4,`)
}

func TestShareGroupsHideTopics(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.SetACLs(grant(acl.OfCluster(), acl.Describe)...)
	x.expect(x.as("alice", "GET /v1/shares"), 200, "idle", "mailers")
	x.SetACLs(append(grant(acl.OfGroup("idle"), acl.Describe), grant(acl.OfGroup("a/b \xff"), acl.Read)...)...)
	x.expect(x.as("alice", "GET /v1/shares"), 200, "idle", "!mailers")
	x.expect(x.as("alice", "GET /v1/shares/a%2Fb%20%FF"), 200, "!hidden")
	x.expect(x.as("alice", "GET /v1/shares/missing"), 403)
	w := x.expect(x.as("alice", "GET /v1/shares/idle"), 200, "!mails", `"lag":0`, "dead_letter_topic_hidden")
	httpapi.CheckSchema(t, "Share", w.Body.Bytes())
	x.SetACLs(allBut(apitest.Allow("alice", acl.Describe, acl.OfTopic("mails")))...)
	x.expect(x.as("alice", "GET /v1/shares/mailers"), 403, "!mails")
	x.SetACLs(append(grant(acl.OfGroup("*"), acl.Describe), grant(acl.OfTopic("*"), acl.Describe)...)...)
	x.expect(x.as("alice", "GET /v1/shares/mailers"), 200, `"dlq.mails"`, `"lag":52`)
}

func TestAnAnonymousClientGetsNoMoreThanAtTheKafkaPort(t *testing.T) {
	for _, test := range []struct {
		mode          authz.Mode
		needsLogin    bool
		local, remote int
	}{
		{authz.Off, false, 200, 401},
		{authz.Audit, false, 200, 401},
		{authz.Enforce, false, 200, 401},
		{authz.Enforce, true, 401, 401},
	} {
		x := newSecureNode(t, test.mode)
		x.HasLogins, x.NeedsLogin = true, test.needsLogin
		x.api = httpapi.New(httpapi.Options{Logger: zap.NewNop(), Gate: httpauth.New(x.Options), LocalReads: true})
		x.api.Open(x.backends)
		x.SetACLs(apitest.Allow("*", acl.Read, acl.OfTopic("*")), apitest.Allow("*", acl.Describe, acl.OfGroup("*")))
		remote := func(user, line string) *http.Request {
			r := x.as(user, line)
			r.RemoteAddr = "192.0.2.7:5000"
			return r
		}
		x.expect(x.as("", "GET /v1/schedules"), test.local)
		x.expect(remote("", "GET /v1/schedules"), test.remote, "without a login")
		x.expect(remote("alice", "GET /v1/schedules"), 200, "orders")
		x.expect(remote("", "GET /v1/shares/mailers"), 200)
		x.expect(remote("", "GET /v1/session"), 200, `"login":true`)
	}
}

func TestRemoteWritesByMode(t *testing.T) {
	for _, test := range []struct {
		mode                  authz.Mode
		anonymous, alice, bob int
	}{{authz.Off, 403, 403, 403}, {authz.Audit, 403, 200, 200}, {authz.Enforce, 200, 200, 403}} {
		x := newSecureNode(t, test.mode)
		x.SetACLs(append(grant(acl.OfCluster(), acl.Alter), apitest.Allow("ANONYMOUS", acl.Alter, acl.OfCluster()))...)
		for user, want := range map[string]int{"": test.anonymous, "alice": test.alice, "bob": test.bob} {
			r := x.as(user, "POST /v1/clock/accept")
			r.RemoteAddr, r.Host = "192.0.2.7:5000", "chronos.example"
			x.expect(r, want)
			r.Header.Set("Sec-Fetch-Site", "same-site")
			x.expect(r, 403, "cross-origin")
		}
		if test.mode == authz.Audit {
			x.expect(x.as("", "GET /v1/schedules"), 200, "orders")
			x.expect(x.as("", "POST /v1/topics/orders/pause"), 200)
			wantTexts(t, x.CloseAudit(), "resource=Topic:orders verdict=would_deny", "resource=Topic:* verdict=would_deny")
		}
	}
}

func TestHostIsCheckedForAnonymousRequests(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.SetACLs(apitest.Allow("*", acl.Describe, acl.OfCluster()))
	for _, remote := range []string{"127.0.0.1:5000", "192.0.2.7:5000"} {
		for user, want := range map[string]int{"": 403, "alice": 200} {
			r := x.as(user, "GET /v1/clock")
			r.RemoteAddr, r.Host = remote, "rebound.example"
			r.Header.Set("User-Agent", "Mozilla/5.0 Gecko/20100101 Firefox/140.0")
			r.Header.Set("Accept-Language", "en")
			x.expect(r, want)
		}
	}
}

func TestRefusalsOfAStartingBrokerAreTemporary(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.api.OpenEarly(x.schedules)
	x.expect(x.as("admin", "GET /v1/cluster"), 200)
	x.expect(x.as("alice", "POST /v1/cluster/recover {}"), 503, "super user")
	x.expect(x.as("", "POST /v1/cluster/recover {}"), 401)
	x.expect(x.as("", "GET /v1/schedules?topic=orders"), 503)
}

func TestFailedCommandIsAudited(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.expect(x.as("admin", `POST /v1/schedules/cancel {"topic":"orders","key":"key-1"}`), 200)
	x.schedules.FailAfter(0, pending.ErrUnavailable)
	x.expect(x.as("admin", "DELETE /v1/schedules/orders/0/3.0.0"), 503)
	wantTexts(t, x.CloseAudit(), "records cancelled topic=orders matched=1 done=1", "may have taken effect", "!key-1")
}

func TestSessionRoutes(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const admin = `{"principal":"User:admin","super_user":true,"authorization":"enforce",` +
		`"cluster_operations":["Describe","Alter","Create"],"login":true}`
	login := x.expect(x.as("admin", "POST /v1/session"), 200, admin)
	httpapi.CheckSchema(t, "Session", login.Body.Bytes())
	withCookie := func(line string) *http.Request {
		r := x.as("", line)
		cookie, _, _ := strings.Cut(login.Header().Get("Set-Cookie"), ";")
		r.Header.Set("Cookie", cookie)
		r.Header.Set(httpauth.SessionHeader, "1")
		return r
	}
	x.expect(withCookie("GET /v1/session"), 200, admin)
	x.expect(withCookie("POST /v1/clock/accept"), 200)
	x.expect(withCookie("POST /v1/session"), 401)
	wantTexts(t, x.expect(withCookie("DELETE /v1/session"), 200).Header().Get("Set-Cookie"), "Max-Age=0")
	wantTexts(t, fmt.Sprint(x.expect(withCookie("GET /v1/clock"), 401).Header()), "!Basic")
	wantTexts(t, fmt.Sprint(x.expect(x.as("", "GET /v1/clock"), 401).Header()), "Basic")

	x.SetACLs(grant(acl.OfCluster(), acl.Alter)...)
	x.expect(x.as("alice", "GET /v1/session"), 200, `"cluster_operations":["Describe","Alter"]`)
	x.expect(x.as("alice", "DELETE /v1/session"), 200, `"cluster_operations":[]`)

	open := newSecureNode(t, authz.Off)
	open.expect(open.as("admin", "GET /v1/session"), 200, acl.Anonymous, `"off"`, `["Describe","Alter","Create"]`)
	open.expect(open.as("admin", "POST /v1/session"), 409)
}

func TestACLCheck(t *testing.T) {
	x := newSecureNode(t, authz.Audit)
	rule := apitest.Allow("alice", acl.Write, acl.OfTransactionalID("tx"))
	rule.Host = "127.0.0.1"
	x.SetACLs(rule)
	const check = "GET /v1/acls/check?principal=User:alice&operation=WRITE&resource_type=transactional-id&resource=tx"
	w := x.expect(x.as("admin", check), 200, `"allowed":true`, rule.String())
	httpapi.CheckSchema(t, "Verdict", w.Body.Bytes())
	x.expect(x.as("admin", check+"&host=192.0.2.7"), 200, `"allowed":false`)
	for _, test := range []struct{ old, new, want string }{
		{"User:", "", "as in User:alice"},
		{"WRITE", "Any", "want one of Read, Write"},
		{"transactional-id", "", "want one of Topic"},
		{"transactional-id", "cluster", "leave it out"},
		{"&resource=tx", "", "resource is required"},
		{"=tx", "=tx&host=example", "want an IP address"},
	} {
		x.expect(x.as("admin", strings.Replace(check, test.old, test.new, 1)), 400, test.want)
	}
}
