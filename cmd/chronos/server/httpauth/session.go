package httpauth

import (
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// SessionCookie is the name of the session cookie.
	SessionCookie = "chronos_session"
	// SessionHeader must accompany the cookie in a write request. A page of another origin cannot set
	// it without a CORS preflight, which this server never grants.
	SessionHeader = "Chronos-Session"

	sessionLifetime = 8 * time.Hour
	// sessionsMax limits all sessions. sessionsPerUserMax keeps one user from evicting the others.
	sessionsMax        = 4096
	sessionsPerUserMax = 32
)

// sessionKey is the hash of a cookie's value, so the duration of a lookup reveals no cookie.
type sessionKey [sha256.Size]byte

func keyOf(value string) sessionKey { return sha256.Sum256([]byte(value)) }

type session struct {
	key      sessionKey
	identity auth.Identity
	ends     time.Time
}

// sessions holds the sessions of this broker.
type sessions struct {
	lockorder.Mutex[lockorder.Leaf]
	all []*session // oldest first; at most sessionsMax
}

// add stores a session. At a limit, it evicts the user's oldest session or the oldest of all.
func (s *sessions) add(added *session, now time.Time) {
	s.Lock()
	defer s.Unlock()
	s.all = slices.DeleteFunc(s.all, func(one *session) bool { return !now.Before(one.ends) })
	own, oldest := 0, 0
	for i, one := range slices.Backward(s.all) {
		if one.identity.Principal == added.identity.Principal {
			own, oldest = own+1, i
		}
	}
	if own == sessionsPerUserMax || len(s.all) == sessionsMax {
		s.all = slices.Delete(s.all, oldest, oldest+1)
	}
	s.all = append(s.all, added)
}

// find returns the session that the cookie of r names, or nil.
func (s *sessions) find(r *http.Request) *session {
	cookie, err := r.Cookie(SessionCookie)
	if err != nil {
		return nil
	}
	key := keyOf(cookie.Value)
	s.Lock()
	defer s.Unlock()
	if i := slices.IndexFunc(s.all, func(one *session) bool { return one.key == key }); i >= 0 {
		return s.all[i]
	}
	return nil
}

// remove ends a session, which may be nil.
func (s *sessions) remove(ended *session) {
	s.Lock()
	defer s.Unlock()
	s.all = slices.DeleteFunc(s.all, func(one *session) bool { return one == ended })
}

// sessionOf returns the identity of the request's session. The cookie of an ended session counts as
// absent, because a browser keeps sending it.
func (g *Gate) sessionOf(r *http.Request) (id auth.Identity, ok bool) {
	s := g.sessions.find(r)
	if s == nil {
		return id, false
	}
	if !g.o.Clock.Now().Before(s.ends) || !g.o.Authenticator.PasswordUnchanged(s.identity) {
		g.sessions.remove(s)
		return id, false
	}
	return s.identity, true
}

// LogIn starts a session and sets its cookie. It requires a password or a token, so that a stolen
// cookie cannot be renewed.
func (g *Gate) LogIn(w http.ResponseWriter, r *http.Request, c *Caller) *Refusal {
	if c.login == nil {
		return refusef(http.StatusUnauthorized,
			"a login needs a password or a token in the Authorization header")
	}
	now, value := g.o.Clock.Now(), rand.Text()
	s := &session{key: keyOf(value), identity: *c.login, ends: now.Add(sessionLifetime)}
	if expires := c.login.Expires; !expires.IsZero() && expires.Before(s.ends) {
		s.ends = expires
	}
	g.sessions.remove(g.sessions.find(r))
	g.sessions.add(s, now)
	g.setCookie(w, r, value, int(s.ends.Sub(now).Seconds()))
	return nil
}

// LogOut ends the request's session, if it has one, and deletes the cookie.
func (g *Gate) LogOut(w http.ResponseWriter, r *http.Request) {
	g.sessions.remove(g.sessions.find(r))
	g.setCookie(w, r, "", -1)
}

// setCookie sets no Path, so a browser limits the cookie to the directory of the login request:
// /v1, after any prefix that a proxy has stripped. Other applications and clusters behind the same
// proxy then neither receive nor overwrite the cookie.
func (g *Gate) setCookie(w http.ResponseWriter, r *http.Request, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: SessionCookie, Value: value, MaxAge: seconds,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: g.isHTTPS(r),
	})
}
