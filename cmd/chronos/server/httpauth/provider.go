package httpauth

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// providerCallsMax limits the logins that talk to the provider at once. auth.Issuer.HTTPClient
	// limits the time and the size of each response.
	providerCallsMax = 16
	// addressCallsMax limits the codes that one address has at the provider. Anyone can make codes up,
	// and must not take all turns with them. Its other logins wait.
	addressCallsMax = 4
	// providerTimeout limits one step of a login, including its wait for a turn.
	providerTimeout = 15 * time.Second
	// discoveryFreshFor is how long the provider's endpoints are cached.
	discoveryFreshFor = 5 * time.Minute
)

// providerError is a refusal with details that only the audit log gets.
type providerError struct {
	*Refusal
	cause     error  // may be nil
	principal string // empty unless the provider has named the user
}

// Error returns the text for the audit log.
func (e *providerError) Error() string {
	if e.cause == nil {
		return e.Message
	}
	return fmt.Sprintf("%s: %v", e.Message, e.cause)
}

// Is lets errors.Is see the cause.
func (e *providerError) Is(target error) bool { return errors.Is(e.cause, target) }

const seeAuditLog = "; the server's audit log has the cause"

func unusable(what string, cause error) error {
	return &providerError{
		Refusal: refusef(http.StatusServiceUnavailable, "%s%s", what, seeAuditLog), cause: cause,
	}
}

// provider is the client of an OpenID Connect provider.
type provider struct {
	o          *OIDC
	clock      clock.Clock
	calls      chan struct{} // a semaphore
	discovered atomic.Pointer[discovery]
	mu         struct {
		lockorder.Mutex[lockorder.Leaf]
		turns map[netip.Addr]*addressTurns // bounded by the HTTP connections
	}
}

// addressTurns is the share that one address has of the calls.
type addressTurns struct {
	calls  chan struct{} // a semaphore
	logins int           // that have a turn or wait for one
}

// countLogins changes the number of logins that an address has in flight, and returns its
// semaphore.
func (p *provider) countLogins(addr netip.Addr, by int) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.turns == nil {
		p.mu.turns = map[netip.Addr]*addressTurns{}
	}
	t := p.mu.turns[addr]
	if t == nil {
		t = &addressTurns{calls: make(chan struct{}, addressCallsMax)}
		p.mu.turns[addr] = t
	}
	t.logins += by
	if t.logins == 0 {
		delete(p.mu.turns, addr)
	}
	return t.calls
}

// discovery is what the provider's discovery document says. It is immutable.
type discovery struct {
	*oidc.Provider
	endpoint    oauth2.Endpoint
	sendsIssuer bool          // RFC 9207
	staleAt     time.Duration // in running time
}

// call runs fn with a context that makes go-oidc and oauth2 use the issuer's bounded client.
func (p *provider) call(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	select {
	case p.calls <- struct{}{}:
		defer func() { <-p.calls }()
		return fn(oidc.ClientContext(ctx, p.o.Issuer.HTTPClient()))
	case <-ctx.Done():
		return refusef(http.StatusServiceUnavailable,
			"%d other logins are waiting for the identity provider; try again", providerCallsMax)
	}
}

// cached returns the provider's endpoints if they are fresh, or nil.
func (p *provider) cached() *discovery {
	_, now := p.clock.Read()
	if d := p.discovered.Load(); d != nil && now < d.staleAt {
		return d
	}
	return nil
}

// discover returns the provider's endpoints.
func (p *provider) discover(ctx context.Context) (*discovery, error) {
	const failure = "the server cannot read the identity provider's configuration"
	if d := p.cached(); d != nil {
		return d, nil
	}
	_, now := p.clock.Read()
	found, err := oidc.NewProvider(ctx, p.o.Issuer.URL())
	if err != nil {
		return nil, unusable(failure, err)
	}
	d := &discovery{Provider: found, endpoint: found.Endpoint(), staleAt: now + discoveryFreshFor}
	var offered struct {
		Methods     []string `json:"token_endpoint_auth_methods_supported"`
		SendsIssuer any      `json:"authorization_response_iss_parameter_supported"`
	}
	if err := errors.Join(found.Claims(&offered), p.checkEndpoints(d)); err != nil {
		return nil, unusable(failure, err)
	}
	d.sendsIssuer, _ = offered.SendsIssuer.(bool)
	// Left to itself, oauth2 would send a refused code a second time, in the other style.
	// Basic is the method that a client has by default, and some providers accept only that one.
	d.endpoint.AuthStyle = oauth2.AuthStyleInHeader
	lacksBasic := len(offered.Methods) > 0 && !slices.Contains(offered.Methods, "client_secret_basic")
	if p.o.Secret == nil || lacksBasic {
		d.endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	p.discovered.Store(d)
	return d, nil
}

// checkEndpoints keeps the secret, the code and the user's password from travelling without TLS.
func (p *provider) checkEndpoints(d *discovery) error {
	endpoints := []string{d.endpoint.AuthURL, d.endpoint.TokenURL}
	if info := d.UserInfoEndpoint(); info != "" {
		endpoints = append(endpoints, info)
	}
	issuer, err := url.Parse(p.o.Issuer.URL())
	isLocal := err == nil && IsLoopbackHost(issuer.Host)
	for _, endpoint := range endpoints {
		u, err := url.Parse(endpoint)
		if err == nil && isLocal && u.Scheme == "http" && IsLoopbackHost(u.Host) {
			continue
		}
		if err != nil || u.Scheme != "https" {
			return fmt.Errorf("the endpoint %.200q does not use HTTPS", endpoint)
		}
	}
	return nil
}

func (p *provider) config(d *discovery, redirect string) *oauth2.Config {
	return &oauth2.Config{
		ClientID: p.o.ClientID, Endpoint: d.endpoint, RedirectURL: redirect, Scopes: p.o.Scopes,
	}
}

// loginURL returns the authorization request of an attempt.
func (p *provider) loginURL(ctx context.Context, a attempt, redirect string) (string, error) {
	d := p.cached()
	if d == nil {
		if err := p.call(ctx, func(ctx context.Context) (err error) {
			d, err = p.discover(ctx)
			return err
		}); err != nil {
			return "", err
		}
	}
	return p.config(d, redirect).AuthCodeURL(a.state(), oidc.Nonce(a.nonce()),
		oauth2.S256ChallengeOption(a.verifier())), nil
}

// redeem exchanges the code of an attempt for the user's identity, and then forgets the tokens.
func (p *provider) redeem(
	ctx context.Context, from netip.Addr, a attempt, redirect string, b Callback,
) (id auth.Identity, err error) {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	turns := p.countLogins(from, 1)
	defer p.countLogins(from, -1)
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return id, refusef(http.StatusServiceUnavailable,
			"%d logins from your address are waiting for the identity provider; try again", addressCallsMax)
	}
	err = p.call(ctx, func(ctx context.Context) error {
		d, err := p.discover(ctx)
		if err != nil {
			return err
		}
		if d.sendsIssuer && b.Issuer == "" {
			return rejectf("the response lacks the parameter iss, which %s always sends; log in again",
				p.o.Issuer.URL())
		}
		token, err := p.exchange(ctx, p.config(d, redirect), a, b.Code)
		if err != nil {
			return err
		}
		claims, err := p.verify(ctx, token, a)
		if err != nil {
			return &providerError{Refusal: rejectf("the ID token is not valid" + seeAuditLog), cause: err}
		}
		id, err = p.o.Issuer.Person(ctx, auth.Grant{
			AccessToken: token.AccessToken, IDClaims: claims, Scopes: p.grantedScopes(token),
			UserInfo: func() (map[string]any, error) { return d.userInfo(ctx, token, claims["sub"]) },
		})
		return err
	})
	return id, err
}

// grantedScopes follows RFC 6749, 5.1: a response names the scopes unless they are those requested.
func (p *provider) grantedScopes(token *oauth2.Token) []string {
	granted := token.Extra("scope")
	if granted == nil {
		return p.o.Scopes
	}
	text, _ := granted.(string)
	return strings.Fields(text)
}

func (p *provider) exchange(
	ctx context.Context, config *oauth2.Config, a attempt, code string,
) (_ *oauth2.Token, err error) {
	if p.o.Secret != nil {
		config.ClientSecret, err = p.o.Secret()
		if err != nil {
			return nil, unusable("the server cannot read its client secret", err)
		}
	}
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(a.verifier()))
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		// The rest of the response may quote the request, which has the secret.
		if refused.ErrorCode != "" {
			return nil, rejectf("the identity provider has refused the code with the error %.60q; log in "+
				"again, or check --oidc-client-id and --oidc-client-secret-file", refused.ErrorCode)
		}
		err = fmt.Errorf("the response has HTTP status %d", refused.Response.StatusCode)
	}
	if err != nil {
		return nil, unusable("the server cannot get a token from the identity provider", err)
	}
	return token, nil
}

// verify returns the claims of the ID token, if the issuer has signed it for this attempt.
func (p *provider) verify(
	ctx context.Context, token *oauth2.Token, a attempt,
) (claims map[string]any, _ error) {
	raw, _ := token.Extra("id_token").(string)
	if raw == "" {
		return nil, errors.New("the response has no id_token")
	}
	verified, err := oidc.NewVerifier(p.o.Issuer.URL(), p.o.Issuer, &oidc.Config{
		ClientID: p.o.ClientID, Now: p.clock.Now,
		SupportedSigningAlgs: []string{
			oidc.RS256, oidc.RS384, oidc.RS512, oidc.PS256, oidc.PS384, oidc.PS512,
			oidc.ES256, oidc.ES384, oidc.ES512, oidc.EdDSA,
		},
	}).Verify(ctx, raw)
	if err == nil {
		err = verified.Claims(&claims)
	}
	isForeign := func(name string) bool { return name != p.o.ClientID && !p.o.Issuer.IsAudience(name) }
	switch party, hasParty := claims["azp"].(string); {
	case err != nil:
		return nil, err
	case subtle.ConstantTimeCompare([]byte(verified.Nonce), []byte(a.nonce())) != 1:
		return nil, errors.New("its nonce belongs to another login")
	case hasParty && party != p.o.ClientID:
		return nil, fmt.Errorf("it was issued to the client %.200q", party)
	case !hasParty && slices.ContainsFunc(verified.Audience, isForeign):
		// With azp, other audiences are accepted, because ZITADEL lists all clients of a project.
		return nil, fmt.Errorf("it has no azp, and an untrusted audience among %.200q", verified.Audience)
	case verified.Subject == "":
		return nil, errors.New("it has no sub")
	}
	return claims, nil
}

// userInfo implements auth.Grant.UserInfo.
func (d *discovery) userInfo(
	ctx context.Context, token *oauth2.Token, subject any,
) (all map[string]any, _ error) {
	if d.UserInfoEndpoint() == "" {
		return nil, nil
	}
	info, err := d.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err == nil && info.Subject != subject {
		err = errors.New("the response describes another user")
	}
	if err == nil {
		err = info.Claims(&all)
	}
	if err != nil {
		// go-oidc quotes the response, which may quote the access token.
		text := strings.ReplaceAll(err.Error(), token.AccessToken, "TOKEN")
		err = errors.New(text)
		if code, _, _ := strings.Cut(text, " "); code == "400" || code == "401" || code == "403" {
			err = fmt.Errorf("%w: %s", auth.ErrTokenForAnotherAPI, text)
		}
		return nil, unusable("the ID token lacks the user's name or groups, and the "+
			"provider's UserInfo endpoint has failed", err)
	}
	return all, nil
}
