package httpauth

import (
	"net"
	"net/http"
	"slices"
	"strings"
)

// privateSuffixes end host names that nobody can register in the public DNS.
var privateSuffixes = []string{".local", ".internal", ".home.arpa", ".svc"}

// CheckHost refuses an anonymous request that may be the result of DNS rebinding. In that attack, a
// web page points its own host name at this server, so that the browser lets it read the responses.
//
// The client's address does not help, because a container's port mapping makes a local browser look
// remote. Probes, scrapers and other programs use names that the server cannot know. CheckHost
// therefore refuses only a browser that uses an unknown public name.
func (g *Gate) CheckHost(r *http.Request, c *Caller) *Refusal {
	// With HTTPS, the browser has verified the name. Browsers send Sec-Fetch-Site only over HTTPS or
	// to localhost, and a page cannot set it, so it shows that a proxy has terminated TLS.
	isVerified := r.TLS != nil || r.Header.Get("Sec-Fetch-Site") != ""
	if !c.IsAnonymous() || isVerified || !isBrowser(r) || g.isOwnHost(r.Host) {
		return nil
	}
	return refusef(http.StatusForbidden, "host %.100q is not allowed, to prevent DNS rebinding: in a "+
		"browser use HTTPS, localhost, or the server's IP address or advertised host name", r.Host)
}

// isBrowser reports whether r looks like a browser's request. Every browser sends Accept-Language,
// and has "Gecko" in its User-Agent. Some programs do one of the two. Firefox lets a page replace
// the User-Agent, but also sends Priority.
func isBrowser(r *http.Request) bool {
	return r.Header["Accept-Language"] != nil &&
		(strings.Contains(r.UserAgent(), "Gecko") || r.Header["Priority"] != nil)
}

// isOwnHost reports whether host is a name that a foreign web site cannot have.
func (g *Gate) isOwnHost(host string) bool {
	name := strings.TrimSuffix(hostName(host), ".")
	return IsAddressOrLocal(host) || !strings.Contains(name, ".") ||
		slices.ContainsFunc(privateSuffixes, func(s string) bool { return strings.HasSuffix(name, s) }) ||
		slices.ContainsFunc(g.o.Hosts, func(own string) bool { return hostName(own) == name })
}

// hostName returns a Host header in lower case, without port or brackets.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"))
}

// IsAddressOrLocal reports whether host is an IP address or a localhost name. DNS cannot redirect
// either.
func IsAddressOrLocal(host string) bool { return parseAddr(host).IsValid() || isLocalName(host) }

// IsLoopbackHost reports whether host is a loopback address or a localhost name.
func IsLoopbackHost(host string) bool { return parseAddr(host).IsLoopback() || isLocalName(host) }

func isLocalName(host string) bool {
	name := hostName(host)
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}
