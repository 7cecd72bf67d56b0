package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"strings"
	"sync/atomic"
	"unicode"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Options configure an Authenticator. Every field is optional.
type Options struct {
	// Image returns the metadata with the stored users, or nil while the server starts.
	Image func() *metadata.Image
	// AdminPassword returns the content of --admin-password-file.
	AdminPassword func() ([]byte, error)
	OAuth         *OAuth
	MoreIssuers   []*OAuth // ignored without OAuth
	Rules         certs.Rules
	Clock         clock.Clock
	Logger        *zap.Logger
}

// Authenticator checks credentials. It is safe for concurrent use.
type Authenticator struct {
	o        Options
	secret   []byte // random; never leaves this process
	newNonce func() string
	admin    atomic.Pointer[admin]
	decoys   atomic.Pointer[decoyFormats]
	doubted  atomic.Pointer[doubt]
	issuers  []*Issuer
	verified passwordCache
	tokens   tokenCache
	regulars regulars
	limiter  limiter
	pool     pool

	successes, failures, throttled atomic.Int64
}

// Stats are the counters and the current problems of an Authenticator.
type Stats struct {
	Successes, Failures int64
	Throttled           int64  // attempts that were delayed because of failures from their address
	ReloadErr           error  // why the admin password file on disk is not in use
	KeysErr             error  // why the last fetch of the OAuth keys failed
	Doubt               string // describes a recent login that may have had the wrong name or groups
}

// New checks the options and reads the admin password. It does not contact the OAuth issuer.
func New(o Options) (*Authenticator, error) {
	o.Clock, o.Logger = cmp.Or(o.Clock, clock.Real()), cmp.Or(o.Logger, zap.NewNop())
	a := &Authenticator{o: o, secret: []byte(rand.Text()), newNonce: rand.Text, pool: newPool()}
	if o.AdminPassword != nil {
		if _, err := a.loadAdmin(); err != nil {
			return nil, err
		}
	}
	if o.OAuth == nil {
		return a, nil
	}
	for _, issuer := range append([]*OAuth{o.OAuth}, o.MoreIssuers...) {
		if err := a.addIssuer(issuer); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Stats returns the current values, or zeros if a is nil.
func (a *Authenticator) Stats() (s Stats) {
	if a == nil {
		return s
	}
	s.Successes, s.Failures, s.Throttled = a.successes.Load(), a.failures.Load(), a.throttled.Load()
	if admin := a.admin.Load(); admin != nil {
		s.ReloadErr = admin.reloadErr
	}
	if d := a.doubted.Load(); d != nil && a.o.Clock.Now().Sub(d.at) < doubtReportedFor {
		s.Doubt = d.text
	}
	for _, i := range a.issuers {
		s.KeysErr = cmp.Or(s.KeysErr, i.keys.current.Load().err)
	}
	return s
}

// Certificate returns the identity of a client certificate that the TLS handshake has verified.
func (a *Authenticator) Certificate(leaf *x509.Certificate) (Identity, error) {
	name, err := a.o.Rules.NameOf(leaf)
	if err != nil {
		return a.count(Identity{}, refused(err.Error()))
	}
	return a.count(a.external(name, MutualTLS))
}

// external returns the identity for a name from a verified certificate or token.
func (a *Authenticator) external(name, mechanism string) (Identity, error) {
	switch {
	case IsReserved(name) || a.isAdmin(name):
		return Identity{}, refused(fmt.Sprintf(
			"the user name %q is reserved, and cannot come from a certificate or a token", name))
	case strings.ContainsFunc(name, unicode.IsControl):
		return Identity{}, refused("the user name contains a control character")
	}
	return Identity{Principal: principalPrefix + name, Mechanism: mechanism}, nil
}

// count records the result of a login, and clears the identity of a failed one.
func (a *Authenticator) count(id Identity, err error) (Identity, error) {
	if err != nil {
		a.failures.Add(1)
		return Identity{}, err
	}
	a.successes.Add(1)
	return id, nil
}
