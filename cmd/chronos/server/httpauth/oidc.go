package httpauth

import (
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
)

// OIDC configures the console's OpenID Connect login.
type OIDC struct {
	Issuer   *auth.Issuer
	ClientID string
	// Secret returns the client secret. It is called for each login, and is nil for a public client.
	Secret func() (string, error)
	// RedirectURLs lists the console's addresses, as they are registered with the provider.
	RedirectURLs []string
	Scopes       []string // must include openid
	// SessionMax shortens the sessions, unless it is zero.
	SessionMax time.Duration
}

// Callback holds the query parameters with which the provider has sent a browser back.
type Callback struct {
	State            string `json:"state"`
	Code             string `json:"code"`
	Issuer           string `json:"iss"`
	Error            string `json:"error"`
	ErrorDescription string `json:"error_description"`
}

// HasOIDC reports whether the OpenID Connect login is configured, which BeginOIDC and FinishOIDC
// require.
func (g *Gate) HasOIDC() bool { return g.provider != nil }

// BeginOIDC returns the provider's URL to which the browser goes to log in, and sets the cookie of
// the attempt. console is the address at which the browser has opened the console.
func (g *Gate) BeginOIDC(
	w http.ResponseWriter, r *http.Request, c *Caller, console string,
) (string, *Refusal) {
	if !g.acceptsSecrets(r) {
		return "", g.refuseWithoutTLS(c)
	}
	known := g.o.OIDC.RedirectURLs
	index := slices.IndexFunc(known, func(one string) bool { return isSameAddress(one, console) })
	if index < 0 {
		return "", g.oidcFailed(c, refusef(http.StatusForbidden, "the address %.200q is not in "+
			"--oidc-redirect-urls; open the console at %s", console, known[0]))
	}
	a := g.newAttempt(index)
	target, err := g.provider.loginURL(r.Context(), a, known[index])
	if err != nil {
		return "", g.oidcFailed(c, err)
	}
	g.setCookie(w, r, attemptCookie(a.state()), string(a), attemptLifetime)
	return target, nil
}

// isSameAddress compares URLs as a browser normalizes them. A proxy may add the final slash.
func isSameAddress(a, b string) bool {
	normal := func(text string) string {
		u, err := url.Parse(text)
		if err != nil {
			return text
		}
		defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
		u.Host = strings.TrimSuffix(strings.ToLower(u.Host), defaultPort)
		return strings.TrimSuffix(u.String(), "/")
	}
	return normal(a) == normal(b)
}

// FinishOIDC exchanges the provider's code for a session, and makes c that session's user.
func (g *Gate) FinishOIDC(w http.ResponseWriter, r *http.Request, c *Caller, b Callback) *Refusal {
	if !g.acceptsSecrets(r) {
		return g.refuseWithoutTLS(c)
	}
	name := attemptCookie(b.State)
	a := attempt(cookieValue(r, name))
	id, err := g.redeem(r, c, a, b)
	if err == nil {
		if limit := g.o.OIDC.SessionMax; limit > 0 {
			id.Expires = g.o.Clock.Now().Add(limit)
		}
		g.startSession(w, r, id)
	}
	if a != "" {
		g.setCookie(w, r, name, "", 0)
	}
	if err != nil {
		return g.oidcFailed(c, err)
	}
	c.Principal, c.Groups = id.Principal, id.Groups
	g.o.Audit.Login(c.Client, "OIDC")
	return nil
}

// redeem returns the user who has completed an attempt. It succeeds once for each attempt, even if
// the provider accepts a code twice.
func (g *Gate) redeem(
	r *http.Request, c *Caller, a attempt, b Callback,
) (id auth.Identity, err error) {
	o := g.o.OIDC
	spend, redirect, ok := a.parse()
	isOwnState := subtle.ConstantTimeCompare([]byte(a.state()), []byte(b.State)) == 1
	switch {
	case !ok || !isOwnState || redirect >= len(o.RedirectURLs):
		return id, rejectf("the state belongs to no login that this browser began in the last %.0f "+
			"minutes; log in again, with cookies allowed", attemptLifetime.Minutes())
	case b.Issuer != "" && b.Issuer != o.Issuer.URL(): // RFC 9207
		return id, rejectf("the response comes from the issuer %.200q, not from %s", b.Issuer,
			o.Issuer.URL())
	case b.Error != "":
		return id, rejectf("the identity provider has refused the login: %s",
			describe(b.Error, b.ErrorDescription))
	case b.Code == "":
		return id, rejectf("the identity provider has sent no code")
	}
	id, err = g.provider.redeem(r.Context(), c.Addr, a, o.RedirectURLs[redirect], b)
	if err != nil {
		return id, err
	}
	switch response, err := g.askHome(r.Context(), string(a), spend); {
	case err != nil:
		return id, refusef(http.StatusServiceUnavailable,
			"the broker at which the login began does not respond; log in again")
	case !response.IsValid:
		return id, &providerError{Refusal: rejectf("the login has been used before, has expired, or " +
			"began before a restart; log in again"), principal: id.Principal}
	}
	return id, nil
}

func rejectf(format string, args ...any) *Refusal {
	return refusef(http.StatusUnauthorized, format, args...)
}

// describe formats an error response of OAuth 2.0.
func describe(code, description string) string {
	if description != "" {
		code = fmt.Sprintf("%s (%s)", code, description)
	}
	return clientlog.Sanitize(code, 400)
}

// oidcFailed audits a failed step, and returns the refusal for the user.
func (g *Gate) oidcFailed(c *Caller, err error) *Refusal {
	client := c.Client
	client.Principal = ""      // An earlier session says nothing about who has tried to log in.
	switch err := err.(type) { //nolint:errorlint // This package returns them unwrapped.
	case *Refusal:
		g.o.Audit.LoginFailed(client, "OpenID Connect: "+err.Message)
		return err
	case *providerError:
		client.Principal = err.principal
		g.o.Audit.LoginFailed(client, "OpenID Connect: "+err.Error())
		return err.Refusal
	default:
		return g.loginFailed(client, err)
	}
}
