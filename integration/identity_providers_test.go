package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestGroupsAcrossBrokers has two issuers, whose keys are found by discovery. Two of the three brokers
// must pass the caller's groups to the coordinator.
func TestGroupsAcrossBrokers(t *testing.T) {
	harness.Parallel(t)
	people, pods := authtest.NewIssuer(t), authtest.NewIssuer(t)
	c := startACLCluster(t, "--oauth-issuer", people.URL, "--oauth-audience", authtest.Audience,
		"--oauth-groups-claim", "groups", "--oauth-more-issuers",
		fmt.Sprintf(`[{issuer: %q, audience: %s, prefix: "k8s:", groups-claim: groups}]`, pods.URL, authtest.Audience))
	member := func(issuer *authtest.Issuer, groups ...string) string {
		return "Bearer " + issuer.Token("ann", time.Now().Add(time.Hour), groups...)
	}
	rule := func(principal, permission, kind, name string) string {
		return fmt.Sprintf(`{"principal":%q,"host":"*","permission":%q,"operation":"All","resource_type":%q,`+
			`"resource":%q,"pattern":"Literal"}`, principal, permission, kind, name)
	}
	c.createTopic("orders", 1)
	c.await("admin", `POST /v1/groups/billing/reset {"to":"earliest","topic":"orders"}`, "200 OK")
	c.must(c.check(c.Brokers[0], "admin", `POST /v1/acls {"acls":[`+strings.Join([]string{
		rule("Group:team", "Allow", "Topic", "orders"), rule("Group:team", "Allow", "Group", "billing"),
		rule("Group:banned", "Deny", "Group", "billing"), rule("Role:team", "Allow", "Topic", "orders"),
	}, ",")+"]}", `"created":4`, `"warnings":["the ACLs of \"Role:team\" have no effect`))

	const reset = `POST /v1/groups/billing/reset {"to":"latest"}`
	c.await(member(people, "team"), "GET /v1/groups/billing", `"topic":"orders"`)
	c.expect(member(people, "team"), reset, "200 OK")
	c.expect(member(people, "team", "banned"), reset, "403 Forbidden")
	c.expect(member(pods, "team"), reset, "403 Forbidden", "User:k8s:ann")
	c.expect(member(people, "k8s:team"), reset, "401 Unauthorized")
	c.must(harness.Eventually(testenv.Patience, func() error {
		if !strings.Contains(c.Brokers[0].Logs(), "which belongs to "+pods.URL) {
			return errors.New("the audit log lacks the foreign group")
		}
		return nil
	}))
}

// withGroups is a step of TestSecurityCommands.
func (w *workstation) withGroups(issuer *authtest.Issuer) {
	w.expect(0, "acl create Group:team --read orders.eu", "created: Allow Group:team Read")
	w.expect(0, "acl create group:banned all topic:orders.eu --deny", "created: Deny Group:banned All")
	w.expect(0, "acl create Group:* --read orders.eu", "warning: ")
	w.expect(0, "acl check ann read topic:orders.eu --member-of team", "allowed: Allow Group:team")
	w.expect(1, "acl check ann read topic:orders.eu --member-of team --member-of banned", "Deny Group:banned")
	w.write("token", issuer.Token("ann", time.Now().Add(time.Hour), "team"))
	w.expect(0, "whoami --profile robot", "User:ann\ngroup          team\n")
	w.expect(0, "consume orders.eu -n 1 --profile robot", "hello")

	w.expect(0, "acl create User:Group:old --read orders.eu", "created: Allow User:Group:old")
	w.expect(0, "acl list Group:old", "User:Group:old")
	w.expect(0, "acl delete Group:old --read orders.eu", "Allow User:Group:old Read")
	for _, group := range []string{"team", "banned", "*"} {
		w.expect(0, "acl delete --all --yes Group:"+group, " Group:"+group)
	}
}
