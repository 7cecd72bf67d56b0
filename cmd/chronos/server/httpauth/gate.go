package httpauth

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// listenerName is the listener of HTTP requests in the audit log.
const listenerName = "http"

// Options configures a Gate. The zero value has authorization off.
type Options struct {
	// Authenticator is required unless authorization is off.
	Authenticator *auth.Authenticator
	Authorizer    *authz.Authorizer
	Audit         *audit.Log
	// Proxies holds the addresses from which X-Forwarded-For and X-Forwarded-Proto are trusted.
	Proxies []netip.Prefix
	// Insecure accepts credentials without TLS from any address.
	Insecure bool
	// Hosts lists the server's own host names, with or without a port. See Gate.CheckHost.
	Hosts []string
	Clock clock.Clock // ends sessions; the default is the system clock
}

// Gate authenticates HTTP requests. It is safe for concurrent use.
type Gate struct {
	o        Options
	sessions sessions
}

// New returns a Gate without sessions.
func New(o Options) *Gate {
	o.Clock = cmp.Or(o.Clock, clock.Real())
	return &Gate{o: o}
}

// Authorizer returns the authorizer for the gate's callers.
func (g *Gate) Authorizer() *authz.Authorizer { return g.o.Authorizer }

// Caller is the sender of a request.
type Caller struct {
	audit.Client
	login *auth.Identity // set only if the request has a valid password or token
}

// IsAnonymous reports whether the caller has not authenticated.
func (c *Caller) IsAnonymous() bool { return c.Principal == acl.Anonymous }

// Identify authenticates a request by its Authorization header, its session cookie or its client
// certificate, whichever comes first in that order. A request without any of them is anonymous.
// With a refusal, Identify also returns an anonymous caller.
//
// If authorization is off, credentials are ignored, because they may be meant for a proxy.
func (g *Gate) Identify(r *http.Request) (*Caller, *Refusal) {
	addr, refusal := g.clientAddr(r)
	c := &Caller{Client: audit.Client{
		Principal: acl.Anonymous, Addr: addr, Listener: listenerName, ClientID: r.UserAgent(),
		API: r.Pattern,
	}}
	if refusal != nil || g.o.Authorizer.Mode() == authz.Off {
		return c, refusal
	}
	id, hasSession := g.sessionOf(r)
	hasHeader := r.Header.Get("Authorization") != ""
	var err error
	switch {
	case (hasHeader || hasSession) && !g.acceptsSecrets(r):
		g.o.Audit.LoginFailed(c.Client, "credentials were sent without TLS")
		return c, refusef(http.StatusForbidden, "credentials are accepted without TLS only from the "+
			"server's machine and from --http-proxies; start the server with --http-protocol https")
	case hasHeader:
		id, err = g.verifyHeader(r, addr)
	case hasSession && !isRead(r) && r.Header.Get(SessionHeader) == "":
		g.o.Audit.LoginFailed(c.Client, "a session cookie was sent without "+SessionHeader)
		return c, refusef(http.StatusForbidden,
			"a write request with a session cookie also needs the header %s: 1", SessionHeader)
	case hasSession:
	case r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && !g.IsFromProxy(r):
		// A proxy's certificate would give the proxy's permissions to all of its clients.
		id, err = g.o.Authenticator.Certificate(r.TLS.VerifiedChains[0][0])
	default:
		return c, nil
	}
	if err != nil {
		return c, g.loginFailed(c.Client, err)
	}
	if c.Principal = id.Principal; hasHeader {
		c.login = &id
	}
	return c, nil
}

func isRead(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// acceptsSecrets reports whether the connection of r may carry a password, token or cookie.
func (g *Gate) acceptsSecrets(r *http.Request) bool {
	return r.TLS != nil || IsLoopback(r) || g.IsFromProxy(r) || g.o.Insecure
}

// errBadHeader does not quote the header, which may be a secret without a scheme.
var errBadHeader = refusef(http.StatusUnauthorized, "the Authorization header is not valid; send "+
	"Basic with USER:PASSWORD in base64, or Bearer with a token")

func (g *Gate) verifyHeader(r *http.Request, addr netip.Addr) (auth.Identity, error) {
	if user, password, ok := r.BasicAuth(); ok {
		return g.o.Authenticator.Password(r.Context(), addr, user, password)
	}
	words := strings.Fields(r.Header.Get("Authorization"))
	if len(words) == 2 && strings.EqualFold(words[0], "Bearer") {
		return g.o.Authenticator.Token(r.Context(), addr, words[1])
	}
	return auth.Identity{}, errBadHeader
}

func (g *Gate) loginFailed(c audit.Client, err error) *Refusal {
	failure := auth.FailureOf(err)
	c.Principal = failure.Principal
	g.o.Audit.LoginFailed(c, failure.Cause)
	if failure.Temporary {
		return refusef(http.StatusServiceUnavailable, "%v", err)
	}
	return refusef(http.StatusUnauthorized, "%v", err)
}

// HandshakeFailed audits a failed TLS handshake with the client at the given address and port.
func (g *Gate) HandshakeFailed(remote, cause string) {
	// Without the port, the audit log recognizes a repeated cause.
	addr := parseAddr(remote)
	g.o.Audit.LoginFailed(audit.Client{Addr: addr, Listener: listenerName},
		"TLS handshake: "+strings.ReplaceAll(cause, remote, addr.String()))
}
