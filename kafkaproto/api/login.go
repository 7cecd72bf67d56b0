package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

const (
	saslHandshakeKey    = 17
	saslAuthenticateKey = 36
	// versionRequestsMax limits the ApiVersions requests before authentication. A client repeats the
	// request with a lower version if its first one is not supported.
	versionRequestsMax = 3
	// sessionLifetimeMax keeps the end of a session from overflowing if a token never expires in
	// practice. Java clients convert the lifetime to nanoseconds too.
	sessionLifetimeMax = 10 * 365 * 24 * time.Hour
)

// IsOpening reports whether the request is one that clients send to open any connection.
func (h Header) IsOpening() bool {
	return h.Key == apiVersionsKey || h.Key == saslHandshakeKey || h.Key == saslAuthenticateKey
}

// LoginFailure is a reason for closing a connection that is not, or is no longer, authenticated.
type LoginFailure int

// The kinds of login failures.
const (
	BadHandshake   LoginFailure = iota // the TLS handshake failed
	BadCredentials                     // a password, token or certificate subject was not accepted
	BadMechanism                       // the SASL mechanism is not offered
	BadFrame                           // a frame was too large, malformed or out of order
	LoginTimeout                       // the client took too long, or was evicted before it finished
	SessionEnded                       // the session expired, or its user was deleted
	LoginFailureKinds
)

// String returns a name that is suitable as a metric label.
func (f LoginFailure) String() string {
	return [...]string{"handshake", "credentials", "mechanism", "frame", "timeout", "session"}[f]
}

// LoginError closes a connection for lack of authentication. It is for the audit log, and is never
// sent to the client.
type LoginError struct {
	Kind      LoginFailure
	Principal string // whom the client claimed to be, if known
	Cause     string
}

// Error implements error.
func (e *LoginError) Error() string { return e.Cause }

// ErrUserDeleted ends the sessions that authenticated with the password of a deleted user.
var ErrUserDeleted = &LoginError{Kind: SessionEnded, Cause: "the user was deleted"}

// RejectedCredentials converts an error of package auth to a LoginError.
func RejectedCredentials(err error) *LoginError {
	f := auth.FailureOf(err)
	return &LoginError{Kind: BadCredentials, Principal: f.Principal, Cause: f.Cause}
}

var errOtherPrincipal = errors.New("re-authentication cannot change the principal")

// login is the SASL state of a connection. The zero value has not authenticated.
type login struct {
	versionRequests int
	exchange        *auth.Exchange // set from SaslHandshake until the exchange ends
	isBare          bool           // the messages of exchange have no Kafka header
	identity        *auth.Identity
	endsAt          time.Duration // the uptime at the end of the session; 0 if it has none
	err             *LoginError   // once set, no request is served
}

// Identity returns the result of the latest successful SASL exchange, or nil. Each exchange yields
// a new pointer to an immutable value.
func (s *Session) Identity() *auth.Identity { return s.login.identity }

// LoginError returns why the connection must close after its pending responses, or nil.
func (s *Session) LoginError() *LoginError { return s.login.err }

// ExpectsBareToken reports whether the next frame is a SASL message without a Kafka header. Such a
// frame may be shorter than HeaderBytesMin.
func (s *Session) ExpectsBareToken() bool { return s.login.exchange != nil && s.login.isBare }

// ExpectsBearerToken reports whether the next frame has the message of OAUTHBEARER.
func (s *Session) ExpectsBearerToken() bool { return s.login.exchange.TakesToken() }

// checkLogin returns an error unless the state of the session allows a request of the given API. It
// runs before the request is decoded.
func (s *Service) checkLogin(session *Session, key int16) error {
	listener, l := &s.o.Listeners[session.Listener], &session.login
	if !listener.Protocol.UsesSASL() {
		return nil
	}
	switch {
	case l.err != nil:
	case l.exchange != nil:
		if key != saslAuthenticateKey {
			l.err = &LoginError{Kind: BadFrame, Cause: "unexpected request during the SASL exchange"}
		}
	case l.identity != nil && !s.o.Authenticator.Exists(*l.identity):
		l.err = ErrUserDeleted
	case key == saslHandshakeKey: // An idle client may re-authenticate after its session has ended.
	case l.identity == nil:
		l.versionRequests++
		if key != apiVersionsKey || l.versionRequests > versionRequestsMax {
			l.err = &LoginError{Kind: BadFrame, Cause: fmt.Sprintf(
				"unexpected request before authentication; set security.protocol=%s",
				listener.Protocol.KafkaName())}
		}
	case l.endsAt != 0 && s.uptime() >= l.endsAt:
		l.err = &LoginError{
			Kind: SessionEnded, Cause: "the session has expired, and the client did not re-authenticate",
		}
	}
	if l.err != nil {
		return l.err
	}
	return nil
}

// stepLogin passes a message to the session's exchange and returns the reply. The text of an error
// is meant for the client.
func (s *Service) stepLogin(ctx context.Context, session *Session, token []byte) ([]byte, error) {
	l := &session.login
	reply, done, err := l.exchange.Step(ctx, token)
	if err == nil && !done {
		return reply, nil
	}
	id := l.exchange.Identity()
	l.exchange = nil
	if err == nil && l.identity != nil && id.Principal != l.identity.Principal {
		err = errOtherPrincipal
	}
	if err != nil {
		l.err = RejectedCredentials(err)
		return nil, err
	}
	if l.identity == nil {
		session.Client.Principal = id.Principal
	}
	session.Client.Groups = id.Groups // A new token replaces the groups of the previous one.
	l.identity, l.endsAt = &id, s.sessionEnd(id)
	return reply, nil
}

// sessionEnd returns login.endsAt for a session that starts now.
func (s *Service) sessionEnd(id auth.Identity) time.Duration {
	lifetime := s.o.MaxReauth
	if !id.Expires.IsZero() {
		left := max(id.Expires.Sub(s.o.Clock.Now()), time.Millisecond)
		if lifetime == 0 || left < lifetime {
			lifetime = left
		}
	}
	if lifetime == 0 {
		return 0
	}
	return s.uptime() + min(lifetime, sessionLifetimeMax)
}
