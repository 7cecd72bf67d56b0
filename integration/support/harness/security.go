package harness

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// The credentials of a secure test server's super user.
const (
	Admin         = "admin"
	AdminPassword = "the-password-of-the-test-admin"
)

const certificateLifetime = 365 * 24 * time.Hour

// Security holds the files with which a test secures its servers.
type Security struct {
	// CAFile signs the certificates of servers and clients. CertFile is valid for 127.0.0.1 and
	// localhost.
	CAFile, CertFile, KeyFile, PasswordFile string

	tb  testing.TB
	dir string
	ca  *certs.Authority
}

// NewSecurity creates a CA, a server certificate and the admin password in a temporary directory.
func NewSecurity(tb testing.TB) *Security {
	tb.Helper()
	ca, err := certs.NewAuthority("test CA", time.Now(), 2*certificateLifetime)
	if err != nil {
		tb.Fatal(err)
	}
	s := &Security{tb: tb, dir: tb.TempDir(), ca: ca}
	s.CAFile = s.write("ca.crt", ca.Cert)
	s.PasswordFile = s.write("admin.password", []byte(AdminPassword+"\n"))
	s.Renew(certificateLifetime)
	return s
}

func (s *Security) write(name string, data []byte) (path string) {
	s.tb.Helper()
	path = filepath.Join(s.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		s.tb.Fatal(err)
	}
	return path
}

func (s *Security) issue(r certs.Request) (certFile, keyFile string) {
	s.tb.Helper()
	r.Now = time.Now()
	pair, err := s.ca.Issue(r)
	if err != nil {
		s.tb.Fatal(err)
	}
	return s.write(r.Name+".crt", pair.Cert), s.write(r.Name+".key", pair.Key)
}

// Renew replaces the server certificate and its key.
func (s *Security) Renew(validFor time.Duration) {
	s.tb.Helper()
	s.CertFile, s.KeyFile = s.issue(certs.Request{
		Usage: certs.Server, Name: "server", Hosts: []string{"127.0.0.1", "localhost"},
		ValidFor: validFor,
	})
}

// ClientCert issues a client certificate whose subject is CN=name.
func (s *Security) ClientCert(name string) (certFile, keyFile string) {
	s.tb.Helper()
	return s.issue(certs.Request{Usage: certs.Client, Name: name, ValidFor: certificateLifetime})
}

// TLS returns a client configuration that trusts the servers.
func (s *Security) TLS() *tls.Config { return &tls.Config{RootCAs: s.ca.Pool()} }

// Login returns the franz-go options for a sasl_ssl listener, followed by more.
func (s *Security) Login(user, password string, more ...kgo.Opt) []kgo.Opt {
	mechanism := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	return append([]kgo.Opt{DialTLS(s.TLS()), kgo.SASL(mechanism)}, more...)
}

// Secure gives a server sasl_ssl, HTTPS and the super user Admin from its next start on. args are
// passed to Server.AddArgs, and may override --kafka-protocol.
func (s *Security) Secure(server *Server, args ...string) {
	s.tb.Helper()
	server.AddArgs(slices.Concat([]string{
		"--kafka-protocol", "sasl_ssl", "--http-protocol", "https", "--tls-cert", s.CertFile,
		"--tls-key", s.KeyFile, "--admin-password-file", s.PasswordFile,
	}, args)...)
	server.UseHTTPS(s.TLS(), AdminPassword)
}

// Start starts a single node with the settings of Secure.
func (s *Security) Start(args ...string) *Server {
	s.tb.Helper()
	server := Prepare(s.tb, Options{})
	s.Secure(server, args...)
	server.Up()
	return server
}

// StartCluster starts a cluster whose brokers have the settings of Secure.
func (s *Security) StartCluster(size int, args ...string) *Cluster {
	s.tb.Helper()
	c := PrepareCluster(s.tb, make([]string, size))
	for _, broker := range c.Brokers {
		s.Secure(broker, args...)
	}
	c.UpAll()
	return c
}

// UseHTTPS makes Up, Health and Metrics use HTTPS and log in as Admin.
func (s *Server) UseHTTPS(config *tls.Config, adminPassword string) {
	s.launch.UseHTTPS(config, adminPassword)
}

// UseHTTPS makes the health probe and Scrape use HTTPS and log in as Admin.
func (l *Launch) UseHTTPS(config *tls.Config, adminPassword string) {
	l.transport = adminTransport{&http.Transport{TLSClientConfig: config}, adminPassword}
}

// adminTransport sends each request over HTTPS, with the credentials of Admin.
type adminTransport struct {
	*http.Transport
	password string
}

// RoundTrip implements http.RoundTripper.
func (t adminTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.SetBasicAuth(Admin, t.password)
	return t.Transport.RoundTrip(r)
}
