package access

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// openOIDC checks the settings of the console's login. It does not contact the provider.
func (c *Control) openOIDC() error {
	s := &c.o.Config.Security
	if s.OIDC.ClientID == "" {
		return nil
	}
	issuers := c.Authenticator.Issuers()
	index := slices.IndexFunc(issuers, func(i *auth.Issuer) bool {
		return s.OIDC.Issuer == "" || s.OIDC.Issuer == i.URL()
	})
	if index < 0 {
		return fmt.Errorf("the console's login takes its keys and claims from an issuer of tokens; "+
			"give %s as --oauth-issuer", cmp.Or(s.OIDC.Issuer, "the identity provider"))
	}
	u, err := url.Parse(issuers[index].URL())
	isLocal := err == nil && u.Scheme == "http" && httpauth.IsLoopbackHost(u.Host)
	if !isLocal && (err != nil || u.Scheme != "https") {
		return fmt.Errorf("--oidc-client-id needs an issuer that starts with https:// or is on "+
			"loopback, not %q", issuers[index].URL())
	}
	c.oidc = &httpauth.OIDC{
		Issuer: issuers[index], ClientID: s.OIDC.ClientID, RedirectURLs: s.OIDC.RedirectList(),
		Scopes: s.OIDC.ScopeList(), SessionMax: s.MaxReauth,
	}
	if s.OIDC.SecretFile == "" {
		return nil
	}
	c.oidc.Secret = func() (string, error) { return readClientSecret(s.OIDC.SecretFile) }
	_, err = c.oidc.Secret()
	return err
}

func readClientSecret(path string) (string, error) {
	text, err := readFile(path)
	if err != nil {
		return "", fmt.Errorf("--oidc-client-secret-file cannot be read: %w", err)
	}
	secret, err := auth.ParsePasswordFile(text)
	if err != nil {
		return "", fmt.Errorf("--oidc-client-secret-file %w", err)
	}
	return strings.TrimSpace(secret), nil
}
