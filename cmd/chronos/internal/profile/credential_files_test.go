package profile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeyStoresAndEncryptedKeys(t *testing.T) {
	const dir = "../../../../kafkaproto/certs/testdata/"
	passwords := filepath.Join(t.TempDir(), "passwords")
	if err := os.WriteFile(passwords, []byte("changeit\ngeheim ä1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, s := range []Security{
		{CA: dir + "keytool-trust.p12", Cert: dir + "openssl.p12"},
		{CA: dir + "ca.crt", Cert: dir + "ec.crt", Key: dir + "pkcs8.key"},
	} {
		if _, err := s.TLSConfig(); err == nil || !strings.Contains(err.Error(), "--cert-password-file") {
			t.Errorf("%+v without a password: %v", s, err)
		}
		s.CertPasswordFile = passwords
		config, err := s.TLSConfig()
		if err != nil {
			t.Fatal(err)
		}
		if pair, _ := config.GetClientCertificate(nil); pair.Leaf.Subject.CommonName != "ec" || config.RootCAs == nil {
			t.Errorf("%+v presents %s", s, pair.Leaf.Subject)
		}
	}
}
