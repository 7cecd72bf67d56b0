package kafkaproto

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const password = "secret-password"

// secured is a server with the users alice and bob, and with one listener of each protocol. A
// protocol is also the index of its listener.
type secured struct {
	*harness
	ca    *certs.Authority
	image atomic.Pointer[metadata.Image]
	logs  *observer.ObservedLogs
}

// secureOptions are the settings of newSecured.
type secureOptions struct {
	Options
	oauth      *auth.OAuth
	noClientCA bool
	sockets    bool // loopback sockets instead of pipes
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSecured(t *testing.T, o secureOptions) *secured {
	ca, err := certs.NewAuthority("CA", time.Now().Add(-100*time.Hour), 200*time.Hour)
	noError(t, err)
	pair, err := ca.Issue(certs.Request{
		Usage: certs.Server, Name: "server", Hosts: []string{"localhost"}, Now: time.Now(), ValidFor: time.Hour,
	})
	noError(t, err)
	files := map[string][]byte{"cert": pair.Cert, "key": pair.Key, "ca": ca.Cert}
	store := certs.Options{
		CertFiles: []string{"cert"}, KeyFiles: []string{"key"},
		ReadFile: func(path string) ([]byte, error) { return files[path], nil },
	}
	if !o.noClientCA {
		store.ClientCAFile = "ca"
	}
	o.TLS, err = certs.Open(store)
	noError(t, err)
	core, logs := observer.New(zap.DebugLevel)
	s := &secured{ca: ca, logs: logs}
	s.image.Store(&metadata.Image{})
	o.Logger = zap.New(core)
	o.Audit, err = audit.Open(audit.Options{Logger: o.Logger, Access: true})
	noError(t, err)
	rules, err := certs.ParseRules(certs.CommonNameRule)
	noError(t, err)
	o.Authenticator, err = auth.New(auth.Options{Image: s.image.Load, OAuth: o.oauth, Rules: rules})
	noError(t, err)
	for _, protocol := range []api.Protocol{api.SSL, api.SASLPlaintext, api.SASLSSL} {
		l := Listener{
			Name: protocol.String(), Protocol: protocol, Listener: newPipeListener(),
			Mechanisms: []string{auth.Plain, auth.SCRAMSHA256, auth.OAuthBearer},
			Advertised: fmt.Sprintf("broker.test:%d", 9092+int(protocol)),
		}
		if o.sockets {
			l.Listener, err = net.Listen("tcp", "127.0.0.1:0")
			noError(t, err)
		}
		o.Listeners = append(o.Listeners, l)
	}
	s.harness = newHarness(t, o.Options)
	s.createUser("alice")
	s.createUser("bob")
	t.Cleanup(s.closeAndCheck)
	return s
}

// closeAndCheck checks that no resource has leaked and that no log line contains the password.
func (s *secured) closeAndCheck() {
	noError(s.t, s.server.Close())
	noError(s.t, <-s.served)
	s.server.o.Audit.Close()
	m := s.server.Metrics()
	held := len(s.server.handshakeSlots) + len(s.server.largeLoginSlots) + len(s.server.readAheadSlots)
	if held != 0 || m.RequestMemoryBytes != 0 || m.ResponseMemoryBytes != 0 || s.server.mu.logins.Len() != 0 {
		s.t.Errorf("leak of %d slots and %d + %d bytes", held, m.RequestMemoryBytes, m.ResponseMemoryBytes)
	}
	for _, e := range s.logs.All() {
		if line := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(line, password) {
			s.t.Errorf("the password was logged: %s", line)
		}
	}
}

func inSecureBubble(t *testing.T, o Options, test func(t *testing.T, s *secured)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newSecured(t, secureOptions{Options: o})) })
}

var credential = authtest.Credential(metadata.SCRAMSHA256, password)

func (s *secured) createUser(name string) {
	s.apply(metadata.SetCredentials{Name: name, Set: []metadata.Credential{credential}, SaltSecret: []byte("key")})
}

func (s *secured) deleteUser(name string) {
	s.apply(metadata.SetCredentials{Name: name, Delete: []metadata.Mechanism{metadata.SCRAMSHA256}})
}

func (s *secured) apply(c metadata.SetCredentials) {
	image, _, err := metadata.Apply(s.image.Load(), metadata.Command{SetCredentials: &c})
	noError(s.t, err)
	s.image.Store(image)
}

// connect opens a connection to the listener of a protocol, without starting TLS.
func (s *secured) connect(protocol api.Protocol) *peer {
	p, l := &peer{t: s.t}, s.server.listeners[protocol].socket()
	if pipes, ok := l.(*pipeListener); ok {
		p.server = &countingConn{from: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}}
		p.Conn, p.server.Conn = net.Pipe()
		pipes.conns <- p.server
		return p
	}
	nc, err := net.Dial("tcp", l.Addr().String())
	noError(s.t, err)
	s.t.Cleanup(func() { _ = nc.Close() })
	p.Conn = nc
	return p
}

// clientTLS returns a configuration that trusts the server.
func (s *secured) clientTLS() *tls.Config {
	return &tls.Config{RootCAs: s.ca.Pool(), ServerName: "localhost"}
}

// certified is like clientTLS, with a client certificate that is valid for an hour after issued.
func (s *secured) certified(ca *certs.Authority, name string, issued time.Time) *tls.Config {
	pair, err := ca.Issue(certs.Request{Usage: certs.Client, Name: name, Now: issued, ValidFor: time.Hour})
	noError(s.t, err)
	cert, err := pair.TLS()
	noError(s.t, err)
	config := s.clientTLS()
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	return config
}

func (p *peer) withTLS(config *tls.Config) *peer {
	return &peer{t: p.t, Conn: tls.Client(p.Conn, config), server: p.server}
}

func (s *secured) connectSASL() *peer { return s.connect(api.SASLSSL).withTLS(s.clientTLS()) }

// loggedIn returns a sasl_ssl connection of the user.
func (s *secured) loggedIn(user string) *peer {
	s.t.Helper()
	p := s.connectSASL()
	if r := p.authenticate(plainOf(user)); r.ErrorCode != 0 {
		s.t.Fatalf("login of %s: %s", user, *r.ErrorMessage)
	}
	return p
}

func plainOf(user string) sasl.Mechanism { return plain.Auth{User: user, Pass: password}.AsMechanism() }

// do sends a request and decodes its response.
func (p *peer) do(r kmsg.Request) kmsg.Response {
	p.t.Helper()
	p.send(1, r)
	body, response := p.expect(1), r.ResponseKind()
	if r.IsFlexible() && r.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:]
	}
	noError(p.t, response.ReadFrom(body))
	return response
}

func (p *peer) saslHandshake(version int16, mechanism string) *kmsg.SASLHandshakeResponse {
	p.t.Helper()
	return p.do(&kmsg.SASLHandshakeRequest{Version: version, Mechanism: mechanism}).(*kmsg.SASLHandshakeResponse)
}

// authenticate runs a SASL exchange and returns its last response.
func (p *peer) authenticate(m sasl.Mechanism) (r *kmsg.SASLAuthenticateResponse) {
	p.t.Helper()
	if code := p.saslHandshake(1, m.Name()).ErrorCode; code != 0 {
		p.t.Fatalf("SaslHandshake failed with code %d", code)
	}
	session, token, err := m.Authenticate(p.t.Context(), "")
	for done := false; err == nil && !done; done, token, err = session.Challenge(r.SASLAuthBytes) {
		r = p.do(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
		if r.ErrorCode != 0 {
			return r
		}
	}
	noError(p.t, err)
	return r
}

// expectUser checks the connection's principal, which CreateDelegationToken returns with its error.
func (p *peer) expectUser(name string) (code int16) {
	p.t.Helper()
	r := p.do(&kmsg.CreateDelegationTokenRequest{Version: 3}).(*kmsg.CreateDelegationTokenResponse)
	if r.PrincipalName != name {
		p.t.Errorf("the user is %s, want %s", r.PrincipalName, name)
	}
	return r.ErrorCode
}

// expectFailures checks, in a bubble, that a listener has counted n failures of one kind and no
// others, and that an audit line contains text.
func (s *secured) expectFailures(protocol api.Protocol, kind LoginFailure, n int64, text string) {
	s.t.Helper()
	synctest.Wait()
	var want [api.LoginFailureKinds]int64
	want[kind] = n
	if got := s.server.Metrics().Listeners[protocol].Failures; got != want {
		s.t.Errorf("the failure counters are %v, want %v", got, want)
	}
	lines := ""
	for _, e := range s.logs.FilterField(zap.String("listener", protocol.String())).All() {
		lines += fmt.Sprintln(e.ContextMap())
	}
	if !strings.Contains(lines, text) {
		s.t.Errorf("no audit line contains %q:\n%s", text, lines)
	}
}
