package peer

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// reloadEvery is the time between two reads of the certificate files.
const reloadEvery = 2 * time.Second

// Files are the contents of --peer-cert, --peer-key, --peer-ca and --peer-password-file, in this
// order.
type Files [4][]byte

// Certificates are the TLS files of a broker. A Network reads them again while it runs, and uses
// the last valid set for new connections.
type Certificates struct {
	files   *certs.Reloader[*credentials]
	clients *certs.Store // may be nil
	host    string       // at which the other brokers dial this one; may be empty

	names   []string            // of --peer-names; empty permits all
	shared  []*x509.Certificate // the client CAs that were in the broker's own chain at the start
	revoked *certs.Revocations  // may be nil
	open    certs.Connections
	// checkedAt is the time of the last reload.
	checkedAt atomic.Pointer[time.Time]
}

// credentials are the parsed Files.
type credentials struct {
	config      *tls.Config
	authorities []*x509.Certificate
	chains      [][]*x509.Certificate // verified
	chain       []*x509.Certificate   // the broker's certificate, and all its verified issuers
}

// CertificateState describes the chain from the broker's certificate to its CA.
type CertificateState = certs.State

// LoadCertificates calls read now, and keeps it for later reloads.
func LoadCertificates(read func() (Files, error), now time.Time) (*Certificates, error) {
	readNamed := func() ([]certs.File, error) {
		f, err := read()
		return []certs.File{
			{Name: "--peer-cert", Text: f[0]},
			{Name: "--peer-key", Text: f[1]},
			{Name: "--peer-ca", Text: f[2]},
			{Name: "--peer-password-file", Text: f[3]},
		}, err
	}
	c := &Certificates{}
	parse := func(f []certs.File, now time.Time) (*credentials, certs.State, error) {
		passwords := certs.Passwords{Flag: f[3].Name, Text: f[3].Text}
		cert, key, pairErr := passwords.OpenPair(f[0], f[1])
		ca, caErr := passwords.OpenAuthorities(f[2])
		if err := cmp.Or(pairErr, caErr); err != nil {
			return nil, certs.State{}, err
		}
		loaded, state, err := loadTLS(cert, key, ca, now)
		if err != nil {
			return nil, state, err
		}
		loaded.config.VerifyConnection = func(peer tls.ConnectionState) error {
			return c.admit(peer.VerifiedChains)
		}
		state.Authorities = certs.ExpiriesOf("--peer-ca", loaded.authorities)
		return loaded, state, cmp.Or(c.clients.CheckPeerCAs(loaded.authorities),
			c.checkOwnName(loaded.chain[0]), c.admit(loaded.chains), c.checkHost(loaded.chain[0]))
	}
	files, err := certs.NewReloader("peer", readNamed, parse, now)
	if err != nil {
		return nil, err
	}
	c.files = files
	c.checkedAt.Store(&now)
	return c, nil
}

// KeepHost makes a reload refuse a certificate that loses the host. It must be called before a
// Network uses c, which may be nil.
func (c *Certificates) KeepHost(host string) {
	if c != nil {
		c.host = host
	}
}

func (c *Certificates) checkHost(renewed *x509.Certificate) error {
	if c.host == "" || c.files.Value().chain[0].VerifyHostname(c.host) != nil ||
		renewed.VerifyHostname(c.host) == nil {
		return nil
	}
	return fmt.Errorf("--peer-cert is not valid for the advertised host %s any more, so the other "+
		"brokers would reject it; issue a certificate for that host", c.host)
}

// State returns the certificates in use, or nil if c is nil.
func (c *Certificates) State() *CertificateState {
	if c == nil {
		return nil
	}
	state := *c.files.State()
	c.describeAdmission(&state, c.checkedAt.Load().UTC())
	return &state
}

// Authorities returns the certificates of --peer-ca that are in use, or nil if c is nil.
func (c *Certificates) Authorities() []*x509.Certificate {
	if c == nil {
		return nil
	}
	return c.files.Value().authorities
}

// Chain returns the broker's certificate and those of its verified issuers that must not become
// client CAs, or nil if c is nil.
func (c *Certificates) Chain() []*x509.Certificate {
	if c == nil {
		return nil
	}
	return c.guarded(c.files.Value().chain)
}

func (c *Certificates) config() *tls.Config { return c.files.Value().config }

// reloadCertificates runs until Close.
func (n *Network) reloadCertificates() {
	for n.pause(n.ctx, reloadEvery); !n.isClosing(); n.pause(n.ctx, reloadEvery) {
		n.o.TLS.reload(n.o.Clock.Now(), n.o.Logger)
	}
}

func (c *Certificates) reload(now time.Time, logger *zap.Logger) {
	c.checkedAt.Store(&now)
	c.files.Reload(now, logger)
	c.revoked.Reload(now, logger)
	c.open.Sweep(func(peer *certs.Connection) error { return c.admit(peer.Chains) })
}

// expiryOf returns the first certificate to expire in the longest-lived of the verified chains.
func expiryOf(chains [][]*x509.Certificate) (state CertificateState) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int {
			return a.NotAfter.Compare(b.NotAfter)
		})
		if first.NotAfter.After(state.Expires) {
			state.Expires, state.Subject, state.Flag = first.NotAfter, first.Subject.String(), "--peer-cert"
			if first != chain[0] && first == chain[len(chain)-1] {
				state.Flag = "--peer-ca"
			}
		}
	}
	return state
}
