package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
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
//     that uses HTTP/1.1, rewrites Host and adds no headers looks like curl; docs/security.md warns
//     about this.
//   - Any web page can make a browser send a command to 127.0.0.1 (CSRF). Browsers identify such
//     requests in Sec-Fetch-Site or Origin, and guard rejects them. Other clients send neither
//     header.
//   - A web page can also point its own host name at 127.0.0.1, so that the browser treats this
//     server as the same origin (DNS rebinding). That name appears in Host. Host must therefore be
//     an IP address or localhost in every request over a local connection, and in every command
//     from a browser.
func (a *API) guard(r *http.Request, mutates bool) error {
	loopback := isLoopbackRemote(r.RemoteAddr)
	if loopback && !isAddressOrLocal(r.Host) {
		return problemf(kindForbidden,
			"host %.100q is not allowed: over a local connection use 127.0.0.1 or localhost", r.Host)
	}
	if !mutates {
		return nil
	}
	if http.NewCrossOriginProtection().Check(r) != nil {
		return problemf(kindForbidden, "cross-origin write requests are not allowed")
	}
	if r.Header.Get("Origin") != "" && !isAddressOrLocal(r.Host) {
		return problemf(kindForbidden, "host %.100q is not allowed, to prevent DNS rebinding: in a "+
			"browser use the server's IP address", r.Host)
	}
	if a.o.AllowRemoteWrites {
		return nil
	}
	if !loopback || isProxied(r) {
		return problemf(kindForbidden, "write requests are accepted from this machine only, and not "+
			"through a proxy; start the server with --http-allow-remote-writes to accept them from anyone "+
			"who can connect")
	}
	if !isLoopbackHost(r.Host) {
		return problemf(kindForbidden, "host %.100q is not a loopback address: over a local connection "+
			"use 127.0.0.1 or localhost, or start the server with --http-allow-remote-writes", r.Host)
	}
	return nil
}

func isLoopbackRemote(remote string) bool {
	addr, err := netip.ParseAddrPort(remote)
	return err == nil && addr.Addr().Unmap().IsLoopback()
}

func isProxied(r *http.Request) bool {
	for _, name := range proxyHeaders {
		if r.Header.Get(name) != "" {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}

// hostName returns a Host header in lower case, without port or brackets.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"))
}

// isAddressOrLocal reports whether host is an IP address or a localhost name. DNS cannot redirect
// either.
func isAddressOrLocal(host string) bool {
	_, err := netip.ParseAddr(hostName(host))
	return err == nil || isLocalName(host)
}

// isLoopbackHost reports whether host is a loopback address or a localhost name.
func isLoopbackHost(host string) bool {
	addr, err := netip.ParseAddr(hostName(host))
	return err == nil && addr.Unmap().IsLoopback() || isLocalName(host)
}

func isLocalName(host string) bool {
	name := hostName(host)
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}
