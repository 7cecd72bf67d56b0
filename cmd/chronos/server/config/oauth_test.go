package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func issuersInFile(t *testing.T, text string) ([]OAuth, error) {
	t.Helper()
	c, flags := Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	path := filepath.Join(t.TempDir(), "chronosdb.yaml")
	text = "kafka-protocol: sasl_plaintext\noauth-issuer: i\noauth-audience: &a [a, b]\n" + text
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := newOrigins(flags).applyFile(path); err != nil {
		return nil, err
	}
	if err := errors.Join(c.checkOAuth(), c.Security.checkSuperUsers()); err != nil {
		return nil, err
	}
	return c.Security.OAuth.Issuers()
}

func TestMoreIssuers(t *testing.T) {
	want := []OAuth{
		{
			Issuer: "https://k.example", Audience: "a,b", Prefix: "k8s:", JWKSURL: "file:///keys.json",
			PrincipalClaim: "sub", GroupsClaim: "g",
		},
		{Issuer: "j", Audience: "007", Prefix: "j/", PrincipalClaim: "x,y"},
	}
	all, err := issuersInFile(t, `super-users: [Group:k8s:ops]
oauth-more-issuers:
  - audience: *a # Helm sorts the keys.
    groups-claim: g
    issuer: https://k.example
    jwks-url: file:///keys.json
    prefix: "k8s:"
  - {oauth-issuer: j, audience: 007, prefix: j/, principal-claim: [x, y]}
`)
	if err != nil || !slices.Equal(all[1:], want) || all[0].Audience != "a,b" || all[1].KeysFile() != "/keys.json" {
		t.Errorf("got %+v, %v", all, err)
	}
	const entry = "oauth-more-issuers: [{issuer: j, audience: a, prefix: p, "
	for text, want := range map[string]string{
		"oauth-more-issuers: []":                           "<nil>",
		"oauth-more-issuers: https://k.example":            "want a list of maps",
		"oauth-more-issuers: {issuer: j}":                  "want a list of maps",
		"oauth-more-issuers: [{issuer: j, audience: a}]":   "prefix are required",
		entry + "group-claim: g}]":                         `entry 1: unknown key "group-claim"`,
		entry + "issuer: k}]":                              "must appear once",
		entry + "strict: true}]":                           `entry 1: unknown key "strict"; remove it`,
		"oauth-strict: true":                               `: unknown key "oauth-strict"; delete this line`,
		entry + "jwks-url: 'file:k', jwks-token-file: t}]": "has no effect",
		"super-users: Group:ops":                           "--oauth-groups-claim",
		"oauth-groups-claim: g\nsuper-users: Group:*":      "does not support Group:*",
	} {
		if _, err := issuersInFile(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
