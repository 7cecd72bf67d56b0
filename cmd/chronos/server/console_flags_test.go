package server

import (
	"strings"
	"testing"
	"time"
)

// unusedIssuer has a port to which nothing can connect.
const unusedIssuer = "https://127.0.0.1:0/console"

// consoleFlagCases holds the cases for the flags of the console's login and of its audit.
var consoleFlagCases = []flagCase{
	{"oidc-client-id", "console", "gate.o.OIDC.ClientID", "console", ""},
	{"oidc-client-secret-file", "password", "config.Security.OIDC.SecretFile", "password", ""},
	{"oidc-redirect-urls", "https://a.test/,http://localhost:1", "gate.o.OIDC.RedirectURLs.1", "http://localhost:1", ""},
	{"oidc-issuer", unusedIssuer, "gate.o.OIDC.Issuer.o.Issuer", unusedIssuer, ""},
	{"oidc-scopes", "groups,openid", "gate.o.OIDC.Scopes", "[openid groups]", ""},
	{"http-hsts", "1h", "gate.o.HSTS", time.Hour, ""},
	{"audit-access", "off", "kafka.o.Audit.o.Access", false, ""},
}

func consoleServer(t *testing.T, more string) *Server {
	t.Helper()
	line := "--oauth-issuer " + unusedIssuer
	for _, tc := range consoleFlagCases {
		line += " --" + tc.name + "=" + tc.value
	}
	return secureServer(t, line+" "+more)
}

func TestEveryConsoleFlagIsUsed(t *testing.T) {
	s := consoleServer(t, "")
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, tc := range append(consoleFlagCases, flagCase{"max-reauth", "7m", "gate.o.OIDC.SessionMax", 7 * time.Minute, ""}) {
		if got := fieldOf(s, tc.used); !isValue(got, tc.want) {
			t.Errorf("--%s=%s: %s is %v, want %v", tc.name, tc.value, tc.used, got, tc.want)
		}
	}
}

func TestUnusableConsoleSettingsNameTheirCause(t *testing.T) {
	for line, want := range map[string]string{
		"--oidc-client-secret-file missing":              "--oidc-client-secret-file cannot be read",
		"--oidc-client-secret-file key":                  "--oidc-client-secret-file must contain only",
		"--oidc-issuer https://other.test":               "give https://other.test as --oauth-issuer",
		"--oidc-issuer= --oauth-issuer http://a.example": "needs an issuer that starts with https://",
	} {
		if err := consoleServer(t, line).openAccess(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
