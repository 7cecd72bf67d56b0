package httpauth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// SessionCookie is the name of the session cookie that programs know.
	SessionCookie = "chronos_session"
	// SessionHeader must accompany the cookie in a write request. A page of another origin cannot set
	// it without a CORS preflight, which this server never grants.
	SessionHeader = "Chronos-Session"

	sessionLifetime = 8 * time.Hour
	// sessionsMax limits all sessions. sessionsPerUserMax keeps one user from evicting the others.
	sessionsMax        = 4096
	sessionsPerUserMax = 32
)

// cookieKey is the hash of a cookie's value, so the duration of a lookup reveals no cookie.
type cookieKey [sha256.Size]byte

func keyOf(value string) cookieKey { return sha256.Sum256([]byte(value)) }

type session struct {
	key      cookieKey
	identity auth.Identity
	ends     time.Time
}

// sessions holds the sessions that have started at this broker.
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

// find returns a session, or nil.
func (s *sessions) find(key cookieKey) *session {
	s.Lock()
	defer s.Unlock()
	if i := slices.IndexFunc(s.all, func(one *session) bool { return one.key == key }); i >= 0 {
		return s.all[i]
	}
	return nil
}

func (s *sessions) remove(key cookieKey) {
	s.Lock()
	defer s.Unlock()
	s.all = slices.DeleteFunc(s.all, func(one *session) bool { return one.key == key })
}

// ownSession returns the identity of a session of this broker, unless the session has ended.
func (g *Gate) ownSession(key cookieKey) (id auth.Identity, ok bool) {
	s := g.sessions.find(key)
	if s == nil {
		return id, false
	}
	if !g.o.Clock.Now().Before(s.ends) || !g.o.Authenticator.PasswordUnchanged(s.identity) {
		g.sessions.remove(key)
		return id, false
	}
	return s.identity, true
}

func cookieValue(r *http.Request, name string) string {
	if cookie, err := r.Cookie(name); err == nil {
		return cookie.Value
	}
	return ""
}

// UseClusterID adds a copy of the session cookie that has the ID in its name. A browser shares its
// cookies among the ports of a host, so another cluster may overwrite SessionCookie.
func (g *Gate) UseClusterID(id string) {
	g.ownCookie.Store(new(SessionCookie + "_" + url.QueryEscape(id)))
}

// sessionCookie returns the value of the request's session cookie. It prefers the cluster's own.
func (g *Gate) sessionCookie(r *http.Request) string {
	value := cookieValue(r, SessionCookie)
	if name := g.ownCookie.Load(); name != nil {
		return cmp.Or(cookieValue(r, *name), value)
	}
	return value
}

func (g *Gate) setSessionCookies(
	w http.ResponseWriter, r *http.Request, value string, lifetime time.Duration,
) {
	g.setCookie(w, r, SessionCookie, value, lifetime)
	if name := g.ownCookie.Load(); name != nil {
		g.setCookie(w, r, *name, value, lifetime)
	}
}

// sessionOf returns the identity of the request's session. The cookie of an ended session counts as
// absent, because a browser keeps sending it. So does one whose home does not respond, which lets
// the user log in again at a broker that does.
func (g *Gate) sessionOf(r *http.Request) (auth.Identity, bool) {
	s, err := g.askHome(r.Context(), g.sessionCookie(r), homeRequest{Operation: findSession})
	if err != nil || !s.IsValid {
		return auth.Identity{}, false
	}
	return auth.Identity{Principal: s.Principal, Groups: acl.NewGroups(s.Groups...)}, true
}

// LogIn starts a session and sets its cookie. It requires a password or a token, so that a stolen
// cookie cannot be renewed.
func (g *Gate) LogIn(w http.ResponseWriter, r *http.Request, c *Caller) *Refusal {
	if c.login == nil {
		return refusef(http.StatusUnauthorized,
			"a login needs a password or a token in the Authorization header")
	}
	g.startSession(w, r, *c.login)
	return nil
}

// startSession replaces the request's session, if it has one.
func (g *Gate) startSession(w http.ResponseWriter, r *http.Request, id auth.Identity) {
	_ = g.endSession(r) // The user may be logging in because the earlier session's home is down.
	now, value := g.o.Clock.Now(), fmt.Sprintf("%d.%s", g.o.Node, rand.Text())
	s := &session{key: keyOf(value), identity: id, ends: now.Add(sessionLifetime)}
	if !id.Expires.IsZero() && id.Expires.Before(s.ends) {
		s.ends = id.Expires
	}
	g.sessions.add(s, now)
	g.setSessionCookies(w, r, value, s.ends.Sub(now))
}

func (g *Gate) endSession(r *http.Request) error {
	_, err := g.askHome(r.Context(), g.sessionCookie(r), homeRequest{Operation: endSession})
	return err
}

// LogOut ends the request's session at all brokers, if it has one, and deletes the cookie.
func (g *Gate) LogOut(w http.ResponseWriter, r *http.Request) *Refusal {
	g.setSessionCookies(w, r, "", 0)
	if err := g.endSession(r); err != nil {
		return refusef(http.StatusServiceUnavailable, "this browser is logged out, but a copy of its "+
			"cookie may stay valid until the session expires: %v", err)
	}
	return nil
}

// setCookie sets no Path, so a browser limits the cookie to the directory of the login request:
// /v1, after any prefix that a proxy has stripped. Other applications and clusters behind the same
// proxy then neither receive nor overwrite the cookie.
func (g *Gate) setCookie(
	w http.ResponseWriter, r *http.Request, name, value string, lifetime time.Duration,
) {
	seconds := int(lifetime.Seconds())
	if seconds <= 0 {
		seconds = -1 // deletes the cookie
	}
	http.SetCookie(w, &http.Cookie{
		Name: name, Value: value, MaxAge: seconds,
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: g.isHTTPS(r),
	})
}
