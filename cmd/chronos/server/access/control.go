package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// ReloadInterval is the time between calls of Control.Reload.
	ReloadInterval = 5 * time.Second
	// fileBytesMax limits a certificate, key or password file. It allows for a revocation list with
	// half a million entries.
	fileBytesMax = 32 << 20
)

// Options configures a Control. All fields are required.
type Options struct {
	Config *config.Config // must have passed Check
	// PeerCAs returns the certificates of --peer-ca, and PeerChain the verified chains of --peer-cert.
	PeerCAs, PeerChain func() []*x509.Certificate
	// TLSHosts are the hosts that the TLS listeners advertise.
	TLSHosts []string
	Clock    clock.Clock
	Logger   *zap.Logger
}

// Control holds the components that decide who may use a server. Its fields do not change after
// Open. They are nil on a server without security settings.
type Control struct {
	TLS           *certs.Store // also nil without --tls-cert
	Authenticator *auth.Authenticator
	Authorizer    *authz.Authorizer
	Audit         *audit.Log

	o       Options
	oidc    *httpauth.OIDC                         // nil without --oidc-client-id
	current atomic.Pointer[func() *metadata.Image] // nil until UseMetadata

	stopFetching context.CancelFunc // nil without security settings
	fetching     sync.WaitGroup
}

// Open reads and checks the files that the settings name. An error names the flag to change.
func Open(o Options) (*Control, error) {
	c := &Control{o: o}
	if !o.Config.UsesSecurity() {
		return c, nil
	}
	for _, open := range []func() error{
		c.openTLS, c.openAuthenticator, c.openOIDC, c.openAuthorizer,
	} {
		if err := open(); err != nil {
			return nil, usage.Errorf("%v", err)
		}
	}
	var ctx context.Context
	ctx, c.stopFetching = context.WithCancel(context.Background())
	// Close stops this goroutine and waits for it.
	c.fetching.Go(func() { c.Authenticator.KeepKeysFresh(ctx) })
	return c, nil
}

func (c *Control) openTLS() (err error) {
	if s := &c.o.Config.Security; s.Certs != "" {
		policy, _ := s.TLS.Policy() // Check has validated it.
		c.TLS, err = certs.Open(certs.Options{
			CertFiles: s.CertFiles(), KeyFiles: s.KeyFiles(), ClientCAFile: s.ClientCA,
			PasswordFile: s.TLS.PasswordFile, CRLFiles: s.TLS.CRLFiles(), Policy: policy,
			PeerCAs: c.o.PeerCAs, PeerChain: c.o.PeerChain, Hosts: c.o.TLSHosts,
			ReadFile: readFile, Clock: c.o.Clock, Logger: c.o.Logger.Named("tls"),
		})
	}
	return err
}

func (c *Control) openAuthenticator() (err error) {
	s := &c.o.Config.Security
	o := auth.Options{
		Image: c.image, AdminPassword: readerOf(s.AdminPasswordFile), Clock: c.o.Clock,
		Logger: c.o.Logger.Named("auth"),
	}
	o.Rules, err = certs.ParseRules(s.PrincipalRules)
	if err != nil {
		return fmt.Errorf("--tls-principal-rules: %w", err)
	}
	o.Rules.PrefersSPIFFE = s.TLS.PrefersSPIFFE()
	o.OAuth, o.MoreIssuers = issuersOf(&s.OAuth)
	c.Authenticator, err = auth.New(o)
	return err
}

func (c *Control) openAuthorizer() (err error) {
	s := &c.o.Config.Security
	c.Audit, err = audit.Open(audit.Options{
		Path: s.AuditLog, Broker: int32(c.o.Config.NodeID), Logger: c.o.Logger, Clock: c.o.Clock,
		Access: s.AuditsAccess(),
	})
	if err != nil {
		return err
	}
	c.Authorizer = authz.New(authz.Options{
		Mode: c.o.Config.Authorization(), SuperUsers: s.SuperUserList(), ACLs: c.acls, Audit: c.Audit,
	})
	return nil
}

// NewGate returns the gate that authenticates the server's HTTP requests.
func (c *Control) NewGate() *httpauth.Gate {
	settings := c.o.Config
	hostname, _ := os.Hostname() // The gate ignores an empty name.
	hosts := []string{hostname, settings.HTTPAddr, settings.AdvertisedPeerAddr()}
	for _, l := range settings.Listeners() {
		hosts = append(hosts, l.Addr, l.Advertised)
	}
	proxies, _ := settings.Security.ProxyList() // Check has validated the list.
	return httpauth.New(httpauth.Options{
		Authenticator: c.Authenticator, Authorizer: c.Authorizer, Audit: c.Audit, Proxies: proxies,
		Insecure: settings.Security.Insecure, Hosts: hosts, Clock: c.o.Clock,
		Node: int32(settings.NodeID), OIDC: c.oidc, HSTS: settings.Security.HSTS,
		HasLogins: settings.HasLogins(), NeedsLogin: settings.NeedsLogin(),
	})
}

// HTTPS returns the TLS configuration of the HTTP listener, or nil for plain HTTP.
func (c *Control) HTTPS() *tls.Config {
	if !c.o.Config.Security.UsesHTTPS() {
		return nil
	}
	return c.TLS.ServerConfig(certs.OptionalClientCert)
}

// UseMetadata activates the stored users and ACLs. A broker must have caught up with its cluster.
// UseMetadata fails if there are ACLs and authorization is off only by default, because a lost
// configuration file must not open a secured server.
func (c *Control) UseMetadata(current func() *metadata.Image) error {
	isOffByDefault := c.Authorizer.Mode() == authz.Off && c.o.Config.Security.Authorization == ""
	if isOffByDefault && current().ACLs().Len() > 0 {
		return usage.Errorf("data directory %s has ACLs, but no listener authenticates clients; start "+
			"with the security settings (is --config missing?), or let every client do everything with "+
			"--authorization off", c.o.Config.DataDir)
	}
	c.current.Store(&current)
	if c.Authorizer.Mode() != authz.Off {
		c.warnOfIdleACLs()
	}
	if c.Authorizer.Mode() != authz.Off && !c.hasUsableSuperUser() {
		c.o.Logger.Warn("no super user can log in to create users and ACLs; add " +
			"--admin-password-file, because --super-users does not create a user")
	}
	return nil
}

// hasUsableSuperUser reports whether some super user has a way to log in.
func (c *Control) hasUsableSuperUser() bool {
	s := &c.o.Config.Security
	return slices.ContainsFunc(s.SuperUserList(), func(principal string) bool {
		return s.AdminPasswordFile != "" || s.ClientCA != "" || s.OAuth.Issuer != "" ||
			principal == acl.Anonymous || c.image().User(strings.TrimPrefix(principal, "User:")) != nil
	})
}

func (c *Control) image() *metadata.Image {
	if current := c.current.Load(); current != nil {
		return (*current)()
	}
	return nil
}

func (c *Control) acls() acl.Set {
	if image := c.image(); image != nil {
		return image.ACLs()
	}
	return acl.Set{}
}

// Reload reads the certificates and the admin password again. It must not be called concurrently.
func (c *Control) Reload() {
	c.TLS.Reload()
	c.Authenticator.Reload()
}

// Close stops fetching the OAuth keys and closes the audit log. Close the listeners first.
func (c *Control) Close() {
	if c.stopFetching != nil {
		c.stopFetching()
		c.fetching.Wait()
	}
	c.Audit.Close()
}

// readerOf returns a function that reads the file, or nil if path is empty.
func readerOf(path string) func() ([]byte, error) {
	if path == "" {
		return nil
	}
	return func() ([]byte, error) { return readFile(path) }
}

// readFile converts text with a byte order mark to UTF-8. DER and PKCS #12 never start with one.
// It refuses a pipe, which could block a reload.
func readFile(path string) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file; give a file that can be read repeatedly", path)
	case info.Size() > fileBytesMax:
		return nil, fmt.Errorf("%s has %d bytes; the limit is %d", path, info.Size(), fileBytesMax)
	}
	data, err := os.ReadFile(path)
	return bom.Decode(data), err
}
