package certs

import (
	"bytes"
	"encoding/pem"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// toolFiles returns what testdata/generate.sh has written, with options whose clock fits the files.
func toolFiles() (files, Options) {
	disk := files{"pw": []byte("changeit\r\n\r\ngeheim ä1\n"), "wrong": []byte("change it\n")}
	for _, entry := range must(os.ReadDir("testdata")) {
		disk[entry.Name()] = must(os.ReadFile("testdata/" + entry.Name()))
	}
	o := disk.options()
	o.CertFiles, o.KeyFiles, o.ClientCAFile, o.PasswordFile = []string{"openssl.p12"}, nil, "ca.crt", "pw"
	o.Clock = clock.NewManual(must(ParseCertificates(disk["ca.crt"]))[0].NotBefore.Add(time.Hour))
	return disk, o
}

func TestFilesOfOpenSSLAndKeytool(t *testing.T) {
	testenv.Slow(t)
	disk, o := toolFiles()
	disk["both"] = slices.Concat(disk["pkcs8.key"], disk["ec.crt"])
	disk["cut.p12"] = disk["openssl.p12"][:900]
	disk["ber.p12"] = slices.Concat([]byte{0x30, 0x80}, disk["openssl.p12"][4:], []byte{0, 0})
	key, _ := pem.Decode(disk["pkcs8.key"])
	key.Bytes[len(key.Bytes)-145]-- // The ciphertext loses a byte, and is then no multiple of the block size.
	disk["cut.key"] = pem.EncodeToMemory(key)
	for _, c := range []struct{ cert, key, ca, passwords, want string }{
		{"openssl.p12", "", "keytool-trust.p12", "pw", ""},
		{"openssl-legacy.p12", "openssl-legacy.p12", "keytool-trust-legacy.p12", "pw", ""},
		{"openssl-empty.p12", "", "ca.crt", "", ""},
		{"keytool.p12", "", "ca.crt", "pw", ""},
		{"keytool-legacy.p12", "", "ca.crt", "pw", ""},
		{"ec.crt", "openssl.p12", "ca.crt", "pw", ""},
		{"both", "", "ca.crt", "pw", ""},
		{"ec.crt", "pkcs8-scrypt.key", "ca.crt", "pw", ""},
		{"rsa.crt", "pkcs8-3des.key", "ca.crt", "pw", ""},
		{"rsa.crt", "legacy-rsa.key", "ca.crt", "pw", ""},
		{"ec.crt", "legacy-ec.key", "ca.crt", "pw", ""},

		{"openssl.p12", "", "ca.crt", "", "--tls-cert openssl.p12 is encrypted; write its password"},
		{"ec.crt", "pkcs8.key", "ca.crt", "", "give that as --tls-password-file"},
		{"keytool.p12", "", "ca.crt", "wrong", "cannot be decrypted with a password of --tls-password-file"},
		{"ec.crt", "pkcs8.key", "ca.crt", "wrong", "--tls-key pkcs8.key cannot be decrypted"},
		{"rsa.crt", "pkcs8-3des.key", "ca.crt", "wrong", "cannot be decrypted"},
		{"ec.crt", "legacy-ec.key", "ca.crt", "wrong", "cannot be decrypted"},
		{"openssl.p12", "", "ca.crt", "generate.sh", "more than 16 lines"},
		{"keytool.jks", "", "ca.crt", "pw", "keytool -importkeystore"},
		{"openssl.p12", "", "keytool.jks", "pw", "--tls-client-ca keytool.jks is in Java's JKS"},
		{"keytool-trust.p12", "", "ca.crt", "pw", "exactly one key"},
		{"openssl.p12", "", "keytool.p12", "pw", "trust store that has no key"},
		{"openssl.p12", "", "openssl-nokeys.p12", "pw", "openssl pkcs12 -in FILE -nokeys"},
		{"ec.crt", "pkcs8-camellia.key", "ca.crt", "pw", "encrypt it again"},
		{"ec.crt", "", "ca.crt", "", "without --tls-key, holds a CERTIFICATE and no PRIVATE KEY"},
		{"ber.p12", "", "ca.crt", "pw", "openssl pkcs12 -in FILE -nodes"},
		{"openssl-nomac.p12", "", "ca.crt", "pw", "openssl pkcs12 -in FILE -nodes"},
		{"openssl-sha384.p12", "", "ca.crt", "pw", "openssl pkcs12 -in FILE -nodes"},
		{"ec.crt", "pkcs8-sha512.key", "ca.crt", "pw", "encrypt it again"},
		{"cut.p12", "", "ca.crt", "pw", "give a whole key store"},
		{"ec.crt", "cut.key", "ca.crt", "pw", "is damaged"},
	} {
		o.CertFiles, o.KeyFiles, o.ClientCAFile, o.PasswordFile = []string{c.cert}, nil, c.ca, c.passwords
		if c.key != "" {
			o.KeyFiles = []string{c.key}
		}
		switch s, err := Open(o); {
		case c.want != "":
			wantError(t, err, c.want)
		case err != nil || !s.Covers("127.0.0.1") || s.State().Authorities[0].Name != "CN=ca":
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAReloadReadsThePasswords(t *testing.T) {
	disk, o := toolFiles()
	disk["pw"] = []byte("geheim ä1")
	s := must(Open(o))
	disk["openssl.p12"] = disk["keytool.p12"]
	isRenewed := func() bool {
		s.Reload()
		return bytes.Equal(encodeChain(s.files.Value().chains[0].sent[:1]), disk["rsa.crt"])
	}
	if isRenewed() {
		t.Fatal("a key store was opened without its password")
	}
	wantError(t, s.State().ReloadErr, "cannot be decrypted")
	disk["pw"] = []byte("changeit")
	if !isRenewed() || s.State().ReloadErr != nil {
		t.Errorf("the new password is not used: %v", s.State().ReloadErr)
	}
}

func TestRevocationListsOfOpenSSL(t *testing.T) {
	disk, o := toolFiles()
	chainsOf := func(name string) [][]*certificate {
		return [][]*certificate{must(ParseCertificates(slices.Concat(disk[name], disk["ca.crt"])))}
	}
	for _, name := range []string{"version1.crl", "version2.der"} {
		o.CRLFiles = []string{name}
		s := must(Open(o))
		wantError(t, s.revoked.Check(chainsOf("ec.crt")), `"CN=ec" (serial 1) is revoked by --tls-crl`)
		if err := s.revoked.Check(chainsOf("rsa.crt")); err != nil { // The CA also has the serial 1.
			t.Errorf("%s: %v", name, err)
		}
	}
}
