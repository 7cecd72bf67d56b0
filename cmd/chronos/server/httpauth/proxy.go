package httpauth

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// parseAddr parses an IP address with an optional port. It returns the zero Addr for other text.
func parseAddr(text string) netip.Addr {
	addr, _ := netip.ParseAddr(hostName(strings.TrimSpace(text)))
	return addr.Unmap().WithZone("")
}

// IsLoopback reports whether r has arrived over a loopback connection.
func IsLoopback(r *http.Request) bool { return parseAddr(r.RemoteAddr).IsLoopback() }

func (g *Gate) isProxy(addr netip.Addr) bool {
	return slices.ContainsFunc(g.o.Proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// IsFromProxy reports whether r has arrived from the address of a trusted proxy.
func (g *Gate) IsFromProxy(r *http.Request) bool { return g.isProxy(parseAddr(r.RemoteAddr)) }

// clientAddr returns the address that ACLs, the audit log and the limit on failed logins use. Each
// proxy appends its client to X-Forwarded-For, so only the entries that trusted proxies have added
// at the end are reliable.
func (g *Gate) clientAddr(r *http.Request) (netip.Addr, *Refusal) {
	addr := parseAddr(r.RemoteAddr)
	hops := strings.FieldsFunc(strings.Join(r.Header.Values("X-Forwarded-For"), ","),
		func(c rune) bool { return c == ',' })
	for i := len(hops) - 1; i >= 0 && g.isProxy(addr); i-- {
		if addr = parseAddr(hops[i]); !addr.IsValid() {
			return addr, refusef(http.StatusForbidden, "the proxy has sent %.60q in X-Forwarded-For; "+
				"configure it to append the client's IP address", hops[i])
		}
	}
	return addr, nil
}

// isHTTPS reports whether the client uses TLS, to this server or to a trusted proxy.
func (g *Gate) isHTTPS(r *http.Request) bool {
	first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Proto"), ",")
	return r.TLS != nil || g.IsFromProxy(r) && strings.EqualFold(strings.TrimSpace(first), "https")
}
