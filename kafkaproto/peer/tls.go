package peer

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"
)

// loadTLS builds a mutual TLS 1.3 configuration from three PEM files: this broker's certificate
// followed by any intermediates, its key, and one or more CA certificates. Any certificate that
// chains to one of the CAs is accepted as a peer. The dialer also verifies the host name. An error
// names the flag of the invalid file.
func loadTLS(cert, key, ca []byte, now time.Time) (*CertificateState, error) {
	cert, key, ca = withoutBOM(cert), withoutBOM(key), withoutBOM(ca)
	chain, err := parseCertificates(cert)
	if err != nil {
		return nil, fmt.Errorf("--peer-cert %w", err)
	}
	if err := checkKey(key); err != nil {
		return nil, fmt.Errorf("--peer-key %w", err)
	}
	authorities, err := parseCertificates(ca)
	if err != nil {
		return nil, fmt.Errorf("--peer-ca %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("--peer-key is not the key of the first certificate in --peer-cert "+
			"(%w); give the key that the certificate was made for", err)
	}
	verified, err := checkChain(chain, authorities, now)
	if err != nil {
		return nil, err
	}
	state, pool := expiryOf(verified), poolOf(authorities)
	state.config = &tls.Config{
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
	return &state, nil
}

// withoutBOM removes the byte order mark before each PEM block. Concatenated files may have
// several.
func withoutBOM(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("\xef\xbb\xbf-----"), []byte("-----"))
}

// pemBlocks returns the blocks whose type ends in kind. tool is the openssl subcommand to suggest
// for converting DER. Errors from pemBlocks, parseCertificates and checkKey are worded to follow a
// flag name.
func pemBlocks(text []byte, kind, tool string) ([]*pem.Block, error) {
	var blocks []*pem.Block
	other := ""
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			blocks = append(blocks, block)
		} else {
			other = block.Type
		}
	}
	switch {
	case len(blocks) > 0:
		return blocks, nil
	case other != "":
		return nil, fmt.Errorf("holds a %s and no %s; check which file goes with which flag",
			other, kind)
	case len(text) > 1 && text[0] == 0x30 && (text[1] >= 0x80 || int(text[1]) == len(text)-2):
		return nil, fmt.Errorf("seems to be DER, not PEM; convert it with: "+
			"openssl %s -inform DER -in FILE -out FILE.pem", tool)
	default:
		return nil, fmt.Errorf("holds no complete PEM block; give a file with the lines -----BEGIN "+
			"%s----- and -----END %[1]s-----", kind)
	}
}

func parseCertificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := pemBlocks(text, "CERTIFICATE", "x509")
	if err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(blocks))
	for i, block := range blocks {
		if certs[i], err = x509.ParseCertificate(block.Bytes); err != nil {
			return nil, fmt.Errorf("has a certificate, number %d, that cannot be read (%w); "+
				"copy or issue it again", i+1, err)
		}
	}
	return certs, nil
}

func checkKey(text []byte) error {
	blocks, err := pemBlocks(text, "PRIVATE KEY", "pkey")
	if err != nil {
		return err
	}
	if strings.Contains(blocks[0].Type+blocks[0].Headers["Proc-Type"], "ENCRYPTED") {
		return errors.New("is encrypted; remove the passphrase with: " +
			"openssl pkey -in FILE -out PLAIN.pem")
	}
	return nil
}

// checkChain detects problems for which other brokers would reject this broker's certificate. It
// returns the verified chains.
func checkChain(
	chain, authorities []*x509.Certificate, now time.Time,
) ([][]*x509.Certificate, error) {
	for _, c := range chain {
		if err := checkDates("--peer-cert", c, now); err != nil {
			return nil, err
		}
	}
	leaf := chain[0]
	o := x509.VerifyOptions{
		Roots: poolOf(authorities), Intermediates: poolOf(chain[1:]), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	verified, err := leaf.Verify(o)
	if err != nil {
		for _, c := range authorities {
			dates := checkDates("--peer-ca", c, now)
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

func checkDates(flag string, c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return fmt.Errorf("%s has the certificate %q, which expired at %s; renew it",
			flag, c.Subject, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("%s has the certificate %q, which is not valid before %s; check the clock "+
			"of this machine", flag, c.Subject, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}
