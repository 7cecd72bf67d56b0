package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// This file watches the authorities of --tls-client-ca, and keeps their clients off the peer port.

// inUseFor is how long a client CA counts as in use after a handshake. It allows for connections
// that last long, and for weekly jobs.
const inUseFor = 8 * 24 * time.Hour

// clientCA is one certificate of --tls-client-ca.
type clientCA struct {
	*x509.Certificate
	usedAt atomic.Int64 // Unix seconds of the last handshake that has relied on it
}

func (c *clientCA) isInUse(now time.Time) bool {
	return now.Before(time.Unix(c.usedAt.Load(), 0).Add(inUseFor))
}

// track returns the authorities with what is known of their use, which survives a reload.
func (s *Store) track(authorities []*x509.Certificate) (all []*clientCA) {
	for _, c := range authorities {
		ca := s.find(c)
		if ca == nil {
			ca = &clientCA{Certificate: c}
		}
		all = append(all, ca)
	}
	return all
}

// find returns the client CA in use that equals c, or nil.
func (s *Store) find(c *x509.Certificate) *clientCA {
	if s.files == nil {
		return nil
	}
	all := s.files.Value().clientCAs
	if i := slices.IndexFunc(all, func(ca *clientCA) bool { return ca.Equal(c) }); i >= 0 {
		return all[i]
	}
	return nil
}

// admit refuses a revoked certificate, and records the CA on which a client relies. Of several,
// that is the last to expire.
func (s *Store) admit(state tls.ConnectionState) error {
	if err := s.revoked.Check(state.VerifiedChains); err != nil {
		return err
	}
	var roots []*x509.Certificate
	for _, chain := range state.VerifiedChains {
		roots = append(roots, chain[len(chain)-1])
	}
	if len(roots) == 0 {
		return nil
	}
	if ca := s.find(slices.MaxFunc(roots, byExpiry)); ca != nil {
		ca.usedAt.Store(s.o.Clock.Now().Unix())
	}
	return nil
}

func (s *Store) clientCAs() (all []*x509.Certificate) {
	for _, ca := range s.files.Value().clientCAs {
		all = append(all, ca.Certificate)
	}
	return all
}

// IsClientCA reports whether a CA of --tls-client-ca has the key of c. s may be nil.
func (s *Store) IsClientCA(c *x509.Certificate) bool {
	return s != nil && HasKeyOf(s.clientCAs(), c)
}

func (s *Store) parseClientCA(
	file File, passwords Passwords, now time.Time,
) ([]*x509.Certificate, error) {
	text, err := passwords.OpenAuthorities(file)
	if err != nil {
		return nil, err
	}
	authorities, err := ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file.Name, err)
	}
	if err := checkSeparate(file.Name, authorities, s.peerCAs()); err != nil {
		return nil, err
	}
	if s.o.PeerChain != nil && s.files != nil { // At the start, package peer reports a shared CA.
		if err := checkOutside(file.Name, authorities, s.o.PeerChain()); err != nil {
			return nil, err
		}
	}
	isValid := func(c *x509.Certificate) bool { return CheckDates(file.Name, c, now) == nil }
	if !slices.ContainsFunc(authorities, isValid) {
		return nil, CheckDates(file.Name, authorities[0], now)
	}
	return authorities, nil
}

// CheckPeerCAs returns an error if peerCAs would accept the certificates of clients. s may be nil.
func (s *Store) CheckPeerCAs(peerCAs []*x509.Certificate) error {
	if s == nil {
		return nil
	}
	return checkSeparate("--tls-client-ca", s.clientCAs(), peerCAs)
}

func checkSeparate(name string, clientCAs, peerCAs []*x509.Certificate) error {
	for _, c := range clientCAs {
		for _, peerCA := range peerCAs {
			if haveOneKey(c, peerCA) || c.CheckSignatureFrom(peerCA) == nil {
				return fmt.Errorf("%s has the authority %q, which --peer-ca also trusts, so every "+
					"client could act as a broker; use a separate authority for --peer-ca", name, c.Subject)
			}
		}
	}
	return nil
}

// CheckPeerChain returns an error if a client CA is among the certificates of a peer's verified
// chains. CheckPeerCAs cannot see one that lies several levels below --peer-ca. s may be nil.
func (s *Store) CheckPeerChain(chain []*x509.Certificate) error {
	if s == nil {
		return nil
	}
	return checkOutside("--tls-client-ca", s.clientCAs(), chain)
}

func checkOutside(name string, clientCAs, peerChain []*x509.Certificate) error {
	for _, c := range clientCAs {
		for _, link := range peerChain {
			if haveOneKey(c, link) {
				return fmt.Errorf("%s has the authority %q, which is in the chain of the peer certificate "+
					"%q, so every client could act as a broker; issue the brokers' certificates from a "+
					"separate authority", name, c.Subject, peerChain[0].Subject)
			}
		}
	}
	return nil
}

// HasKeyOf reports whether one of the certificates has the key of c.
func HasKeyOf(all []*x509.Certificate, c *x509.Certificate) bool {
	return slices.ContainsFunc(all, func(other *x509.Certificate) bool { return haveOneKey(other, c) })
}

// haveOneKey also recognizes a CA in a renewed or cross-signed certificate.
func haveOneKey(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
}
