package peer

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// loadTLS builds a mutual TLS 1.3 configuration from three PEM files: this broker's certificate
// followed by any intermediates, its key, and one or more CA certificates. It accepts any
// certificate that chains to one of the CAs, so the caller adds Certificates.admit. The dialer also
// verifies the host name. An error names the flag of the invalid file.
func loadTLS(cert, key, ca []byte, now time.Time) (*credentials, certs.State, error) {
	pair, chain, err := certs.ParseKeyPair("--peer-cert", cert, "--peer-key", key)
	if err != nil {
		return nil, certs.State{}, err
	}
	authorities, err := certs.ParseCertificates(ca)
	if err != nil {
		return nil, certs.State{}, fmt.Errorf("--peer-ca %w", err)
	}
	verified, err := checkChain(chain, authorities, now)
	if err != nil {
		return nil, certs.State{}, err
	}
	pool := certs.Pool(authorities)
	config := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{pair},
		RootCAs:      pool,
		ClientCAs:    pool,
		ClientAuth:   tls.RequireAndVerifyClientCert,
		// Connections are long-lived, and each one must present its certificate.
		SessionTicketsDisabled: true,
		// Small first records help browsers; here they would only cost system calls.
		DynamicRecordSizingDisabled: true,
	}
	loaded := &credentials{config, authorities, verified, slices.Concat(verified...)}
	return loaded, expiryOf(verified), nil
}

// checkChain detects problems for which other brokers would reject this broker's certificate. It
// returns the verified chains.
func checkChain(
	chain, authorities []*x509.Certificate, now time.Time,
) ([][]*x509.Certificate, error) {
	leaf := chain[0]
	o := x509.VerifyOptions{
		Roots: certs.Pool(authorities), Intermediates: certs.Pool(chain[1:]), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	verified, err := leaf.Verify(o)
	if err != nil {
		// An expired certificate matters only if no path avoids it.
		for _, c := range chain {
			if err := certs.CheckDates("--peer-cert", c, now); err != nil {
				return nil, err
			}
		}
		for _, c := range authorities {
			dates := certs.CheckDates("--peer-ca", c, now)
			if dates != nil && chain[len(chain)-1].CheckSignatureFrom(c) == nil {
				return nil, dates
			}
		}
		return nil, fmt.Errorf("--peer-cert is not signed by --peer-ca (%w); give the certificate "+
			"of its issuer %q as --peer-ca, or append the intermediate ones to --peer-cert", err,
			leaf.Issuer)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		o.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := leaf.Verify(o); err != nil {
			return nil, fmt.Errorf("--peer-cert must be valid for both server and client authentication "+
				"(%w); issue it with extendedKeyUsage=serverAuth,clientAuth", err)
		}
	}
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		return nil, errors.New("--peer-cert names no host; issue it with a subjectAltName for the " +
			"host name or IP address at which the other brokers dial this one")
	}
	return verified, nil
}
