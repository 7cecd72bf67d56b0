package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// Connection is an open connection whose other side has presented a certificate.
type Connection struct {
	// Chains are the verified chains, and Presented is what the other side has sent.
	Chains    [][]*x509.Certificate
	Presented []*x509.Certificate
	end       func(cause error)
}

// Connections holds open connections, so that a handshake is not the last check of their
// certificates. The listeners' limits bound its size. The zero value is empty.
type Connections struct{ open sync.Map } // net.Conn to *Connection

// Add registers a connection that has completed its handshake, unless it has no verified
// certificate or is registered. end must close the connection without blocking.
func (all *Connections) Add(key net.Conn, state tls.ConnectionState, end func(cause error)) {
	if len(state.VerifiedChains) > 0 {
		all.open.LoadOrStore(key, &Connection{state.VerifiedChains, state.PeerCertificates, end})
	}
}

// Remove forgets a connection that has closed.
func (all *Connections) Remove(key net.Conn) { all.open.Delete(key) }

// Sweep ends each connection for which check fails. Only one goroutine at a time may call it, and
// check may change the Connection.
func (all *Connections) Sweep(check func(*Connection) error) {
	for key, value := range all.open.Range {
		if c, ok := value.(*Connection); ok {
			if err := check(c); err != nil {
				all.open.Delete(key)
				c.end(err)
			}
		}
	}
}

// Clients returns the connections that Reload ends when a new handshake would refuse their
// certificates.
func (s *Store) Clients() *Connections { return &s.clients }

// recheck verifies signatures only if no known chain is valid any more. The client's CA may then
// have been renewed with the same key.
func (s *Store) recheck(c *Connection, now time.Time) error {
	isOutdated := func(c *x509.Certificate) bool { return now.After(c.NotAfter) }
	holds := func(chain []*x509.Certificate) bool {
		return s.find(chain[len(chain)-1]) != nil && !slices.ContainsFunc(chain, isOutdated)
	}
	if !slices.ContainsFunc(c.Chains, holds) {
		chains, err := c.Presented[0].Verify(x509.VerifyOptions{
			Roots:         s.files.Value().byPolicy[RequiredClientCert].ClientCAs,
			Intermediates: Pool(c.Presented[1:]), CurrentTime: now,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})
		if err != nil {
			old := c.Chains[0]
			if i := slices.IndexFunc(old, isOutdated); i >= 0 {
				return fmt.Errorf("%s expired at %s", describeLink(old, i),
					old[i].NotAfter.Format(time.RFC3339))
			}
			return fmt.Errorf("%s is not in --tls-client-ca any more", describeLink(old, len(old)-1))
		}
		c.Chains = chains
	}
	return s.revoked.Check(c.Chains)
}
