package faults

import (
	"crypto/ed25519"
	crand "crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// certificates creates a CA and a certificate for each broker, and returns the peer TLS flags.
func (w *world) certificates() []string {
	dir := w.TempDir()
	write := func(name, kind string, der []byte, err error) {
		w.must(err)
		w.must(os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	authority := &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	public, signer, err := ed25519.GenerateKey(nil)
	w.must(err)
	der, err := x509.CreateCertificate(crand.Reader, authority, authority, public, signer)
	write("ca", "CERTIFICATE", der, err)
	for _, node := range nodes {
		public, private, err := ed25519.GenerateKey(nil)
		w.must(err)
		der, err := x509.CreateCertificate(crand.Reader, &x509.Certificate{
			Subject: pkix.Name{CommonName: fmt.Sprint("broker ", node)}, NotBefore: from, NotAfter: until,
			IPAddresses: []net.IP{net.ParseIP(w.network.Host(node))}, KeyUsage: x509.KeyUsageDigitalSignature,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}, authority, public, signer)
		write(fmt.Sprint("cert", node), "CERTIFICATE", der, err)
		der, err = x509.MarshalPKCS8PrivateKey(private)
		write(fmt.Sprint("key", node), "PRIVATE KEY", der, err)
	}
	return []string{"--peer-ca", dir + "/ca", "--peer-cert", dir + "/cert{n}", "--peer-key", dir + "/key{n}"}
}
