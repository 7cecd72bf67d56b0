package kafkaproto

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func TestNewTokenReplacesGroups(t *testing.T) {
	team := acl.Rule{
		Type: acl.Cluster, Name: acl.ClusterName, Pattern: acl.Literal, Principal: "Group:team", Host: "*",
		Operation: acl.All, Permission: acl.Allow,
	}
	banned := team
	banned.Principal, banned.Permission = "Group:banned", acl.Deny
	issuer, set := authtest.NewIssuer(t), acl.NewSet(team, banned)
	authorizer := authz.New(authz.Options{Mode: authz.Enforce, ACLs: func() acl.Set { return set }})
	p := newSecured(t, secureOptions{Authorizer: authorizer, oauth: issuer.OAuth()}).connectSASL()
	for _, groups := range []string{"team", "", "team", "team banned", "other team"} {
		token := issuer.Token("app", time.Now().Add(time.Hour), strings.Fields(groups)...)
		if code := p.authenticate(oauth.Auth{Token: token}.AsMechanism()).ErrorCode; code != 0 {
			t.Fatalf("the login got code %d", code)
		}
		code := p.do(&kmsg.DescribeClientQuotasRequest{}).(*kmsg.DescribeClientQuotasResponse).ErrorCode
		if isDenied := code == kerr.ClusterAuthorizationFailed.Code; isDenied == strings.HasSuffix(groups, "team") {
			t.Errorf("a member of %q got code %d", groups, code)
		}
	}
}
