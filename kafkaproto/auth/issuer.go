package auth

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// fetchTimeout limits one request to an issuer, including the body of its response.
	fetchTimeout     = 5 * time.Second
	responseBytesMax = 1 << 20
	headerBytesMax   = 64 << 10
)

// Issuer is an identity provider whose tokens are accepted. It is safe for concurrent use.
type Issuer struct {
	a    *Authenticator
	o    *OAuth
	keys *keySet
}

// addIssuer checks the options of an issuer, by themselves and against the earlier issuers.
func (a *Authenticator) addIssuer(o *OAuth) error {
	for _, earlier := range a.issuers {
		if err := o.checkApart(earlier.o); err != nil {
			return err
		}
	}
	a.issuers = append(a.issuers, &Issuer{a: a, o: o, keys: newKeySet(a.o, o)})
	return o.Validate()
}

// CheckPrincipal returns why an ACL for the principal can match no client, or nil. a may be nil.
func (a *Authenticator) CheckPrincipal(principal string) error {
	name, isGroup := strings.CutPrefix(principal, acl.GroupPrefix)
	switch {
	case strings.HasPrefix(principal, acl.UserPrefix):
		return nil
	case !isGroup:
		return errors.New("a principal must begin with User: or Group:, in this letter case")
	case name == acl.Wildcard:
		return errors.New("the name Group:* is not a wildcard; User:* matches all clients")
	case a == nil || !slices.ContainsFunc(a.issuers, func(i *Issuer) bool {
		return i.o.GroupsClaim != "" && strings.HasPrefix(name, i.o.Prefix)
	}):
		return errors.New("no token can name this group; start the server with --oauth-groups-claim")
	}
	return nil
}

// Issuers returns the configured issuers. That of --oauth-issuer comes first.
func (a *Authenticator) Issuers() []*Issuer { return a.issuers }

// URL returns the value of iss in the issuer's tokens.
func (i *Issuer) URL() string { return i.o.Issuer }

// IsAudience reports whether a name is one of this server's audiences.
func (i *Issuer) IsAudience(name string) bool {
	return slices.Contains(itemsOf(i.o.Audience), name)
}

// HTTPClient returns a client that trusts the issuer's CA and follows no redirect. Each request
// ends after fetchTimeout, and reading more than responseBytesMax fails.
func (i *Issuer) HTTPClient() *http.Client { return i.o.httpClient() }

// VerifySignature implements oidc.KeySet with the issuer's cached keys. It has no limit on its CPU
// time, so it is only for tokens that come from the issuer itself.
func (i *Issuer) VerifySignature(ctx context.Context, jwt string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(jwt, algorithms)
	if err != nil { // The parser's error may quote the token.
		return nil, errors.New("the token is not a JWT with an asymmetric signature")
	}
	if _, err = i.keys.current.Load().verify(signed); err != nil {
		var keys *fetchedKeys
		if keys, err = i.keys.renewed(ctx); err == nil {
			_, err = keys.verify(signed)
		}
	}
	if err != nil {
		return nil, errors.New(FailureOf(err).Cause)
	}
	return signed.UnsafePayloadWithoutVerification(), nil
}

func (o *OAuth) httpClient() *http.Client {
	return &http.Client{
		Timeout: fetchTimeout, Transport: boundedTransport{o},
		// A redirect could lead to a host or a scheme that the operator has not approved.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// boundedTransport reads the CA for each request, and limits the size of the response.
type boundedTransport struct{ o *OAuth }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	roots, err := t.o.roots()
	if err != nil {
		return nil, err
	}
	response, err := (&http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots},
		DisableKeepAlives: true, MaxResponseHeaderBytes: headerBytesMax,
		// A dial and a handshake outlive a request that is canceled.
		DialContext: (&net.Dialer{Timeout: fetchTimeout}).DialContext, TLSHandshakeTimeout: fetchTimeout,
	}).RoundTrip(request)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, responseBytesMax)
	}
	return response, err
}
