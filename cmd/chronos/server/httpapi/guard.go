package httpapi

import (
	"net/http"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// proxyHeaders are headers that proxies add. A request with any of them counts as remote, even over
// a local connection.
var proxyHeaders = []string{
	"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via",
}

// guard rejects a request before its ACLs are checked.
//
//   - Any web page can make a browser send a command to 127.0.0.1 (CSRF). Browsers identify such
//     requests in Sec-Fetch-Site or Origin, and guard rejects them. Other clients send neither
//     header.
//   - A web page can also point its own host name at 127.0.0.1, so that the browser treats this
//     server as the same origin (DNS rebinding). That name appears in Host. Host must therefore be
//     an IP address or localhost in every request over a local connection, and in every command
//     from a browser. Gate.CheckHost covers a browser's other requests. HTTPS and credentials rule
//     out this attack.
//   - An anonymous client gets no more than at the Kafka port. The audit mode refuses nothing, so
//     it counts as no authorization. See guardAnonymous, and guardGranted for enforced ACLs.
func (a *API) guard(r *http.Request, c *httpauth.Caller, rt route) error {
	if refusal := a.o.Gate.CheckHost(r, c); refusal != nil {
		return refusal
	}
	mayBeRebound := c.IsAnonymous() && r.TLS == nil && !httpauth.IsAddressOrLocal(r.Host)
	if mayBeRebound && httpauth.IsLoopback(r) && !a.o.Gate.IsFromProxy(r) {
		return problemf(kindForbidden,
			"host %.100q is not allowed: over a local connection use 127.0.0.1 or localhost; for a proxy on this machine, start the server with --http-proxies 127.0.0.1",
			r.Host)
	}
	if kind := rt.commandKind(); kind != "" {
		command := *r
		command.Method = http.MethodPost // Check allows every GET.
		if http.NewCrossOriginProtection().Check(&command) != nil {
			return problemf(kindForbidden, "cross-origin %s requests are not allowed", kind)
		}
		if r.Header.Get("Origin") != "" && mayBeRebound {
			return problemf(kindForbidden, "host %.100q is not allowed, to prevent DNS rebinding: in a "+
				"browser use the server's IP address", r.Host)
		}
	}
	// A backup has the password hashes, which no Kafka port shows, and no ACL would guard it.
	isOpenToAll := a.o.Gate.Authorizer().Mode() == authz.Off && rt.commandKind() == "backup"
	if isOpenToAll && !c.IsAnonymous() && !isLocal(r) && !a.o.AllowRemoteWrites {
		return problemf(kindForbidden, "with --authorization off, backup requests are accepted from "+
			"this machine only; take the backup there, or turn authorization on")
	}
	if !c.IsAnonymous() || rt.isPublic() || a.o.Gate.Authorizer().Mode() == authz.Enforce {
		return nil
	}
	return a.guardAnonymous(r, c, rt)
}

// commandKind returns "" for a route that only reads. The reads of a backup count as commands,
// because they reveal all data.
func (r route) commandKind() string {
	switch {
	case !r.mutates && r.class != copies:
		return ""
	case strings.HasPrefix(r.path, CutsPath):
		return "backup"
	}
	return "write"
}

// isPublic reports whether a client needs the route before its login.
func (r route) isPublic() bool {
	return r.document != nil || r.class == logsIn || r.path == "/v1/session"
}

const readsAdvice = "start the server with --http-allow-remote-reads (in a container, " +
	"CHRONOS_HTTP_ALLOW_REMOTE_READS=true)"

// guardAnonymous decides on an anonymous request while no ACLs are enforced. Commands other than
// producing count as reads too, because their filters and responses reveal records.
func (a *API) guardAnonymous(r *http.Request, c *httpauth.Caller, rt route) error {
	if a.o.Gate.NeedsLogin() {
		return c.Deny("the HTTP API needs a login, because every Kafka listener does")
	}
	if isLocal(r) {
		return nil
	}
	const isClosed = "without a login, requests that can show records are accepted from this " +
		"machine only, and not through a proxy"
	switch kind := rt.commandKind(); {
	case kind == "" || a.o.AllowRemoteWrites:
	case httpauth.IsLoopback(r) && !isProxied(r):
		return problemf(kindForbidden, "host %.100q is not a loopback address: over a local connection "+
			"use 127.0.0.1 or localhost, or start the server with --http-allow-remote-writes", r.Host)
	default:
		return problemf(kindForbidden, "%s requests are accepted from this machine only, and not "+
			"through a proxy; start the server with --http-allow-remote-writes (in a container, "+
			"CHRONOS_HTTP_ALLOW_REMOTE_WRITES=true) to accept them from anyone who can connect", kind)
	}
	switch {
	case !a.o.LocalReads || rt.monitors || rt.class == produces:
		return nil
	case a.o.Gate.HasLogins():
		return c.Deny(isClosed)
	}
	return problemf(kindForbidden, "%s; %s to accept them from anyone who can connect", isClosed,
		readsAdvice)
}

// guardGranted decides on a request that the ACLs allow. An anonymous client that no Kafka listener
// would admit may only monitor, because User:* includes it, and an ACL of User:ANONYMOUS may be
// meant for a listener on loopback.
func (a *API) guardGranted(r *http.Request, c *httpauth.Caller, rt route) error {
	if !c.IsAnonymous() || !a.o.LocalReads || rt.isPublic() || rt.monitors ||
		a.o.Gate.Authorizer().Mode() != authz.Enforce || isLocal(r) && !a.o.Gate.NeedsLogin() {
		return nil
	}
	return c.Deny("the ACLs of User:ANONYMOUS apply only to clients that a Kafka listener admits " +
		"without a login, unless you " + readsAdvice)
}

// isLocal reports whether a request comes from this machine, and not through a proxy on it. A proxy
// is recognized by proxyHeaders, by a non-loopback Host, or by HTTP/1.0, which other clients no
// longer use and nginx used by default before 1.29.7. A proxy that uses HTTP/1.1, rewrites Host and
// adds no headers looks like curl; the manual warns about this.
func isLocal(r *http.Request) bool {
	return httpauth.IsLoopback(r) && !isProxied(r) && httpauth.IsLoopbackHost(r.Host)
}

func isProxied(r *http.Request) bool {
	for _, name := range proxyHeaders {
		if r.Header.Get(name) != "" {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
