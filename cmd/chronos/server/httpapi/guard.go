package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// proxyHeaders are what a proxy adds: a request with one comes from elsewhere, though the
// connection is local.
var proxyHeaders = []string{
	"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via",
}

// guard refuses a request that may come from someone whom this machine's user did not ask.
//
//   - An order from another machine is refused unless the operator allows them, and so is one that
//     a proxy on this machine has passed on. A proxy shows in what it adds (proxyHeaders), in a
//     Host that is not this machine's own, which it passes on, or in HTTP/1.0, which nothing else
//     speaks any more and nginx did by default before 1.29.7. One that speaks HTTP/1.1, puts our
//     address for Host and adds nothing looks like curl: docs/security.md warns of it.
//   - A page of any site can make a browser send an order to 127.0.0.1. Browsers say so in
//     Sec-Fetch-Site or Origin; such orders are refused. Other programs send neither.
//   - Such a page can also have a name of its own point to 127.0.0.1, after which the browser takes
//     our answers for its site's (DNS rebinding). The name shows in Host: over a local connection
//     that has to be an address or localhost, and for a browser's order over any.
func (a *API) guard(r *http.Request, steers bool) error {
	loopback := isLoopbackRemote(r.RemoteAddr)
	if loopback && !isAddressOrLocal(r.Host) {
		return problemf(kindForbidden, "host %.100q is not this machine's: over a local connection use "+
			"127.0.0.1 or localhost", r.Host)
	}
	if !steers {
		return nil
	}
	if http.NewCrossOriginProtection().Check(r) != nil {
		return problemf(kindForbidden, "a page of another site may not give orders")
	}
	if r.Header.Get("Origin") != "" && !isAddressOrLocal(r.Host) {
		return problemf(kindForbidden, "host %.100q may be a name of any site: in a browser use the "+
			"server's IP address", r.Host)
	}
	if a.o.AllowRemoteWrites {
		return nil
	}
	if !loopback || isProxied(r) {
		return problemf(kindForbidden, "orders are taken from this machine only, and not through a "+
			"proxy; start the server with --http-allow-remote-writes to take them from everyone who can "+
			"connect")
	}
	if !isLoopbackHost(r.Host) {
		return problemf(kindForbidden, "host %.100q is not this machine's own: over a local connection "+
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

// hostName returns a Host without its port.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"))
}

// isAddressOrLocal tells a host that no name server has a say in.
func isAddressOrLocal(host string) bool {
	_, err := netip.ParseAddr(hostName(host))
	return err == nil || isLocalName(host)
}

// isLoopbackHost tells a host that means the machine itself, wherever it is asked for.
func isLoopbackHost(host string) bool {
	addr, err := netip.ParseAddr(hostName(host))
	return err == nil && addr.Unmap().IsLoopback() || isLocalName(host)
}

func isLocalName(host string) bool {
	name := hostName(host)
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}
