package authz

import (
	"slices"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func TestModes(t *testing.T) {
	set := acl.NewSet(acl.Rule{
		Type: acl.Topic, Name: "t", Pattern: acl.Literal, Principal: "User:a", Host: "*",
		Operation: acl.Read, Permission: acl.Allow,
	})
	for mode, want := range map[Mode]struct {
		results  [4]bool // Authorize, Visible, Holds and Require, without the permission
		verdicts []any
	}{
		Off:     {[4]bool{true, true, true, true}, nil},
		Audit:   {[4]bool{true, true, false, false}, []any{"would_deny", "denied"}},
		Enforce: {[4]bool{}, []any{"denied", "denied"}},
	} {
		core, logged := observer.New(zap.InfoLevel)
		log, _ := audit.Open(audit.Options{Logger: zap.New(core)})
		a := New(Options{Mode: mode, SuperUsers: []string{"User:root"}, ACLs: func() acl.Set { return set }, Audit: log})
		user, root, topic := audit.Client{Principal: "User:a"}, audit.Client{Principal: "User:root"}, acl.OfTopic("t")
		if allocs := testing.AllocsPerRun(100, func() {
			if !a.Authorize(user, acl.Read, topic) || !a.Require(root, acl.Alter, acl.OfCluster()) {
				t.Fatalf("%s: a permitted operation was denied", mode)
			}
		}); allocs > 0 {
			t.Errorf("%s: checks allocate %v times", mode, allocs)
		}
		got := [4]bool{
			a.Authorize(user, acl.Write, topic), a.Visible(user, acl.Delete, topic),
			a.Holds(user, acl.Create, topic), a.Require(user, acl.Alter, acl.OfCluster()),
		}
		if bits := a.Operations(user, topic); (bits == 1<<acl.Read|1<<acl.Describe) != (mode == Enforce) {
			t.Errorf("%s: the authorized operations are %b", mode, bits)
		}
		log.Close()
		var verdicts []any
		for _, line := range logged.All() {
			verdicts = append(verdicts, line.ContextMap()["verdict"])
		}
		if got != want.results || !slices.Equal(verdicts, want.verdicts) || a.Denials() != int64(len(verdicts)) {
			t.Errorf("%s: got %v, the audit lines %v and %d denials, want %v", mode, got, verdicts, a.Denials(), want)
		}
	}
}

func TestMayAlwaysRead(t *testing.T) {
	rule := func(principal, host string, p acl.Permission) acl.Rule {
		return acl.Rule{
			Type: acl.Topic, Name: "dlq.", Pattern: acl.Prefixed, Principal: principal, Host: host,
			Operation: acl.Read, Permission: p,
		}
	}
	allow := rule("User:a", "*", acl.Allow)
	for i, c := range []struct {
		rules []acl.Rule
		want  bool
	}{
		{nil, false},
		{[]acl.Rule{allow, rule("User:b", "*", acl.Deny)}, true},
		{[]acl.Rule{rule("User:a", "10.0.0.1", acl.Allow)}, false},
		{[]acl.Rule{allow, rule("User:a", "10.0.0.1", acl.Deny)}, false},
		{[]acl.Rule{allow, rule("Group:guests", "*", acl.Deny)}, false},
	} {
		a := New(Options{Mode: Audit, ACLs: func() acl.Set { return acl.NewSet(c.rules...) }})
		if got := a.MayAlwaysRead("User:a", "dlq.g"); got != c.want {
			t.Errorf("case %d: got %t", i, got)
		}
	}
}
