package httpauth

import "net/http"

// HasEnded reports whether the login with which Identify has accepted r is no longer valid. It
// leaves out certificates, whose revocation closes the connection.
func (g *Gate) HasEnded(r *http.Request, c *Caller) bool {
	if id := c.login; id != nil {
		isExpired := !id.Expires.IsZero() && !g.o.Clock.Now().Before(id.Expires)
		return isExpired || !g.o.Authenticator.PasswordUnchanged(*id)
	}
	if c.IsAnonymous() {
		return false
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && !g.IsFromProxy(r) {
		id, err := g.o.Authenticator.Certificate(r.TLS.VerifiedChains[0][0])
		if err == nil && id.Principal == c.Principal {
			return false
		}
	}
	_, isValid := g.sessionOf(r)
	return !isValid
}
