package config

import (
	"strings"
	"testing"
)

func TestOIDCSettings(t *testing.T) {
	const client = "+sasl +oauth --oidc-client-id c --oidc-redirect-urls "
	for line, want := range map[string]string{
		client + "https://a.test/x/,http://localhost:1":    "",
		client + "https://a.test/ --sasl-mechanisms plain": "", // Only the console uses the issuer.
		client + "https://a.test/ --authorization off":     "",
		client + "a.test":                                        "want the console's address",
		client + "https://a.test/#/login":                        "want the console's address",
		client + "http://a.test/":                                "must start with https://",
		"+sasl +oauth --oidc-client-id c":                        "give both",
		"+sasl +oauth --oidc-redirect-urls https://console.test": "give both",

		client + "https://a.test/ --kafka-protocol plaintext --admin-password-file=": "has no effect",
	} {
		if _, err := checkLine(t, line); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestLoginsStayOutOfTheServerLogByDefault(t *testing.T) {
	for line, want := range map[string]bool{
		"": false, "--audit-log f": true, "--audit-access on": true, "--audit-log f --audit-access off": false,
	} {
		if c, err := checkLine(t, "+sasl "+line); err != nil || c.Security.AuditsAccess() != want {
			t.Errorf("%q: got %v (%v), want %v", line, c.Security.AuditsAccess(), err, want)
		}
	}
}
