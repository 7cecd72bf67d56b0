package auth

import (
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

const (
	// TokenBytesMax limits a bearer token at every port.
	TokenBytesMax = 64 << 10
	// clockSkew is how far the issuer's clock may differ from the server's. It is Kafka's default.
	clockSkew = 30 * time.Second
)

// TokenLimitAdvice ends each message about a token that is too large.
var TokenLimitAdvice = fmt.Sprintf("the limit for a token is %d KiB, so let the identity provider "+
	"put fewer groups or roles into it", TokenBytesMax>>10)

// CheckTokenSize returns an error if a token is larger than TokenBytesMax.
func CheckTokenSize(jwt string) error {
	if len(jwt) > TokenBytesMax {
		return fmt.Errorf("the token is too large, with %d bytes; %s", len(jwt), TokenLimitAdvice)
	}
	return nil
}

// algorithms has only asymmetric algorithms. With HMAC, anybody could sign with the public key.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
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
	if err := CheckTokenSize(jwt); err != nil {
		return id, refused(err.Error())
	}
	digest := sha256.Sum256([]byte(jwt))
	if known, ok := a.tokens.find(digest); ok && known.holdsAt(a.o.Clock.Now()) {
		return known.identity, nil
	}
	signed, err := jose.ParseSignedCompact(jwt, algorithms)
	if err != nil { // The parser's error may quote the token.
		return id, invalidToken("the token is not a JWT with an asymmetric signature")
	}
	issuer, err := a.issuerOf(signed)
	if err != nil {
		t.isNoGuess = true
		return id, err
	}
	key, err := issuer.signerOf(ctx, t, signed, issuer.keys.current.Load())
	if err != nil && !t.leftQueue { // The issuer may have published a key since the last fetch.
		var keys *fetchedKeys
		if keys, err = issuer.keys.renewed(ctx); err == nil {
			key, err = issuer.signerOf(ctx, t, signed, keys)
		}
	}
	if err != nil {
		return id, err
	}
	t.isNoGuess = true
	claims, expires, err := issuer.verifyClaims(ctx, jwt, signed)
	if err != nil {
		return id, err
	}
	if id, err = issuer.verifiedIdentity(claims, nil); err != nil {
		return id, err
	}
	id.Expires = expires
	a.tokens.add(digest, verifiedToken{id, issuer.keys, key, len(jwt)})
	return id, nil
}

// issuerOf returns the issuer that a token claims to be from. Only its keys may verify the token.
func (a *Authenticator) issuerOf(signed *jose.JSONWebSignature) (*Issuer, error) {
	var claims struct {
		Issuer string `json:"iss"`
	}
	_ = json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims) // "" is no issuer's name.
	for _, i := range a.issuers {
		// Google leaves the scheme out of some tokens.
		if claims.Issuer == i.o.Issuer ||
			claims.Issuer == "accounts.google.com" && i.o.Issuer == "https://"+claims.Issuer {
			return i, nil
		}
	}
	return nil, invalidToken(fmt.Sprintf("the token has the issuer %.200q, which is not exactly that "+
		"of --oauth-issuer or one of --oauth-more-issuers", claims.Issuer))
}

// signerOf returns the key that has signed a token.
func (i *Issuer) signerOf(
	ctx context.Context, t *attempt, signed *jose.JSONWebSignature, from *fetchedKeys,
) (key crypto.PublicKey, err error) {
	if len(from.matching(signed.Signatures[0].Header.KeyID)) == 0 {
		return nil, invalidToken("the token's key ID is not among the keys of " + i.o.Issuer)
	}
	err = t.compute(ctx, func() (err error) {
		key, err = from.verify(signed)
		return err
	})
	return key, err
}

// verifiedPayload is the payload of a token whose signature is correct.
type verifiedPayload []byte

// VerifySignature implements oidc.KeySet.
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

// verifyClaims checks an access token whose signature is correct. It also returns the claims of a
// token that is valid, but was issued for another purpose.
func (i *Issuer) verifyClaims(
	ctx context.Context, jwt string, signed *jose.JSONWebSignature,
) (claims map[string]any, expires time.Time, _ error) {
	header, payload := signed.Signatures[0].Header, signed.UnsafePayloadWithoutVerification()
	token, err := oidc.NewVerifier(i.o.Issuer, verifiedPayload(payload), &oidc.Config{
		SkipClientIDCheck: true, SkipExpiryCheck: true, SupportedSigningAlgs: []string{header.Algorithm},
	}).Verify(ctx, jwt)
	if err == nil {
		err = token.Claims(&claims)
	}
	if err != nil {
		return nil, expires, invalidToken("invalid token: " + err.Error())
	}
	now, expires := i.a.o.Clock.Now(), token.Expiry.Add(clockSkew)
	if now.After(expires) {
		return nil, expires, refused("the token has expired, or has no exp claim")
	}
	if err := checkNotBefore(claims, now); err != nil {
		return nil, expires, err
	}
	return claims, expires, i.o.checkPurpose(token.Audience, header, claims)
}

// checkNotBefore is stricter than package oidc, which allows five minutes.
func checkNotBefore(claims map[string]any, now time.Time) error {
	at, _ := strconv.ParseFloat(fmt.Sprint(claims["nbf"]), 64) // a number, a string or absent
	if at >= float64(now.Add(clockSkew).Unix()+1) {
		return refused(fmt.Sprintf("the token's nbf is %.0f s in the future; check the clocks",
			at-float64(now.Unix())))
	}
	return nil
}

// checkPurpose refuses a token that was not issued for access to this server.
func (o *OAuth) checkPurpose(audiences []string, header jose.Header, claims map[string]any) error {
	if len(audiences) == 0 && claims["token_use"] == "access" { // Cognito names only the client.
		audiences, _ = textsOf(claims["client_id"])
	}
	isAccepted := func(audience string) bool { return slices.Contains(itemsOf(o.Audience), audience) }
	if !slices.ContainsFunc(audiences, isAccepted) {
		return invalidToken(fmt.Sprintf(
			"the token has the audience %q, but %s is %q", audiences, o.setting("audience"), o.Audience))
	}
	if err := o.checkScopes(scopesOf(claims)); err != nil {
		return err
	}
	if isIDToken(header, claims) {
		return refused("the token is an ID token; send the access token")
	}
	return nil
}

func (o *OAuth) checkScopes(scopes []string) error {
	for required := range strings.FieldsSeq(strings.ReplaceAll(o.Scope, ",", " ")) {
		if !slices.Contains(scopes, required) {
			return refused(fmt.Sprintf("the token lacks the scope %q", required))
		}
	}
	return nil
}

func scopesOf(claims map[string]any) (scopes []string) {
	for _, name := range []string{"scope", "scp"} {
		texts, _ := textsOf(claims[name])
		scopes = append(scopes, strings.Fields(strings.Join(texts, " "))...)
	}
	return scopes
}

// isIDToken recognizes an ID token by the marks of its provider, because no standard marks it. A
// token without any mark, such as that of a Kubernetes service account, is an access token.
func isIDToken(header jose.Header, claims map[string]any) bool {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return claims[name] != nil })
	}
	kind, _ := header.ExtraHeaders[jose.HeaderType].(string)
	switch {
	case claims["typ"] == "ID", claims["token_use"] == "id": // Keycloak, and Cognito
		return true
	case strings.HasSuffix(strings.ToLower(kind), "at+jwt"), claims["typ"] == "Bearer",
		has("scope", "scp"): // An access token may repeat the nonce.
		return false
	case has("tid") && has("uti"): // Entra ID names the client only in an access token.
		return !has("azp", "appid")
	}
	return has("nonce", "at_hash", "c_hash")
}

func invalidToken(cause string) error {
	return &Failure{Cause: cause, message: "invalid token; the server's audit log has the cause"}
}
