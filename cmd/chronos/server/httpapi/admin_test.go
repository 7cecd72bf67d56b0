package httpapi_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// adminStep is a request as for secureNode.as, with the status, the schema and the texts of its response.
type adminStep struct {
	line   string
	status int
	schema string
	texts  []string
}

func succeeds(line, schema string, texts ...string) adminStep {
	return adminStep{line, 200, schema, texts}
}

func fails(line string, status int, texts ...string) adminStep {
	return adminStep{line, status, "", texts}
}

// runAdminSteps sends requests to a real server. If it enforces ACLs, the anonymous caller is a super user.
func runAdminSteps(t *testing.T, authorization string, steps ...adminStep) {
	c := config.Default()
	c.DataDir, c.JournalBytes, c.KafkaAddr, c.HTTPAddr = t.TempDir(), 16<<20, "127.0.0.1:0", "127.0.0.1:0"
	c.Security.Authorization = authorization
	if authorization == "enforce" {
		c.Security.SuperUsers = "User:ANONYMOUS"
	}
	s, err := server.Start(t.Context(), server.Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	s.AwaitCoordinators(t.Context())
	for _, step := range steps {
		words := append(strings.SplitN(step.line, " ", 3), "")
		r, err := http.NewRequestWithContext(t.Context(), words[0], "http://"+s.HTTPAddr().String()+words[1],
			strings.NewReader(words[2]))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		if _ = response.Body.Close(); err != nil || response.StatusCode != step.status {
			t.Errorf("%.300s: got %s %.500s, %v; want %d", step.line, response.Status, body, err, step.status)
			continue
		}
		wantTexts(t, string(body), step.texts...)
		if step.schema != "" {
			httpapi.CheckSchema(t, step.schema, body)
		}
	}
}

func TestTopicRoutes(t *testing.T) {
	const orders = "/v1/topics/orders"
	runAdminSteps(t, "off",
		succeeds("GET /v1/topics", "TopicPage", `{"topics":[],"total":0}`),
		succeeds(`POST /v1/topics {"topic":"orders","partitions":3,"configs":{"retention.ms":"7000000"}}`,
			"TopicSummary", `"partitions":3,"replication_factor":1`),
		succeeds(`POST /v1/topics {"topic":"Parcels"}`, "", `"partitions":1`),
		fails(`POST /v1/topics {"topic":"orders"}`, 409, "exists"),
		fails(`POST /v1/topics {}`, 400, "topic is required"),
		fails(`POST /v1/topics {"topic":"<b>\u0000"}`, 400),
		fails(`POST /v1/topics {"topic":"`+strings.Repeat("x", 60_000)+`"}`, 400, "!"+strings.Repeat("x", 5000)),
		fails(`POST /v1/topics {"topic":"__consumer_offsets"}`, 400, "reserved"),
		fails(`POST /v1/topics {"topic":"bad","partitions":0}`, 400, "partition"),
		fails(`POST /v1/topics {"topic":"bad","partitions":2000000000}`, 409, "partitions"),
		fails(`POST /v1/topics {"topic":"bad","replication_factor":3}`, 400, "replication"),
		fails(`POST /v1/topics {"topic":"bad","configs":{"retention.ms":"soon"}}`, 400, "retention.ms"),
		fails(`POST /v1/topics {"topic":"bad","configs":{"retention.ms":7}}`, 400, "configs.retention.ms must be a string"),
		fails("GET /v1/topics/bad", 404, "unknown-topic"),
		fails("GET /v1/topics/%3Cb%3E%FF/configs", 404),
		succeeds("GET /v1/topics?limit=1", "TopicPage", "Parcels", "!orders", `"total":2,"next_cursor":"AG9yZGVycw"`),
		succeeds("GET /v1/topics?cursor=AG9yZGVycw", "", "!Parcels", "orders", "!next_cursor"),
		succeeds("GET /v1/topics?search=pARC", "", "Parcels", `"total":1`),
		fails("GET /v1/topics?cursor=*", 400, "cursor"),
		fails("GET /v1/topics?limit=1001", 400, "1 to 1000"),
		fails("GET /v1/topics?internal=maybe", 400, "true or false"),
		succeeds(`POST `+orders+`/records {"value":"x","partition":1}`, ""),
		succeeds("POST "+orders+"/pause", ""),
		succeeds("GET "+orders+"?limit=2", "TopicDetail", `"paused":true`, `"records":1`, `"start":0,"end":1`,
			`!"partition":2`, "next_cursor"),
		succeeds("GET "+orders+"/configs", "TopicConfigs", `"retention.ms","value":"7000000","is_default":false`),
		fails("POST "+orders+`/configs {"set":{"retention.ms":"1","no.such":"1"}}`, 400, "no.such"),
		fails("POST "+orders+`/configs {"set":{}}`, 400, "names no config"),
		fails(`POST /v1/topics/bad/configs {"set":{"retention.ms":"1"}}`, 404),
		succeeds("GET "+orders+"/configs", "", `"7000000"`),
		succeeds("POST "+orders+`/configs {"set":{"retention.ms":null,"cleanup.policy":"compact"}}`, "", `!"7000000"`,
			`"cleanup.policy","value":"compact","is_default":false`),
		succeeds("DELETE "+orders, "DeletedTopic"),
		fails("DELETE "+orders, 404),
	)
}

func TestRecordRoutes(t *testing.T) {
	const records = "/v1/topics/orders/records"
	runAdminSteps(t, "off",
		fails("GET "+records, 404, "no topic"),
		succeeds("POST "+records+` {"records":[{"key":"","tombstone":true},{"key_base64":"/w==","value":"<b>",`+
			`"headers":[{"name":"h","value_base64":"/w=="}]},{"value":"later","schedule":{"in":"1h"}}]}`, ""),
		succeeds("GET "+records+"?from=Earliest", "RecordPage", `"key":""}`, `"key_base64":"/w==","value":"<b>"}`,
			"!later", `"at_end":true`),
		succeeds("GET "+records+"/0/1", "LogRecord", `"headers":[{"name":"h","value_base64":"/w=="}]`),
		succeeds("GET "+records+"?partition=0&offset=9223372036854775807", "", `"records":[]`),
		succeeds("GET "+records+"?time=2999-01-01T00:00:00Z", "", `"records":[]`, `"at_end":true`),
		fails("GET "+records+"/0/2", 404, "unknown-record"),
		fails("GET "+records+"/0/9223372036854775807", 404, "unknown-record"),
		fails("GET "+records+"/1/0", 404, "no partition 1"),
		fails("GET "+records+"/0/-1", 400, "offset"),
		fails("GET "+records+"?partition=2147483647", 404, "no partition"),
		fails("GET "+records+"?offset=1", 400, "requires partition"),
		fails("GET "+records+"?last=1&from=earliest", 400, "mutually exclusive"),
		fails("GET "+records+"?last=0", 400, "1 to 1000"),
		fails("GET "+records+"?from=latest", 400, "want earliest"),
		fails("GET "+records+"?time=noon", 400, "time"),
		fails("GET "+records+"?cursor=", 400, "no value"),
		fails("GET "+records+"?cursor=AQABAwA", 400, "another topic"),
	)
}

func TestGroupRoutes(t *testing.T) {
	const hostile = "/v1/groups/%2F%3Cb%3E%00%FF"
	runAdminSteps(t, "off",
		succeeds("GET /v1/groups", "GroupPage", `{"groups":[]}`),
		succeeds(`POST /v1/topics/orders/records {"records":[{"value":1},{"value":2},{"value":3}]}`, ""),
		succeeds("POST "+hostile+`/reset {"topic":"orders","to":"latest","dry_run":true}`, "", `"from":null,"to":3`),
		fails("GET "+hostile, 404, "unknown-group"),
		fails("POST "+hostile+`/reset {"to":"latest"}`, 404, "unknown-group"),
		fails("POST "+hostile+`/reset {"topic":"bad","to":"latest"}`, 404, "unknown-topic"),
		fails("POST "+hostile+`/reset {"topic":"orders","partition":1,"to":"latest"}`, 404, "no partition"),
		succeeds("POST "+hostile+`/reset {"topic":"orders","to_offset":99}`, "ShareMoves", `"to":3`),
		succeeds("POST "+hostile+`/reset {"to_time":"2001-01-01T00:00:00Z"}`, "", `"from":3,"to":0`),
		succeeds(`POST /v1/groups/%2F/reset {"topic":"orders","to_offset":1}`, ""),
		succeeds("GET /v1/groups/%2F", "ConsumerGroup", `"group":"/","state":"Empty","type":"classic","lag":2`),
		succeeds(`POST /v1/shares/queue/reset {"topic":"orders","to":"latest"}`, ""),
		fails("GET /v1/groups/queue", 404, "is a share group"),
		fails(`POST /v1/groups/queue/reset {"topic":"orders","to":"latest","dry_run":true}`, 404, "is a share group"),
		succeeds("GET /v1/groups", "GroupPage", `"group_base64":"LzxiPgD/"`, `"topics":["orders"],"lag":3`, "!queue"),
		succeeds("GET /v1/groups?search=%3CB", "", `"lag":3`, `!"lag":2`),
		succeeds("GET /v1/topics", "", "!__consumer_offsets"),
		succeeds("GET /v1/topics?internal=true", "", "__consumer_offsets"),
		fails("DELETE /v1/topics/__consumer_offsets", 400, "internal"),
	)
}

const billingACL = `{"principal":"User:a/<b>","host":"*","permission":"Allow","operation":"Read",` +
	`"resource_type":"Topic","resource":"orders","pattern":"Literal"}`

// aclsBody returns a body with billingACL and, for each pair of texts, a copy in which one replaces the other.
func aclsBody(oldAndNew ...string) string {
	all := billingACL
	for i := 0; i < len(oldAndNew); i += 2 {
		all += "," + strings.Replace(billingACL, oldAndNew[i], oldAndNew[i+1], 1)
	}
	return ` {"acls":[` + all + `]}`
}

func TestUserAndACLRoutes(t *testing.T) {
	const binaryGroup = `"Group","resource_base64":"/w=="`
	runAdminSteps(t, "enforce",
		succeeds(`POST /v1/users {"user":"User:a/<b>","password":"pässword"}`, "SavedUser", `"a/<b>","created":true`),
		succeeds(`POST /v1/users {"user":"a/<b>","password":"other"}`, "", `"created":false`),
		fails(`POST /v1/users {"user":"a:b","password":"p"}`, 400, "colon"),
		fails(`POST /v1/users {"user":"bob ","password":"p"}`, 400, "white space"),
		fails(`POST /v1/users {"user":"*","password":"p"}`, 400, "reserved"),
		fails(`POST /v1/users {"user":"bob"}`, 400, "password"),
		fails(`POST /v1/users {"user":"bob","password":"secret\n"}`, 400, "one line", "!secret"),
		fails(`POST /v1/users {"user":"bob","password":123456}`, 400, "!123456"),
		fails(`POST /v1/users {"user":"bob","secret":""}`, 400, "!secret"),
		fails(`POST /v1/users "secret"`, 400, "!secret"),
		succeeds("GET /v1/users", "UserPage", `["SCRAM-SHA-256","SCRAM-SHA-512"]`, "!bob"),
		fails("POST /v1/acls"+aclsBody("Read", "Any"), 400, "acls[1]: operation"),
		fails("POST /v1/acls"+aclsBody(`"*"`, `"example"`), 400, "matches no client"),
		fails("POST /v1/acls"+aclsBody("orders", "orders*"), 400, "matches no topic"),
		fails("POST /v1/acls"+aclsBody("User:", ""), 400, "User:NAME"),
		fails(`POST /v1/acls {"acls":[]}`, 400, "1 to 250"),
		succeeds("GET /v1/acls", "ACLPage", `{"acls":[]}`),
		succeeds("POST /v1/acls"+aclsBody("Read", "READ"), "CreatedACLs", `"created":1`),
		succeeds("POST /v1/acls"+aclsBody("Allow", "Deny", "Literal", "prefixed", `"Topic"`, binaryGroup, "Read",
			"describe_configs"), "", `"created":4`),
		succeeds("GET /v1/acls", "ACLPage", billingACL, `"resource_base64":"/w=="`),
		succeeds("GET /v1/acls?search=ORD", "", billingACL, "!Group"),
		fails("POST /v1/acls/delete"+aclsBody("Literal", "Match"), 400, "pattern"),
		succeeds("POST /v1/acls/delete"+aclsBody(`"Topic"`, binaryGroup, "orders", "*"), "DeletedACLs", `"deleted":2`),
		succeeds("GET /v1/acls", "", "!"+billingACL, "!Group", "Prefixed", "Deny"),
		succeeds("DELETE /v1/users/a%2F%3Cb%3E", "DeletedUser", `"deleted_acls":2`),
		succeeds("GET /v1/acls", "", "!Allow", "Deny"),
		fails("DELETE /v1/users/a%2F%3Cb%3E", 404, "unknown-user"),
	)
}

func TestUsersAndACLsWithAuthorizationOff(t *testing.T) {
	runAdminSteps(t, "off",
		succeeds("GET /v1/users", "", `{"users":[]}`),
		fails(`POST /v1/users {"user":"bob","password":"p"}`, 409, "authorization is off"),
		fails("DELETE /v1/users/bob", 404),
		fails("GET /v1/acls", 409, "authorization is off"),
		fails("POST /v1/acls"+aclsBody(), 409, "authorization is off"),
		fails("POST /v1/acls/delete"+aclsBody(), 409, "authorization is off"),
	)
}

// The routes' own checks pass in the audit mode, so these refusals come from the Kafka APIs.
func TestAuditModeGuardsUsersAndACLs(t *testing.T) {
	runAdminSteps(t, "audit",
		fails(`POST /v1/users {"user":"bob","password":"p"}`, 401, "Alter"),
		fails("POST /v1/acls"+aclsBody(), 401, "Alter"),
		fails("POST /v1/acls/delete"+aclsBody(), 401, "Alter"),
		succeeds("GET /v1/users", "", `{"users":[]}`),
		succeeds("GET /v1/acls", "", `{"acls":[]}`),
	)
}
