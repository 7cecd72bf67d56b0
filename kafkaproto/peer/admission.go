package peer

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// This file decides which of the certificates that --peer-ca has signed belong to brokers. The
// methods that change Certificates must be called before a Network uses them.

// PermitNames admits only peers whose certificate has one of the host names, IP addresses or URIs.
// A host name may start with "*." for any one label. The broker's own certificate must pass.
func (c *Certificates) PermitNames(names []string) error {
	c.names = names
	return c.checkOwnName(c.files.Value().chain[0])
}

// UseRevocations reads the files of --peer-crl, now and at each reload.
func (c *Certificates) UseRevocations(
	paths []string, readFile func(path string) ([]byte, error), now time.Time,
) (err error) {
	known := func() []*x509.Certificate {
		return slices.Concat(c.Authorities(), c.files.Value().chain[1:])
	}
	c.revoked, err = certs.OpenRevocations("--peer-crl", paths, readFile, known, now)
	return err
}

// ExcludeClients refuses each peer whose chain has a client CA of the store, and makes a reload
// refuse a --peer-ca that trusts one. Both c and clients may be nil.
//
// A client CA that is in the broker's own chain cannot be refused, because a running cluster would
// fall apart. Only names then tell brokers from clients, and State asks for them.
func (c *Certificates) ExcludeClients(clients *certs.Store) {
	if c != nil {
		c.clients = clients
		c.shared = slices.DeleteFunc(slices.Clone(c.files.Value().chain[1:]),
			func(ca *x509.Certificate) bool { return !clients.IsClientCA(ca) })
	}
}

// guarded returns the certificates of a peer's chains that must not be client CAs.
func (c *Certificates) guarded(chain []*x509.Certificate) []*x509.Certificate {
	if len(c.shared) == 0 || !canServe(chain[0]) {
		return chain
	}
	return slices.DeleteFunc(slices.Clone(chain), func(ca *x509.Certificate) bool {
		return ca != chain[0] && certs.HasKeyOf(c.shared, ca)
	})
}

// canServe reports whether a certificate has what checkChain requires of every broker, and an
// ordinary client certificate lacks.
func canServe(leaf *x509.Certificate) bool {
	usages := leaf.ExtKeyUsage
	return len(leaf.DNSNames)+len(leaf.IPAddresses) > 0 && (len(usages) == 0 ||
		slices.Contains(usages, x509.ExtKeyUsageServerAuth) ||
		slices.Contains(usages, x509.ExtKeyUsageAny))
}

// admit returns an error unless the verified chains are those of a broker.
func (c *Certificates) admit(chains [][]*x509.Certificate) error {
	if leaf := chains[0][0]; !c.isPermitted(leaf) {
		return fmt.Errorf("the certificate %q has the names %q, none of which is in --peer-names",
			leaf.Subject, namesOf(leaf))
	}
	if err := c.clients.CheckPeerChain(c.guarded(slices.Concat(chains...))); err != nil {
		return err
	}
	return c.revoked.Check(chains)
}

func (c *Certificates) checkOwnName(leaf *x509.Certificate) error {
	if c.isPermitted(leaf) {
		return nil
	}
	return fmt.Errorf("--peer-cert has the names %q, none of which is in --peer-names; list every "+
		"broker there, including this one", namesOf(leaf))
}

func (c *Certificates) isPermitted(leaf *x509.Certificate) bool {
	for _, name := range namesOf(leaf) {
		if slices.ContainsFunc(c.names, func(pattern string) bool { return matches(pattern, name) }) {
			return true
		}
	}
	return len(c.names) == 0
}

func namesOf(leaf *x509.Certificate) []string {
	names := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range leaf.URIs {
		names = append(names, uri.String())
	}
	return names
}

// matches does not expand a wildcard in the certificate's name: a company's wildcard certificate is
// on many machines that are no brokers.
func matches(pattern, name string) bool {
	if strings.Contains(pattern+name, "/") {
		return pattern == name
	}
	if ip, err := netip.ParseAddr(strings.Trim(pattern, "[]")); err == nil {
		return ip.Unmap().String() == name
	}
	if strings.HasPrefix(pattern, "*.") {
		_, domain, _ := strings.Cut(name, ".")
		name = "*." + domain
	}
	return strings.EqualFold(strings.TrimSuffix(pattern, "."), name)
}

// describeAdmission adds the problems of this file's rules to a state.
func (c *Certificates) describeAdmission(state *CertificateState, now time.Time) {
	c.revoked.Describe(state, now)
	if err := c.revoked.Check(c.files.Value().chains); err != nil {
		state.Warn(fmt.Sprintf("the other brokers refuse --peer-cert, because %v", err))
	}
	if i := slices.IndexFunc(c.shared, c.clients.IsClientCA); i >= 0 && len(c.names) == 0 {
		state.Warn(fmt.Sprintf("the client CA %q is also in the chain of --peer-cert, so a client "+
			"whose certificate is valid for a server can act as a broker; list the brokers in "+
			"--peer-names", c.shared[i].Subject))
	}
}

// watch closes an established connection once admit refuses its peer, until forget is called. An
// expiry closes nothing, because it would stop a cluster whose certificates expire together.
func (n *Network) watch(raw, conn net.Conn) (forget func()) {
	if encrypted, ok := conn.(*tls.Conn); ok {
		n.o.TLS.open.Add(raw, encrypted.ConnectionState(), func(cause error) {
			n.o.Logger.Warn("closing the connection of a peer whose certificate is refused",
				zap.Stringer("peer", raw.RemoteAddr()), zap.Error(cause))
			_ = raw.Close()
		})
		return func() { n.o.TLS.open.Remove(raw) }
	}
	return func() {}
}
