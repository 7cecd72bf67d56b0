package httpauth

import (
	"fmt"
	"net/http"
)

// Refusal is the reason why a request is not served. Its message is meant for the client.
type Refusal struct {
	Status  int // 401, 403 or 503
	Message string
}

// Error returns Message.
func (r *Refusal) Error() string { return r.Message }

func refusef(status int, format string, args ...any) *Refusal {
	return &Refusal{status, fmt.Sprintf(format, args...)}
}

// Deny returns the refusal for a caller that lacks a permission: 401 if it is anonymous, and
// otherwise 403. reason says what is needed, and must not describe the deciding ACL.
func (c *Caller) Deny(reason string) *Refusal {
	if c.IsAnonymous() {
		return refusef(http.StatusUnauthorized, "%s; authenticate with a password, a token or a "+
			"client certificate", reason)
	}
	return refusef(http.StatusForbidden, "%s; you are authenticated as %s", reason, c.Principal)
}

// Challenge adds the WWW-Authenticate headers of a 401 response. It does not offer Basic to a
// browser, which would ask for the password and then keep it.
func Challenge(w http.ResponseWriter, r *http.Request) {
	if !isBrowser(r) && r.Header.Get(SessionHeader) == "" {
		w.Header().Add("WWW-Authenticate", `Basic realm="ChronosDB", charset="UTF-8"`)
	}
	w.Header().Add("WWW-Authenticate", `Bearer realm="ChronosDB"`)
}
