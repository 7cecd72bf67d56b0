package authz

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// withManyGroups returns 10,000 ACLs that are spread over 1,000 groups, and a member of 100 groups. The
// given number of the member's groups have ACLs, and one of them may write to topic-5000.
func withManyGroups(withACLs int) (*Authorizer, audit.Client) {
	name := func(i int) string { return fmt.Sprintf("6287e903-8c1f-42fe-8d3d-%012d", i) }
	var rules []acl.Rule
	for i := range 10_000 {
		rules = append(rules, acl.Rule{
			Type: acl.Topic, Name: fmt.Sprint("topic-", i), Pattern: acl.Literal + acl.PatternType(i%2),
			Principal: acl.GroupPrefix + name(i%1000), Host: "*", Operation: acl.Write, Permission: acl.Allow,
		})
	}
	var groups []string
	for i := range 100 {
		groups = append(groups, name(i+1000*min(1, i/withACLs)))
	}
	set := acl.NewSet(rules...)
	return New(Options{
		Mode: Enforce, SuperUsers: []string{"User:admin", "Group:ops"}, ACLs: func() acl.Set { return set },
	}), audit.Client{Principal: "User:alice", Groups: acl.NewGroups(groups...)}
}

func TestChecksWithGroupsDoNotAllocate(t *testing.T) {
	a, c := withManyGroups(100)
	if n := testing.AllocsPerRun(10, func() {
		if !a.Authorize(c, acl.Write, acl.OfTopic("topic-5000")) || !a.AuthorizeIdempotentWrite(c) ||
			a.Visible(c, acl.Describe, acl.OfTopic("other")) {
			t.Fatal("wrong verdict")
		}
	}); n != 0 {
		t.Errorf("the checks allocate %v times", n)
	}
}

func TestSuperUsersByGroup(t *testing.T) {
	a, _ := withManyGroups(1)
	for group, want := range map[string]bool{"ops": true, "op": false, "ops2": false, "Group:ops": false, "admin": false} {
		c := audit.Client{Principal: "User:ops", Groups: acl.NewGroups("a", group, "z")}
		if a.Holds(c, acl.Alter, acl.OfCluster()) != want || a.HoldsSome(c, acl.Write, acl.Topic) != want {
			t.Errorf("a member of %s: want %v", group, want)
		}
	}
}

func BenchmarkAuthorizeWith100Groups(b *testing.B) {
	for _, withACLs := range []int{3, 100} {
		a, c := withManyGroups(withACLs)
		b.Run(fmt.Sprint("with_acls=", withACLs), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if !a.Authorize(c, acl.Write, acl.OfTopic("topic-5000")) {
					b.Fatal("denied")
				}
			}
		})
	}
}
