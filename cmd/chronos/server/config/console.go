package config

import (
	"net/url"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// OIDC holds the settings of the console's OpenID Connect login, which ClientID turns on.
type OIDC struct {
	ClientID, SecretFile string
	RedirectURLs         string
	Issuer               string // the first issuer of tokens if empty
	Scopes               string // see ScopeList
}

// AuditsAccess reports whether the audit log has successful logins and reads.
func (s *Security) AuditsAccess() bool {
	return s.AuditAccess == "on" || (s.AuditAccess == "" && s.AuditLog != "")
}

// RedirectList returns the URLs in --oidc-redirect-urls.
func (o *OIDC) RedirectList() []string { return splitAt(o.RedirectURLs, ",") }

// ScopeList returns the scopes to request. Providers' manuals separate them with spaces.
func (o *OIDC) ScopeList() []string {
	if o.Scopes == "" {
		return []string{"openid", "profile", "email"}
	}
	given := strings.Fields(strings.ReplaceAll(o.Scopes, ",", " "))
	return append([]string{"openid"},
		slices.DeleteFunc(given, func(scope string) bool { return scope == "openid" })...)
}

func (c *Config) checkOIDC() error {
	o := &c.Security.OIDC
	switch {
	case *o == OIDC{}:
		return nil
	case o.ClientID == "" || len(o.RedirectList()) == 0:
		return usage.Errorf("the console's OpenID Connect login needs --oidc-client-id and " +
			"--oidc-redirect-urls; give both, or remove all --oidc flags")
	case !c.HasLogins():
		return usage.Errorf("--oidc-client-id has no effect, because the server has no logins; " +
			"set --kafka-protocol sasl_ssl, or remove all --oidc flags")
	}
	for _, text := range o.RedirectList() {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "?#") {
			return usage.Errorf("--oidc-redirect-urls has %q; want the console's address without ? or #, "+
				"such as https://chronos.example/", text)
		}
		isLocal := u.Scheme == "http" && flagvalue.IsLoopback(u.Hostname())
		if u.Scheme != "https" && !isLocal {
			return usage.Errorf("--oidc-redirect-urls has %q, which must start with https:// unless its "+
				"host is on loopback", text)
		}
	}
	return nil
}
