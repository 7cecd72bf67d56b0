package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
)

// TLS holds the optional settings for the TLS of clients. Lists are kept as the text of their
// flags.
type TLS struct {
	PasswordFile, CRLs       string
	MinVersion, CipherSuites string
	Principal                string
}

// CRLFiles returns the paths in --tls-crl.
func (t *TLS) CRLFiles() []string { return splitAt(t.CRLs, ",") }

// Policy returns the permitted versions and cipher suites.
func (t *TLS) Policy() (certs.Policy, error) {
	return certs.ParsePolicy(t.MinVersion, t.CipherSuites)
}

// PrefersSPIFFE reports whether a SPIFFE ID names the user of a client certificate.
func (t *TLS) PrefersSPIFFE() bool { return t.Principal == "spiffe" }

func (s *Security) checkTLSOptions() error {
	t := &s.TLS
	for _, f := range []struct{ flag, value, needs, needed string }{
		{"--tls-password-file", t.PasswordFile, "--tls-cert", s.Certs},
		{"--tls-min-version", t.MinVersion, "--tls-cert", s.Certs},
		{"--tls-cipher-suites", t.CipherSuites, "--tls-cert", s.Certs},
		{"--tls-crl", t.CRLs, "--tls-client-ca", s.ClientCA},
		{"--tls-principal", t.Principal, "--tls-client-ca", s.ClientCA},
	} {
		if f.value != "" && f.needed == "" {
			return usage.Errorf("%s has no effect without %s; give that, or remove %[1]s", f.flag, f.needs)
		}
	}
	if _, err := t.Policy(); err != nil {
		return usage.Errorf("%v", err)
	}
	return nil
}

// PeerTLS holds the optional settings for the TLS between brokers.
type PeerTLS struct{ PasswordFile, CRLs, Names string }

// peerName matches a host name with an optional wildcard label, or a URI without a wildcard.
var peerName = regexp.MustCompile(`^((\*\.)?[\w-]+(\.[\w-]+)*\.?|[a-z]+://[^*]+)$`)

func (c *Cluster) checkTLS() error {
	switch {
	case (c.Cert == "") != (c.CA == ""), c.Key != "" && c.Cert == "":
		return usage.Errorf("--peer-cert, --peer-key and --peer-ca go together; give all three, or " +
			"omit only --peer-key if --peer-cert has the key")
	case c.TLS != PeerTLS{} && c.Cert == "":
		return usage.Errorf("--peer-password-file, --peer-crl and --peer-names have no effect without " +
			"--peer-cert; give peer certificates, or remove these flags")
	}
	for _, name := range splitList(c.TLS.Names) {
		_, err := netip.ParseAddr(strings.Trim(name, "[]"))
		if err != nil && !peerName.MatchString(name) {
			return usage.Errorf("--peer-names has %q; want a host name or an IP address without a port, "+
				"*.DOMAIN, or a URI", name)
		}
	}
	return nil
}

// LoadTLS loads the peer certificates. It returns nil if TLS is not configured.
func (c *Cluster) LoadTLS(now time.Time) (*peer.Certificates, error) {
	if c.Cert == "" {
		return nil, nil //nolint:nilnil // No certificates are no error.
	}
	certificates, err := peer.LoadCertificates(c.readTLS, now)
	if err == nil {
		err = certificates.PermitNames(splitList(c.TLS.Names))
	}
	if paths := splitAt(c.TLS.CRLs, ","); err == nil && len(paths) > 0 {
		err = certificates.UseRevocations(paths, readDecoded, now)
	}
	if err != nil {
		return nil, usage.Errorf("%v", err)
	}
	return certificates, nil
}

func (c *Cluster) readTLS() (files peer.Files, err error) {
	for i, file := range [][2]string{
		{"cert", c.Cert},
		{"key", cmp.Or(c.Key, c.Cert)},
		{"ca", c.CA},
		{"password-file", c.TLS.PasswordFile},
	} {
		if file[1] == "" {
			continue
		}
		files[i], err = readDecoded(file[1])
		if err != nil {
			return files, fmt.Errorf("--peer-%s: %w", file[0], err)
		}
	}
	return files, nil
}

// readDecoded converts text with a byte order mark to UTF-8. DER and PKCS #12 never start with one.
func readDecoded(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	return bom.Decode(data), err
}
