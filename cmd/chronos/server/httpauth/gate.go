package httpauth

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// AuthorizationHeader lets the console work behind a proxy that has its own login, for which the
// browser fills in Authorization. It has credentials in the same form and replaces that header, or
// one of these words:
//
//   - "none" ignores Authorization.
//   - "inherit" uses Authorization, unless the request has a session.
const AuthorizationHeader = "Chronos-Authorization"

// listenerName is the listener of HTTP requests in the audit log.
const listenerName = "http"

// Options configures a Gate. The zero value has authorization off.
type Options struct {
	// Authenticator is required if the gate has logins.
	Authenticator *auth.Authenticator
	Authorizer    *authz.Authorizer
	Audit         *audit.Log
	// HasLogins makes the gate check credentials even if authorization is off. NeedsLogin says that
	// every Kafka listener needs a login.
	HasLogins, NeedsLogin bool
	// Proxies holds the addresses from which X-Forwarded-For and X-Forwarded-Proto are trusted.
	Proxies []netip.Prefix
	// Insecure accepts credentials without TLS from any address.
	Insecure bool
	// Hosts lists the server's own host names, with or without a port. See Gate.CheckHost.
	Hosts []string
	Clock clock.Clock // ends sessions; the default is the system clock
	// Node is the broker's node ID, which its cookies carry.
	Node int32
	OIDC *OIDC         // nil without an OpenID Connect login
	HSTS time.Duration // see Gate.WithHSTS
}

// Gate authenticates HTTP requests. It is safe for concurrent use.
type Gate struct {
	o         Options
	sessions  sessions
	callHome  atomic.Pointer[homeCaller] // nil until JoinCluster
	ownCookie atomic.Pointer[string]     // nil until UseClusterID

	provider *provider // nil without Options.OIDC
	process  string    // random; tells the login attempts of this process from those of earlier ones
	spent    spentAttempts
}

// New returns a Gate without sessions.
func New(o Options) *Gate {
	o.Clock = cmp.Or(o.Clock, clock.Real())
	g := &Gate{o: o, process: rand.Text()}
	if o.OIDC != nil {
		g.provider = &provider{o: o.OIDC, clock: o.Clock, calls: make(chan struct{}, providerCallsMax)}
	}
	return g
}

// Authorizer returns the authorizer for the gate's callers.
func (g *Gate) Authorizer() *authz.Authorizer { return g.o.Authorizer }

// Audit returns the audit log, which may be nil.
func (g *Gate) Audit() *audit.Log { return g.o.Audit }

// HasLogins reports whether the gate checks credentials.
func (g *Gate) HasLogins() bool { return g.o.HasLogins || g.o.Authorizer.Mode() != authz.Off }

// NeedsLogin reports whether every Kafka listener needs a login.
func (g *Gate) NeedsLogin() bool { return g.o.NeedsLogin }

// Caller is the sender of a request.
type Caller struct {
	audit.Client
	login *auth.Identity // set only if the request has a valid password or token
}

// IsAnonymous reports whether the caller has not authenticated.
func (c *Caller) IsAnonymous() bool { return c.Principal == acl.Anonymous }

// PasswordLogin returns the caller's identity if the request itself carries its password, or nil.
func (c *Caller) PasswordLogin() *auth.Identity {
	if c.login == nil || c.login.Mechanism == auth.OAuthBearer {
		return nil
	}
	return c.login
}

// Identify authenticates a request by its Authorization header, its session cookie or its client
// certificate, whichever comes first in that order. A request without any of them is anonymous.
// With a refusal, Identify also returns an anonymous caller. See also AuthorizationHeader.
//
// A server without logins cannot check credentials, which may be meant for a proxy.
func (g *Gate) Identify(r *http.Request) (*Caller, *Refusal) {
	addr, refusal := g.clientAddr(r)
	c := &Caller{
		Principal: acl.Anonymous, Addr: addr, Listener: listenerName, ClientID: r.UserAgent(),
		API: r.Pattern,
	}
	if refusal != nil || !g.HasLogins() {
		return c, refusal
	}
	header, id, hasSession := g.credentialsOf(r)
	var mechanism string
	var err error
	switch {
	case (header != "" || hasSession) && !g.acceptsSecrets(r):
		return c, g.refuseWithoutTLS(c)
	case header != "":
		id, mechanism, err = g.verifyHeader(r, addr, header)
	case hasSession && !isRead(r) && r.Header.Get(SessionHeader) == "":
		g.o.Audit.LoginFailed(c.Client, "a session cookie was sent without "+SessionHeader)
		return c, refusef(http.StatusForbidden,
			"a write request with a session cookie also needs the header %s: 1", SessionHeader)
	case hasSession:
		mechanism = "session"
	case r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && !g.IsFromProxy(r):
		// A proxy's certificate would give the proxy's permissions to all of its clients.
		mechanism = auth.MutualTLS
		id, err = g.o.Authenticator.Certificate(r.TLS.VerifiedChains[0][0])
	default:
		return c, nil
	}
	if err != nil {
		return c, g.loginFailed(c.Client, err)
	}
	c.Principal, c.Groups = id.Principal, id.Groups
	if header != "" {
		c.login = &id
	}
	g.o.Audit.Login(c.Client, mechanism)
	return c, nil
}

// credentialsOf returns the header that authenticates a request, or else its session, or neither.
func (g *Gate) credentialsOf(r *http.Request) (header string, id auth.Identity, hasSession bool) {
	own, standard := r.Header.Get(AuthorizationHeader), r.Header.Get("Authorization")
	if header = cmp.Or(own, standard); header != "" && own != "none" && own != "inherit" {
		return header, id, false
	}
	if id, hasSession = g.sessionOf(r); !hasSession && own == "inherit" {
		return standard, id, false
	}
	return "", id, hasSession
}

func (g *Gate) refuseWithoutTLS(c *Caller) *Refusal {
	g.o.Audit.LoginFailed(c.Client, "credentials were sent without TLS")
	return refusef(http.StatusForbidden, "credentials are accepted without TLS only from the "+
		"server's machine and from --http-proxies; start the server with --http-protocol https")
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

// verifyHeader also returns the header's scheme, for the audit log.
func (g *Gate) verifyHeader(
	r *http.Request, addr netip.Addr, header string,
) (id auth.Identity, scheme string, err error) {
	parser := http.Request{Header: http.Header{"Authorization": {header}}}
	if user, password, ok := parser.BasicAuth(); ok {
		id, err = g.o.Authenticator.Password(r.Context(), addr, user, password)
		return id, "Basic", err
	}
	if words := strings.Fields(header); len(words) == 2 && strings.EqualFold(words[0], "Bearer") {
		id, err = g.o.Authenticator.Token(r.Context(), addr, words[1])
		return id, "Bearer", err
	}
	return id, "", errBadHeader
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

// HeaderTooLarge audits a request whose header was not read to its end.
func (g *Gate) HeaderTooLarge(remote, cause string) {
	g.o.Audit.LoginFailed(audit.Client{Addr: parseAddr(remote), Listener: listenerName}, cause)
}

// HandshakeFailed audits a failed TLS handshake with the client at the given address and port.
func (g *Gate) HandshakeFailed(remote, cause string) {
	// Without the port, the audit log recognizes a repeated cause.
	addr := parseAddr(remote)
	g.o.Audit.LoginFailed(audit.Client{Addr: addr, Listener: listenerName},
		"TLS handshake: "+strings.ReplaceAll(cause, remote, addr.String()))
}
