package auth

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

const tokenBytesMax = 64 << 10

// algorithms has only asymmetric algorithms. With HMAC, anybody could sign with the public key.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// OAuth says which tokens are accepted.
type OAuth struct {
	Issuer, Audience, JWKSURL string // all required
	PrincipalClaim            string // "sub" if empty
	// CA returns the content of --oauth-ca. It is called for each fetch of the keys. If it is nil,
	// the system's authorities are trusted.
	CA func() ([]byte, error)
}

// Validate returns an error that names the flag to change.
func (o *OAuth) Validate() error {
	if o.Issuer == "" || o.Audience == "" || o.JWKSURL == "" {
		return errors.New("--oauth-issuer, --oauth-audience and --oauth-jwks-url must be given together")
	}
	u, err := url.Parse(o.JWKSURL)
	if err != nil || u.Hostname() == "" {
		return errors.New("--oauth-jwks-url is not a URL; give the issuer's jwks_uri, with https://")
	}
	host := u.Hostname()
	isLoopback := strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	if u.Scheme != "https" && (u.Scheme != "http" || !isLoopback) {
		return errors.New("--oauth-jwks-url must start with https:// unless its host is on loopback")
	}
	_, err = o.roots()
	return err
}

func (o *OAuth) roots() (*x509.CertPool, error) {
	if o.CA == nil {
		return nil, nil
	}
	text, err := o.CA()
	if err != nil {
		return nil, fmt.Errorf("--oauth-ca cannot be read: %w", err)
	}
	authorities, err := certs.ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("--oauth-ca %w", err)
	}
	return certs.Pool(authorities), nil
}

// Token checks the signature, issuer, audience and validity period of a JSON Web Token (JWT). It
// blocks for the delays that the package comment describes, and while it fetches the issuer's keys.
func (a *Authenticator) Token(ctx context.Context, addr netip.Addr, jwt string) (Identity, error) {
	return a.attempt(ctx, addr, func(t *attempt) (Identity, error) {
		return a.verifyToken(ctx, t, jwt)
	})
}

func (a *Authenticator) verifyToken(
	ctx context.Context, t *attempt, jwt string,
) (id Identity, err error) {
	if a.keys == nil {
		return id, refused("this server does not accept tokens")
	}
	if len(jwt) > tokenBytesMax {
		return id, invalidToken("the token is too large")
	}
	signed, err := jose.ParseSignedCompact(jwt, algorithms)
	if err != nil { // The parser's error may quote the token.
		return id, invalidToken("the token is not a JWT with an asymmetric signature")
	}
	header := signed.Signatures[0].Header
	keys, err := a.keys.find(ctx, header.KeyID)
	if err != nil {
		return id, err
	}
	err = t.compute(ctx, func() (err error) {
		id, err = a.verifyWithKeys(ctx, jwt, header.Algorithm, keys)
		return err
	})
	return id, err
}

func (a *Authenticator) verifyWithKeys(
	ctx context.Context, jwt, algorithm string, keys []crypto.PublicKey,
) (Identity, error) {
	o := a.o.OAuth
	token, err := oidc.NewVerifier(o.Issuer, &oidc.StaticKeySet{PublicKeys: keys}, &oidc.Config{
		ClientID: o.Audience, SupportedSigningAlgs: []string{algorithm}, Now: a.o.Clock.Now,
	}).Verify(ctx, jwt)
	if _, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return Identity{}, refused("the token has expired, or has no exp claim")
	}
	if err != nil {
		return Identity{}, invalidToken("invalid token: " + err.Error())
	}
	var claims map[string]any
	err = token.Claims(&claims)
	claim := cmp.Or(o.PrincipalClaim, "sub")
	name, ok := claims[claim].(string)
	if err != nil || !ok {
		return Identity{}, refused(fmt.Sprintf("the token has no claim %q with a user name", claim))
	}
	id, err := a.external(name, OAuthBearer)
	id.Expires = token.Expiry
	return id, err
}

func invalidToken(cause string) error {
	return &Failure{Cause: cause, message: "invalid token; the server's audit log has the cause"}
}
