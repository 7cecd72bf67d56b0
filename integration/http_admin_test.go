package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// testGroupsOverHTTP describes and resets a group of each protocol, and pages through groups of all coordinators.
func testGroupsOverHTTP(s *adminSite) {
	s.createTopic("lagging", 3, "")
	s.await(`POST /v1/topics/lagging/records {"records":[{"value":1,"partition":0},{"value":2,"partition":0},`+
		`{"value":3,"partition":2},{"value":4,"partition":2,"schedule":{"in":"1h"}}]}`, 200)
	s.await("GET /v1/topics?search=LAGG", 200, `"pending":1,"records":3,"bytes":`, `"total":1`)
	for protocol, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": serverSide()} {
		path := "/v1/groups/with-" + protocol
		s.await("POST "+path+`/reset {"topic":"lagging","partition":0,"to_offset":1}`, 200)
		member := s.client(append(opts, kgo.ConsumerGroup("with-"+protocol), kgo.ConsumeTopics("lagging"),
			kgo.DisableAutoCommit(), kgo.ClientID("<b>"))...)
		for range s.servers {
			s.await("GET "+path, 200, `"state":"Stable","type":"`+protocol+`","lag":2`, `"partitions":3}`,
				`"partition":0,"committed":1,"end":2,"lag":1,"client_id":"<b>"`, `"partition":2,"end":1,"lag":1`)
			s.await("POST "+path+`/reset {"to":"latest","dry_run":true}`, 200,
				`[{"topic":"lagging","partition":0,"from":1,"to":2}]`)
			s.await("POST "+path+`/reset {"to":"latest"}`, 409, "has-members")
		}
		s.await("GET /v1/groups?search="+protocol, 200, `"members":1,"topics":["lagging"],"lag":2`)
		member.Close()
		s.await("POST "+path+`/reset {"topic":"lagging","to":"latest"}`, 200)
		offsets, err := kadm.NewClient(s.client()).FetchOffsets(testContext(s.t), "with-"+protocol)
		if err != nil || offsets["lagging"][0].At != 2 || offsets["lagging"][2].At != 1 {
			s.t.Errorf("a Kafka client sees %v, %v", offsets, err)
		}
	}
	var got, want []string
	for i := range 30 {
		want = append(want, fmt.Sprintf("many-%02d", i))
		s.await("POST /v1/groups/"+want[i]+`/reset {"topic":"lagging","to":"earliest"}`, 200)
	}
	for cursor := ""; len(got) == 0 || cursor != ""; {
		page := getWhole[admin.GroupPage](s, "/v1/groups?search=many&limit=27&cursor="+cursor)
		for _, g := range page.Groups {
			if got = append(got, *g.Group); g.Lag == nil || *g.Lag != 3 {
				s.t.Errorf("group %s has the lag %v", *g.Group, g.Lag)
			}
		}
		cursor = page.NextCursor
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the pages have %v", got)
	}
}

// testFrozenBroker reads a topic with one replica for each partition while a broker hangs. The partial results must
// name that broker, and the cursor must return its records afterward.
func testFrozenBroker(t *testing.T, c *harness.Cluster) {
	s := &adminSite{t: t, servers: c.Brokers}
	s.await(`POST /v1/topics {"topic":"single","partitions":3,"replication_factor":1}`, 200)
	s.createTopic("replicated", 3, "")
	for p := range 3 {
		s.await(fmt.Sprintf(`POST /v1/topics/single/records {"value":"in %d","partition":%d}`, p, p), 200)
	}
	frozen := c.Leader("single", 0)
	s.servers = []*harness.Server{c.Broker(frozen%3 + 1)}
	unreachable := fmt.Sprintf(`"unreachable":[%d]`, frozen)
	s.await("GET /v1/topics/single", 200, `"records":3`)
	c.Broker(frozen).Pause()
	for _, path := range []string{"topics?search=single", "topics/single", "groups", "topics/single/records?last=9"} {
		if status, text := s.try("GET /v1/" + path); status != 200 {
			t.Errorf("%s: %d %s", path, status, text)
		}
	}
	s.await("GET /v1/topics?search=single", 200, unreachable, `!"records"`)
	var page admin.RecordPage
	text := s.await("GET /v1/topics/single/records", 200, unreachable, "!in 0", "in 1", "in 2",
		`"unavailable_partitions":1`)
	if err := json.Unmarshal([]byte(text), &page); err != nil {
		t.Fatal(err)
	}
	s.await("GET /v1/topics/single", 200, unreachable, `"offline":1`)
	s.await("GET /v1/topics/replicated", 200, `"under_replicated":3`)
	s.await("GET /v1/topics/single/records/0/0", 503)
	s.await(`POST /v1/groups/late/reset {"topic":"single","to":"latest"}`, 503, "nothing was changed")
	c.Broker(frozen).Resume()
	s.await("GET /v1/topics/single/records?cursor="+page.NextCursor, 200, "in 0", "!in 1", "!in 2")
}

// testHTTPAdmin is a step of TestPermissionsAcrossBrokers. Each request goes to every broker, so the coordinators
// also get requests from other brokers.
func (c aclCluster) testHTTPAdmin() {
	const secret, rule = "a-password-that-no-log-has", `{"principal":"User:viewer","host":"127.0.0.1",` +
		`"permission":"Allow","operation":"Read","resource_type":"Group","resource":"watch","pattern":"Prefixed"}`
	once := func(user, line string, texts ...string) { c.must(c.check(c.Brokers[1], user, line, texts...)) }
	once("admin", `POST /v1/users {"user":"viewer","password":"`+secret+`"}`, "200 OK")
	once("admin", `POST /v1/users {"user":"viewer","password":"`+everyUsersPassword+`"}`, "200 OK")
	c.await("viewer", "GET /v1/session", `"cluster_operations":[]`)
	c.expect("viewer", "GET /v1/topics", `{"topics":[],"total":0}`)
	c.setPermission("viewer", "Create topic shown", true)
	once("viewer", `POST /v1/topics {"topic":"shown","partitions":2}`, "200 OK", `"partitions":2`)
	once("admin", `POST /v1/topics/unshown/records {"value":"x"}`, "200 OK")
	for _, topic := range []string{"shown", "unshown"} {
		for _, group := range []string{"watchers", "others"} {
			c.await("admin", "POST /v1/groups/"+group+`/reset {"to":"earliest","topic":"`+topic+`"}`, "200 OK")
		}
	}
	c.setPermission("viewer", "AlterConfigs topic shown", true)
	c.expect("viewer", `POST /v1/topics/shown/configs {"set":{"retention.ms":"7000000"}}`, `"7000000"`)
	c.setPermission("viewer", "Read topic shown", true)
	c.await("viewer", "GET /v1/topics", `"records":0,"under_replicated"`, `"total":1`) // without bytes
	c.expect("viewer", "GET /v1/topics/shown/records", "200 OK")
	c.expect("viewer", "GET /v1/topics/unshown/records/0/0", "403 Forbidden")
	c.await("viewer", "GET /v1/groups", `{"groups":[]}`)

	once("admin", `POST /v1/acls {"acls":[`+rule+`]}`, `"created":1`) // The ACL needs the caller's address.
	c.await("viewer", "GET /v1/groups",
		`{"groups":[{"group":"watchers","state":"Empty","type":"classic","members":0,"topics":["shown"],"lag":0}]}`)
	c.await("viewer", "GET /v1/groups/watchers", `"partition":1,"committed":0,"end":0,"lag":0}]}`)
	c.expect("viewer", "GET /v1/groups/others", "403 Forbidden")
	c.expect("viewer", `POST /v1/groups/watchers/reset {"to":"latest"}`,
		`"topic":"shown","partition":1,"from":0,"to":0}]}`)
	c.expect("viewer", `POST /v1/groups/watchers/reset {"to":"latest","topic":"missing"}`, "403 Forbidden")
	c.setPermission("viewer", "Describe topic unshown", true)
	c.expect("viewer", `POST /v1/groups/watchers/reset {"to":"latest"}`, "403 Forbidden", "Read on topic")
	c.await("viewer", "GET /v1/groups/watchers", `"topic":"unshown","partition":0,"committed":0`)

	c.setPermission("viewer", "Delete topic shown", true)
	once("viewer", "DELETE /v1/topics/shown", "200 OK")
	once("admin", `POST /v1/acls {"acls":[{"principal":"User:viewer","host":"*","permission":"Allow",`+
		`"operation":"Alter","resource_type":"Cluster","resource":"","pattern":"Literal"}]}`, `"created":1`)
	once("viewer", `POST /v1/acls/delete {"acls":[`+rule+`]}`, `"deleted":1`)
	once("viewer", "DELETE /v1/users/viewer", "409 Conflict")
	once("admin", "DELETE /v1/users/viewer", `"deleted_acls":6`)
	c.await("viewer", "GET /v1/session", "401 Unauthorized")
	logs := c.Brokers[1].Logs()
	for route, detail := range map[string]string{
		"POST /v1/topics": "topic created: shown", "DELETE /v1/topics/{topic}": "topic deleted: shown",
		"POST /v1/topics/{topic}/configs": "retention.ms", "POST /v1/groups/{group}/reset": "consumer group reset",
		"POST /v1/acls/delete": "delete ACL: Allow User:viewer",
	} {
		if !slices.ContainsFunc(strings.Split(logs, "\n"), func(line string) bool {
			return strings.Contains(line, route) && strings.Contains(line, detail) && strings.Contains(line, "User:viewer")
		}) {
			c.t.Errorf("the audit log has no line of %s with %q", route, detail)
		}
	}
	if strings.Contains(logs, secret) {
		c.t.Error("the log has a password")
	}
}
