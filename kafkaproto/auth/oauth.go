package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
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
	// These are required. Audience is a list with commas, of which a token must have one.
	Issuer, Audience, JWKSURL string
	PrincipalClaim            string // "sub" if empty
	// GroupsClaim is the claim with the user's groups. If it is empty, users have no groups.
	GroupsClaim string
	// Prefix comes before the name of each user and group.
	Prefix string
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
	return a.tokenAttempt(ctx, addr, func(t *attempt) (Identity, error) {
		return a.verifyToken(ctx, t, jwt)
	})
}

func (a *Authenticator) verifyToken(
	ctx context.Context, t *attempt, jwt string,
) (id Identity, err error) {
	if len(a.issuers) == 0 {
		return id, refused("this server does not accept tokens")
	}
	if len(jwt) > tokenBytesMax {
		return id, invalidToken("the token is too large")
	}
	signed, err := jose.ParseSignedCompact(jwt, algorithms)
	if err != nil { // The parser's error may quote the token.
		return id, invalidToken("the token is not a JWT with an asymmetric signature")
	}
	payload, err := verifySignature(ctx, t, signed, a.issuers[0].keys.current.Load())
	if err != nil && !t.leftQueue { // The issuer may have published a key since the last fetch.
		var keys *fetchedKeys
		if keys, err = a.issuers[0].keys.renewed(ctx); err == nil {
			payload, err = verifySignature(ctx, t, signed, keys)
		}
	}
	if err != nil {
		return id, err
	}
	t.isGenuine = true
	return a.verifyClaims(ctx, jwt, signed.Signatures[0].Header.Algorithm, payload)
}

func verifySignature(
	ctx context.Context, t *attempt, signed *jose.JSONWebSignature, from *fetchedKeys,
) (payload verifiedPayload, err error) {
	keys := from.matching(signed.Signatures[0].Header.KeyID)
	if len(keys) == 0 {
		return nil, invalidToken("the token's key ID is not among the keys at --oauth-jwks-url")
	}
	err = t.compute(ctx, func() (err error) {
		payload, err = from.verify(signed)
		return err
	})
	return payload, err
}

// verifiedPayload is the payload of a token whose signature is correct.
type verifiedPayload []byte

// VerifySignature implements oidc.KeySet.
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

// accepts reports whether a token's audience is one of the list, or the whole of it.
func (o *OAuth) accepts(audience string) bool {
	isListed := func(item string) bool { return strings.TrimSpace(item) == audience }
	return audience == o.Audience ||
		audience != "" && slices.ContainsFunc(strings.Split(o.Audience, ","), isListed)
}

func (a *Authenticator) verifyClaims(
	ctx context.Context, jwt, algorithm string, payload verifiedPayload,
) (Identity, error) {
	o := a.o.OAuth
	token, err := oidc.NewVerifier(o.Issuer, payload, &oidc.Config{
		SkipClientIDCheck: true, SupportedSigningAlgs: []string{algorithm}, Now: a.o.Clock.Now,
	}).Verify(ctx, jwt)
	if _, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return Identity{}, refused("the token has expired, or has no exp claim")
	}
	if err != nil {
		return Identity{}, invalidToken("invalid token: " + err.Error())
	}
	if !slices.ContainsFunc(token.Audience, o.accepts) {
		return Identity{}, invalidToken(fmt.Sprintf(
			"the token has the audience %q, but --oauth-audience is %q", token.Audience, o.Audience))
	}
	var claims map[string]any
	if err = token.Claims(&claims); err != nil {
		return Identity{}, invalidToken("the claims are not a JSON object")
	}
	id, err := a.issuers[0].Identity(claims)
	id.Expires = token.Expiry
	return id, err
}

func invalidToken(cause string) error {
	return &Failure{Cause: cause, message: "invalid token; the server's audit log has the cause"}
}
