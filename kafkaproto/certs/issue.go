package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"regexp"
	"time"
)

// backdate makes a new certificate valid on machines whose clocks are behind.
const backdate = time.Hour

var hostName = regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`)

// Pair is a certificate and its unencrypted PKCS #8 key, both in PEM format.
type Pair struct{ Cert, Key []byte }

// TLS parses the pair for use in a tls.Config.
func (p Pair) TLS() (tls.Certificate, error) { return tls.X509KeyPair(p.Cert, p.Key) }

// Usage says which side of a connection may present a certificate.
type Usage int

// The usages. A broker both dials and accepts connections to its peers.
const (
	Server Usage = 1 << iota
	Client
	Peer = Server | Client
)

// Request describes a certificate to issue.
type Request struct {
	Usage    Usage
	Name     string   // the subject's common name
	Hosts    []string // host names and IP addresses; required for Server and Peer
	Now      time.Time
	ValidFor time.Duration // shortened if the authority expires earlier
}

// Authority is a certificate authority (CA) with its key.
type Authority struct {
	Pair
	certificate *x509.Certificate
	key         crypto.PrivateKey
}

// NewAuthority creates a self-signed CA with the given common name.
func NewAuthority(name string, now time.Time, validFor time.Duration) (*Authority, error) {
	pair, err := create(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-backdate), NotAfter: now.Add(validFor),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, nil)
	if err != nil {
		return nil, err
	}
	return LoadAuthority(pair.Cert, pair.Key)
}

// LoadAuthority parses the PEM certificate and key of a CA.
func LoadAuthority(cert, key []byte) (*Authority, error) {
	pair, chain, err := ParseKeyPair("the CA certificate file", cert, "the CA key file", key)
	if err != nil {
		return nil, err
	}
	if !chain[0].IsCA {
		return nil, fmt.Errorf("the certificate %q is not a CA certificate, so it cannot sign others",
			chain[0].Subject)
	}
	return &Authority{Pair{cert, key}, chain[0], pair.PrivateKey}, nil
}

// Pool returns a pool that trusts only this authority.
func (a *Authority) Pool() *x509.CertPool { return Pool([]*x509.Certificate{a.certificate}) }

// Issue creates a key and a certificate for it.
func (a *Authority) Issue(r Request) (Pair, error) {
	switch {
	case r.Name == "" || r.Usage&Peer == 0:
		return Pair{}, errors.New("a certificate needs a name and a usage")
	case r.Usage&Server != 0 && len(r.Hosts) == 0:
		return Pair{}, errors.New("a server certificate needs a host name or an IP address")
	}
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: r.Name}, KeyUsage: x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
	}
	if err := a.setValidity(c, r.Now, r.ValidFor); err != nil {
		return Pair{}, err
	}
	if r.Usage&Server != 0 {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if r.Usage&Client != 0 {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	for _, host := range r.Hosts {
		switch ip := net.ParseIP(host); {
		case ip != nil:
			c.IPAddresses = append(c.IPAddresses, ip)
		case hostName.MatchString(host):
			c.DNSNames = append(c.DNSNames, host)
		default:
			return Pair{}, fmt.Errorf("%q is not a host name or an IP address; give the host without a "+
				"scheme or a port", host)
		}
	}
	return create(c, a)
}

// Renew returns a new PEM certificate with the key, subject, hosts and usage of cert, which this
// authority must have issued. cert may have expired.
func (a *Authority) Renew(cert []byte, now time.Time, validFor time.Duration) ([]byte, error) {
	chain, err := ParseCertificates(cert)
	if err != nil {
		return nil, fmt.Errorf("the certificate file %w", err)
	}
	c := chain[0]
	if err := c.CheckSignatureFrom(a.certificate); err != nil {
		return nil, fmt.Errorf("the certificate %q was not issued by %q: %w", c.Subject,
			a.certificate.Subject, err)
	}
	if err := a.setValidity(c, now, validFor); err != nil {
		return nil, err
	}
	c.SerialNumber = nil // Signing picks a random number.
	return a.sign(c, c.PublicKey)
}

func (a *Authority) setValidity(c *x509.Certificate, now time.Time, validFor time.Duration) error {
	if now.After(a.certificate.NotAfter) {
		return CheckDates("the CA certificate file", a.certificate, now)
	}
	c.NotBefore, c.NotAfter = now.Add(-backdate), now.Add(validFor)
	if c.NotAfter.After(a.certificate.NotAfter) {
		c.NotAfter = a.certificate.NotAfter
	}
	return nil
}

func (a *Authority) sign(c *x509.Certificate, key crypto.PublicKey) ([]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, c, a.certificate, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate %q: %w", c.Subject, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

// create generates a key and signs its certificate. The certificate is self-signed if issuer is
// nil. Every Kafka client supports P-256, and its handshakes cost the server far less than RSA's.
func create(c *x509.Certificate, issuer *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("generate a key: %w", err)
	}
	if issuer == nil {
		issuer = &Authority{certificate: c, key: key}
	}
	cert, err := issuer.sign(c, key.Public())
	if err != nil {
		return Pair{}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encode a key: %w", err)
	}
	return Pair{cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})}, nil
}
