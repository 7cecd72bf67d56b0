package apitest

import (
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Security has the real authenticator, authorizer and audit log for an httpauth.Gate. The super
// user admin has a password, and other users have tokens or certificates. The stored users are
// unavailable, as on a server that is starting.
type Security struct {
	httpauth.Options
	// AdminPassword takes effect with Authenticator.Reload.
	AdminPassword string

	issuer *authtest.Issuer
	acls   atomic.Pointer[acl.Set]
	lines  *observer.ObservedLogs
	close  func()
}

// NewSecurity returns a Security without ACLs.
func NewSecurity(t testing.TB, mode authz.Mode) *Security {
	t.Helper()
	core, lines := observer.New(zap.InfoLevel)
	s := &Security{AdminPassword: "the admin's secret", issuer: authtest.NewIssuer(t), lines: lines}
	s.SetACLs()
	var err error
	s.Audit, err = audit.Open(audit.Options{Logger: zap.New(core), Access: true})
	if err != nil {
		t.Fatal(err)
	}
	s.close = sync.OnceFunc(s.Audit.Close)
	t.Cleanup(s.close)
	s.Authorizer = authz.New(authz.Options{
		Mode: mode, SuperUsers: []string{"User:admin", "Group:admins"}, Audit: s.Audit,
		ACLs: func() acl.Set { return *s.acls.Load() },
	})
	s.Authenticator, err = auth.New(auth.Options{
		OAuth: s.issuer.OAuth(), Image: func() *metadata.Image { return nil },
		AdminPassword: func() ([]byte, error) { return []byte(s.AdminPassword), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// SetACLs replaces all ACLs.
func (s *Security) SetACLs(rules ...acl.Rule) { s.acls.Store(new(acl.NewSet(rules...))) }

// Allow returns the ACL that allows a user an operation from any host.
func Allow(user string, op acl.Operation, r acl.Resource) acl.Rule {
	return acl.Rule{
		Type: r.Type, Name: r.Name, Pattern: acl.Literal, Principal: "User:" + user, Host: acl.Wildcard,
		Operation: op, Permission: acl.Allow,
	}
}

// Header returns the Authorization header of a user, or "" for the user "". A token is valid for an
// hour, and names the groups.
func (s *Security) Header(user string, groups ...string) string {
	switch user {
	case "":
		return ""
	case auth.AdminUser:
		return Basic(user, s.AdminPassword)
	}
	return "Bearer " + s.issuer.Token(user, clock.Real().Now().Add(time.Hour), groups...)
}

// Basic returns the Authorization header for a password.
func Basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// CloseAudit closes the audit log and returns its lines, with each field written as key=value.
func (s *Security) CloseAudit() string {
	s.close()
	var text strings.Builder
	for _, line := range s.lines.All() {
		for _, field := range line.Context {
			fmt.Fprintf(&text, "%s=%s ", field.Key, field.String)
		}
		text.WriteByte('\n')
	}
	return text.String()
}
