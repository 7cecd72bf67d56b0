package integration

import (
	"bufio"
	"crypto"
	"crypto/ed25519"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// companyCA writes the binary files that a company's PKI hands out.
type companyCA struct {
	t    *testing.T
	dir  string
	pair tls.Certificate
}

func newCompanyCA(t *testing.T) *companyCA {
	authority, err := certs.NewAuthority("company", time.Now(), 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ca := &companyCA{t: t, dir: t.TempDir()}
	ca.pair, err = authority.TLS()
	if err != nil {
		t.Fatal(err)
	}
	store, err := pkcs12.LegacyDES.EncodeTrustStore([]*x509.Certificate{ca.pair.Leaf}, "trust")
	ca.write("trust.p12", store, err)
	ca.write("passwords", []byte("other\r\ntrust\r\n"), nil)
	ca.revoke(0)
	return ca
}

func (ca *companyCA) path(name string) string { return filepath.Join(ca.dir, name) }

func (ca *companyCA) write(name string, data []byte, err error) {
	ca.t.Helper()
	if err = errors.Join(err, os.WriteFile(ca.path(name), data, 0o600)); err != nil {
		ca.t.Fatal(err)
	}
}

// issue returns a certificate with a SPIFFE ID and no subject.
func (ca *companyCA) issue(name string, serial int64) tls.Certificate {
	public, key, _ := ed25519.GenerateKey(nil) // The system's randomness does not fail.
	der, err := x509.CreateCertificate(cryptorand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(serial), NotBefore: ca.pair.Leaf.NotBefore, NotAfter: ca.pair.Leaf.NotAfter,
		URIs: []*url.URL{{Scheme: "spiffe", Host: "example", Path: "/" + name}},
	}, ca.pair.Leaf, public, ca.pair.PrivateKey)
	if err != nil {
		ca.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func (ca *companyCA) revoke(serial int64) {
	der, err := x509.CreateRevocationList(cryptorand.Reader, &x509.RevocationList{
		Number: big.NewInt(serial), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()}},
	}, ca.pair.Leaf, ca.pair.PrivateKey.(crypto.Signer))
	ca.write("list.crl", der, err)
}

func TestARevocationEndsOpenConnections(t *testing.T) {
	harness.Parallel(t)
	sec, ca := harness.NewSecurity(t), newCompanyCA(t)
	leaked, other := sec.TLS(), sec.TLS()
	leaked.Certificates, other.Certificates = []tls.Certificate{ca.issue("leaked", 7)}, []tls.Certificate{ca.issue("other", 8)}
	s := sec.Start("--listeners", "mtls=ssl://{mtls}", "--tls-client-ca", ca.path("trust.p12"),
		"--tls-password-file", ca.path("passwords"), "--tls-crl", ca.path("list.crl"), "--tls-principal", "spiffe",
		"--tls-min-version", "TLSv1.3")
	var open []net.Conn
	for _, addr := range []string{s.ListenerAddr("mtls"), s.HTTPAddr()} {
		old := leaked.Clone()
		old.MaxVersion = tls.VersionTLS12
		if _, err := tls.Dial("tcp", addr, old); err == nil || !strings.Contains(err.Error(), "protocol version") {
			t.Errorf("TLS 1.2 at %s: %v", addr, err)
		}
		conn, err := tls.Dial("tcp", addr, leaked)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		open = append(open, conn)
	}
	if _, err := io.WriteString(open[1], "GET /v1/session HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(open[1]), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); !strings.Contains(string(body), "User:spiffe://example/leaked") {
		t.Errorf("the session before the revocation: %s, %v", body, err)
	}
	ca.revoke(7)
	for i, conn := range open {
		_ = conn.SetDeadline(time.Now().Add(30 * time.Second)) // less than the idle timeouts
		if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("connection %d stays open", i)
		}
	}
	awaitLog(t, s, "(serial 7) is revoked by --tls-crl")
	ping := func(config *tls.Config) error {
		return newClient(t, s.ListenerAddr("mtls"), harness.DialTLS(config)).Ping(testContext(t))
	}
	if leakedErr, err := ping(leaked), ping(other); leakedErr == nil || err != nil {
		t.Errorf("the revoked certificate gets %v, and the other %v", leakedErr, err)
	}
	for _, name := range []string{"chronos_ca_expiry_timestamp_seconds", "chronos_crl_next_update_timestamp_seconds"} {
		if at, err := s.Metrics().Sum(name); at < float64(time.Now().Unix()) {
			t.Errorf("%s is %v: %v", name, at, err)
		}
	}
	ca.write("list.crl", []byte("<html>Not Found</html>"), nil)
	awaitHealth(t, s, "the old revocation lists stay in use")
}
