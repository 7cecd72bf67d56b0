package peer

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// reloadEvery is the time between two reads of the certificate files.
const reloadEvery = 2 * time.Second

// Files are the contents of --peer-cert, --peer-key and --peer-ca, in this order.
type Files [3][]byte

// Certificates are the TLS files of a broker. A Network reads them again while it runs, and uses
// the last valid set for new connections.
type Certificates struct {
	read  func() (Files, error)
	files Files // the contents in use; owned by the caller of reload
	state atomic.Pointer[CertificateState]
}

// CertificateState describes the certificates in use. It is immutable.
type CertificateState struct {
	// Expires is the earliest expiry time in the chain from the broker's certificate to its CA.
	// Subject identifies the certificate that expires then, and Flag is the flag that names its file.
	Expires       time.Time
	Subject, Flag string
	// ReloadErr says why the files on disk are not in use; nil if they are.
	ReloadErr error

	config *tls.Config
}

// LoadCertificates calls read now, and keeps it for later reloads.
func LoadCertificates(read func() (Files, error), now time.Time) (*Certificates, error) {
	c := &Certificates{read: read}
	if _, err := c.load(now); err != nil {
		return nil, err
	}
	return c, nil
}

// State returns the certificates in use, or nil if c is nil.
func (c *Certificates) State() *CertificateState {
	if c == nil {
		return nil
	}
	return c.state.Load()
}

// load reads the files and activates them if they have changed and are valid.
func (c *Certificates) load(now time.Time) (isNew bool, err error) {
	files, err := c.read()
	if err != nil || c.State() != nil && slices.EqualFunc(files[:], c.files[:], bytes.Equal) {
		return false, err
	}
	for i, flag := range []string{"--peer-cert", "--peer-key", "--peer-ca"} {
		// The complete blocks of a partly written file could be valid but lack a CA.
		isTruncated := bytes.Count(files[i], []byte("-----BEGIN")) > bytes.Count(files[i],
			[]byte("-----END"))
		if isTruncated && c.State() != nil {
			return false, fmt.Errorf("%s ends within a PEM block; write the whole file", flag)
		}
	}
	state, err := loadTLS(files[0], files[1], files[2], now)
	if err == nil {
		c.files = files
		c.state.Store(state)
	}
	return err == nil, err
}

// reload calls load, and records and logs the result.
func (c *Certificates) reload(now time.Time, logger *zap.Logger) {
	if mutant.On(mutant.CertificatesKept) {
		return
	}
	isNew, err := c.load(now)
	state := *c.State()
	if isNew {
		logger.Info("the peer certificates were reloaded", zap.Time("expires", state.Expires))
	} else if err != nil && fmt.Sprint(state.ReloadErr) != err.Error() {
		logger.Warn("the peer certificate files cannot be used; the old certificates stay in use",
			zap.Error(err))
	}
	state.ReloadErr = err
	c.state.Store(&state)
}

// reloadCertificates runs until Close.
func (n *Network) reloadCertificates() {
	for n.pause(n.ctx, reloadEvery); !n.isClosing(); n.pause(n.ctx, reloadEvery) {
		n.o.TLS.reload(n.o.Clock.Now(), n.o.Logger)
	}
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
