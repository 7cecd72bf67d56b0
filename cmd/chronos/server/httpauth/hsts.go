package httpauth

import (
	"fmt"
	"net/http"
)

// WithHSTS adds the header Strict-Transport-Security to the responses that a client gets over
// HTTPS, if Options.HSTS is set. The header applies to all ports of a host, so it is never sent for
// localhost, where it would break a developer's other servers. Browsers ignore it for an address.
func (g *Gate) WithHSTS(next http.Handler) http.Handler {
	if g.o.HSTS <= 0 {
		return next
	}
	value := fmt.Sprintf("max-age=%.0f", g.o.HSTS.Seconds())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.isHTTPS(r) && !IsAddressOrLocal(r.Host) {
			w.Header().Set("Strict-Transport-Security", value)
		}
		next.ServeHTTP(w, r)
	})
}
