package peer

import (
	"crypto/ed25519"
	crand "crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"strings"
	"testing"
	"time"
)

// identity is a certificate with its key.
type identity struct {
	parsed    *x509.Certificate
	private   ed25519.PrivateKey
	cert, key []byte
}

func block(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// issue makes a certificate for 127.0.0.1, self-signed if by is nil.
func (by *identity) issue(t testing.TB, change func(*x509.Certificate)) *identity {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: crand.Text()}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	if change != nil {
		change(c)
	}
	if by == nil {
		by = &identity{parsed: c, private: private}
	}
	der, err := x509.CreateCertificate(crand.Reader, c, by.parsed, public, by.private)
	check(t, err)
	parsed, err := x509.ParseCertificate(der)
	check(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	return &identity{parsed, private, block("CERTIFICATE", der), block("PRIVATE KEY", key)}
}

func signs(c *x509.Certificate)   { c.IsCA, c.BasicConstraintsValid = true, true }
func expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }

func newAuthority(t testing.TB) *identity { return (*identity)(nil).issue(t, signs) }

func (by *identity) config(t testing.TB, change func(*x509.Certificate)) *Certificates {
	t.Helper()
	id := by.issue(t, change)
	config, err := LoadCertificates(func() (Files, error) { return Files{id.cert, id.key, by.cert}, nil }, time.Now())
	check(t, err)
	return config
}

func TestLoadTLS(t *testing.T) {
	ca := newAuthority(t)
	good, old, middle := ca.issue(t, nil), ca.issue(t, expired), ca.issue(t, signs)
	below := middle.issue(t, nil)
	oldCA := (*identity)(nil).issue(t, func(c *x509.Certificate) { signs(c); expired(c) })
	orphan := oldCA.issue(t, nil)
	nameless := ca.issue(t, func(c *x509.Certificate) { c.IPAddresses = nil })
	server := ca.issue(t, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
	windows := func(b []byte) []byte { return []byte(strings.ReplaceAll(string(b), "\n", "\r\n")) }
	der, _ := pem.Decode(good.key)
	for _, c := range []struct {
		cert, key, ca []byte
		flag, want    string
	}{
		{windows(good.cert), windows(good.key), windows(ca.cert), "", ""},
		{append(below.cert, middle.cert...), below.key, ca.cert, "", ""},
		{good.parsed.Raw, good.key, ca.cert, "--peer-cert", "DER"},
		{good.cert, der.Bytes, ca.cert, "--peer-key", "DER"},
		{good.cert, good.key, nil, "--peer-ca", "no complete PEM"},
		{good.key, good.cert, ca.cert, "--peer-cert", "holds a PRIVATE KEY"},
		{good.cert, block("ENCRYPTED PRIVATE KEY", der.Bytes), ca.cert, "--peer-key", "encrypted"},
		{good.cert, old.key, ca.cert, "--peer-key", "not the key"},
		{old.cert, old.key, ca.cert, "--peer-cert", "expired"},
		{orphan.cert, orphan.key, oldCA.cert, "--peer-ca", "expired"},
		{good.cert, good.key, newAuthority(t).cert, "--peer-cert", "not signed"},
		{nameless.cert, nameless.key, ca.cert, "--peer-cert", "subjectAltName"},
		{server.cert, server.key, ca.cert, "--peer-cert", "clientAuth"},
	} {
		_, _, err := loadTLS(c.cert, c.key, c.ca, time.Now())
		if c.want == "" {
			check(t, err)
		} else if err == nil || !strings.HasPrefix(err.Error(), c.flag) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s and %q", err, c.flag, c.want)
		}
	}
}

func TestTLSRefusals(t *testing.T) {
	ca := newAuthority(t)
	good, foreign, outsider := ca.config(t, nil), newAuthority(t).config(t, nil), newAuthority(t).config(t, nil)
	outsider.config().RootCAs = good.config().RootCAs
	otherHost := ca.config(t, func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"b.invalid"} })
	for name, c := range map[string]struct {
		from, to         *Certificates
		dialer, acceptor string
	}{
		"other authority": {good, foreign, "unknown authority", "TLS failed"},
		"outsider":        {outsider, good, "TLS failed", "TLS failed"},
		"other host":      {good, otherHost, "127.0.0.1 because", "TLS failed"},
		"plain to TLS":    {nil, good, "peer uses TLS", "peer uses plaintext"},
		"TLS to plain":    {good, nil, "peer uses plaintext", "peer uses TLS"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := start(t, Options{TLS: c.from}), start(t, Options{TLS: c.to})
			a.sendText(b.addr, "secret")
			a.awaitLog(t, "warn", b.addr, c.dialer)
			b.awaitLog(t, "warn", c.acceptor)
			if len(b.frames) > 0 || b.Stats().RefusedConnections != 1 {
				t.Errorf("%d frames, %+v", len(b.frames), b.Stats())
			}
		})
	}
}
