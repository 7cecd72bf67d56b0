package kafkaproto

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// A login is everything that a listener's protocol requires before the first ordinary request: the
// TLS handshake, the SASL exchange, or both. Package api checks the order of its requests.

const (
	// loginTimeout limits the time from the start of a connection to the end of its login.
	loginTimeout = 10 * time.Second
	// loginFrameBytesMax limits each frame of a login, except one with a token.
	loginFrameBytesMax = 64 << 10
	// tokenFrameBytesMax is far above the limit of a token, because only a frame that is read can get
	// a response that names that limit.
	tokenFrameBytesMax = 16 * auth.TokenBytesMax
	// loginMemoryBytes is the size of the separate requestBudget for logins, which keeps them from
	// taking the memory of authenticated clients. They use all but its large pool, 24 MiB.
	loginMemoryBytes = 32 << 20
	// userCheckInterval is how often connections that send no requests are checked for deleted users.
	userCheckInterval = time.Second
)

// LoginFailure is the index of ListenerStats.Failures.
type LoginFailure = api.LoginFailure

var errLoginTimeout = &api.LoginError{
	Kind: api.LoginTimeout, Cause: fmt.Sprintf("the client did not log in within %v", loginTimeout),
}

// isLoggingIn reports whether the login is incomplete. Only the reader may call it.
func (c *conn) isLoggingIn() bool { return c.loginTimer != nil }

// loginFrameLimit returns the limit for the login's next frame. Only the reader may call it.
func (c *conn) loginFrameLimit() int {
	if c.session.ExpectsBearerToken() {
		return tokenFrameBytesMax
	}
	return loginFrameBytesMax
}

// beginLogin starts the login timer and runs the TLS handshake. Without SASL, that is the entire
// login.
func (c *conn) beginLogin() error {
	protocol := c.listener.Protocol
	if protocol == api.Plaintext {
		return nil
	}
	c.loginTimer = c.s.o.Clock.AfterFunc(loginTimeout, func() { c.forceClose(errLoginTimeout) })
	if protocol.UsesTLS() {
		if err := c.handshake(); err != nil {
			return err
		}
	}
	if protocol.UsesSASL() {
		return nil
	}
	state := c.tls.conn.ConnectionState()
	chains := state.VerifiedChains
	if len(chains) == 0 { // The listener does not ask for a certificate.
		return c.finishLogin(nil)
	}
	id, err := c.s.o.Authenticator.Certificate(chains[0][0])
	if err != nil {
		return api.RejectedCredentials(err)
	}
	c.session.Client.Principal = id.Principal
	clients := c.s.o.TLS.Clients()
	clients.Add(c.nc, state, func(cause error) {
		c.forceClose(&api.LoginError{Kind: api.SessionEnded, Cause: cause.Error()})
	})
	context.AfterFunc(c.ctx, func() { clients.Remove(c.nc) })
	return c.finishLogin(&id)
}

// adoptIdentity records the result of a SASL exchange that the latest request has completed.
func (c *conn) adoptIdentity() error {
	id := c.session.Identity()
	switch {
	case id == nil || id == c.identity.Load():
	case c.isLoggingIn():
		return c.finishLogin(id)
	default:
		c.identity.Store(id)
		c.listener.reauthentications.Add(1)
		c.auditSuccess(id)
	}
	return nil
}

// finishLogin lifts the limits of the login. id is nil for an anonymous client.
func (c *conn) finishLogin(id *auth.Identity) error {
	c.loginTimer.Stop()
	c.loginTimer = nil
	if c.tls != nil {
		c.tls.socket.endLogin()
	}
	c.identity.Store(id)
	if err := c.s.establish(c); err != nil {
		return err
	}
	c.listener.logins.Add(1)
	if id != nil {
		c.auditSuccess(id)
	}
	return nil
}

// auditSuccess writes the audit line of a login or a reauthentication.
func (c *conn) auditSuccess(id *auth.Identity) {
	client := c.anonymous
	client.Principal = id.Principal
	client.ClientID, _ = c.senderOf(nil)
	c.s.o.Audit.Login(client, id.Mechanism)
}

// loginErrorOf returns the login failure that the reader's final error amounts to, or nil. A client
// that merely disconnects, as a load balancer's health check does, has not failed.
func (c *conn) loginErrorOf(err error) *api.LoginError {
	failure := c.session.LoginError() // It counts even if the response could not be written.
	switch {
	case failure != nil, errors.As(err, &failure):
		return failure
	case !c.isLoggingIn(), c.s.stopping(), c.ctx.Err() != nil, errors.Is(err, errPanic),
		errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return nil
	case errors.Is(err, errIdle):
		return errLoginTimeout
	case errors.Is(err, errHandshake):
		return &api.LoginError{Kind: api.BadHandshake, Cause: err.Error()}
	default:
		return &api.LoginError{Kind: api.BadFrame, Cause: err.Error()}
	}
}

// auditLogin counts a failure and writes its audit line. err may name the request that caused it.
// Any goroutine may call it.
func (c *conn) auditLogin(failure *api.LoginError, err error) {
	client := c.anonymous
	if id := c.identity.Load(); id != nil {
		client.Principal = id.Principal
	}
	client.Principal = cmp.Or(failure.Principal, client.Principal)
	client.ClientID, client.API = c.senderOf(err)
	c.s.o.Audit.LoginFailed(client, failure.Cause)
	c.listener.failures[failure.Kind].Add(1)
}

// closeDeletedUsers closes the password connections of deleted users until the server stops. Each
// request makes the same check, so this loop matters for idle connections and parked requests.
func (s *Server) closeDeletedUsers() {
	var open []*conn
	for s.pause(userCheckInterval) {
		s.mu.Lock()
		open = slices.AppendSeq(open[:0], maps.Keys(s.mu.open))
		s.mu.Unlock()
		for _, c := range open {
			if id := c.identity.Load(); id != nil && !s.o.Authenticator.Exists(*id) {
				c.forceClose(api.ErrUserDeleted)
			}
		}
		clear(open)
	}
}
