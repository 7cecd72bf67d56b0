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

// guard rejects requests that the user of this machine may not have authorized.
//
//   - Remote commands are rejected unless the operator allows them. This includes commands that a
//     local proxy forwards. A proxy is recognized by proxyHeaders, by a non-loopback Host, or by
//     HTTP/1.0, which other clients no longer use and nginx used by default before 1.29.7. A proxy
//     that uses HTTP/1.1, rewrites Host and adds no headers looks like curl; the manual warns
//     about this.
//   - Any web page can make a browser send a command to 127.0.0.1 (CSRF). Browsers identify such
//     requests in Sec-Fetch-Site or Origin, and guard rejects them. Other clients send neither
//     header.
//   - A web page can also point its own host name at 127.0.0.1, so that the browser treats this
//     server as the same origin (DNS rebinding). That name appears in Host. Host must therefore be
//     an IP address or localhost in every request over a local connection, and in every command
//     from a browser. Gate.CheckHost covers a browser's other requests. HTTPS and credentials rule
//     out this attack.
//
// ACLs replace the first rule. The audit mode refuses nothing, so there the rule still applies to
// anonymous clients. Securing a server would otherwise begin by letting everybody write.
//
// The reads of a backup are guarded like commands, because they reveal all data.
func (a *API) guard(r *http.Request, c *httpauth.Caller, rt route) error {
	if refusal := a.o.Gate.CheckHost(r, c); refusal != nil {
		return refusal
	}
	loopback := httpauth.IsLoopback(r)
	mayBeRebound := c.IsAnonymous() && r.TLS == nil && !httpauth.IsAddressOrLocal(r.Host)
	if mayBeRebound && loopback && !a.o.Gate.IsFromProxy(r) {
		return problemf(kindForbidden,
			"host %.100q is not allowed: over a local connection use 127.0.0.1 or localhost; for a proxy on this machine, start the server with --http-proxies 127.0.0.1",
			r.Host)
	}
	if a.keepsLocal(c, rt) && (!loopback || isProxied(r) || !httpauth.IsLoopbackHost(r.Host)) {
		return problemf(kindForbidden, "the server runs with --http-allow-remote-reads=false, so it "+
			"accepts this request only from its own machine, and not through a proxy")
	}
	if !rt.mutates && rt.class != copies {
		return nil
	}
	kind := "write"
	if strings.HasPrefix(rt.path, CutsPath) {
		kind = "backup"
	}
	command := *r
	command.Method = http.MethodPost // Check allows every GET.
	if http.NewCrossOriginProtection().Check(&command) != nil {
		return problemf(kindForbidden, "cross-origin %s requests are not allowed", kind)
	}
	if r.Header.Get("Origin") != "" && mayBeRebound {
		return problemf(kindForbidden, "host %.100q is not allowed, to prevent DNS rebinding: in a "+
			"browser use the server's IP address", r.Host)
	}
	if a.o.AllowRemoteWrites || !c.IsAnonymous() || a.o.Gate.Authorizer().Mode() == authz.Enforce {
		return nil
	}
	if !loopback || isProxied(r) {
		return problemf(kindForbidden, "%s requests are accepted from this machine only, and not "+
			"through a proxy; start the server with --http-allow-remote-writes (in a container, CHRONOS_HTTP_ALLOW_REMOTE_WRITES=true) to accept them from anyone "+
			"who can connect", kind)
	}
	if !httpauth.IsLoopbackHost(r.Host) {
		return problemf(kindForbidden, "host %.100q is not a loopback address: over a local connection "+
			"use 127.0.0.1 or localhost, or start the server with --http-allow-remote-writes", r.Host)
	}
	return nil
}

// keepsLocal reports whether --http-allow-remote-reads=false applies to a request. It covers
// commands too, because their filters and responses reveal records.
func (a *API) keepsLocal(c *httpauth.Caller, rt route) bool {
	revealsNothing := rt.monitors || rt.class == produces || rt.document != nil ||
		rt.class == logsIn || rt.path == "/v1/session"
	return a.o.LocalReads && !revealsNothing && c.IsAnonymous() &&
		a.o.Gate.Authorizer().Mode() != authz.Enforce
}

func isProxied(r *http.Request) bool {
	for _, name := range proxyHeaders {
		if r.Header.Get(name) != "" {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
