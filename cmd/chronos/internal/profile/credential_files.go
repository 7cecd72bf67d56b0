package profile

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// readText returns the text of a credential as UTF-8, without a byte order mark.
func readText(in io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(in, fileBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(data) > fileBytesMax {
		return nil, fmt.Errorf("the file is larger than %s", flagvalue.FormatSize(fileBytesMax))
	}
	return bom.Decode(data), nil
}

func readFile[T any](path string, read func(io.Reader) (T, error)) (value T, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return value, err
	}
	defer func() { _ = f.Close() }() // The file is only read.
	if value, err = read(f); err != nil {
		return value, fmt.Errorf("read %s: %w", path, err)
	}
	return value, nil
}

// ReadTextFile returns the text of a small file as UTF-8, without a byte order mark.
func ReadTextFile(path string) ([]byte, error) { return readFile(path, readText) }

// ReadSecret reads a password or a token, by the rules of the server's --admin-password-file.
func ReadSecret(in io.Reader) (string, error) {
	data, err := readText(in)
	if err != nil {
		return "", err
	}
	secret, err := auth.ParsePasswordFile(data)
	if err != nil {
		return "", fmt.Errorf("the file %w", err)
	}
	return secret, nil
}

// ReadSecretFile is like ReadSecret, for a file.
func ReadSecretFile(path string) (string, error) { return readFile(path, ReadSecret) }

// TLSConfig reads the CA certificate and the client certificate.
func (s *Security) TLSConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	passwords := certs.Passwords{Flag: "--cert-password-file"}
	if s.CertPasswordFile != "" {
		var err error
		passwords.Text, err = ReadTextFile(s.CertPasswordFile)
		if err != nil {
			return nil, err
		}
	}
	if s.CA != "" {
		text, err := ReadTextFile(s.CA)
		if err == nil {
			text, err = passwords.OpenAuthorities(certs.File{Name: "--ca " + s.CA, Text: text})
		}
		if err != nil {
			return nil, err
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s has no certificate in PEM format; --ca must name a file "+
				"such as the ca.crt of chronos secure", s.CA)
		}
	}
	if s.Cert == "" {
		return config, nil
	}
	pair, err := s.keyPair(passwords)
	if err != nil {
		return nil, err
	}
	// With config.Certificates, the certificate of another CA would be left out, and an HTTP request
	// would silently become anonymous.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &pair, nil
	}
	return config, nil
}

func (s *Security) keyPair(passwords certs.Passwords) (pair tls.Certificate, err error) {
	cert, key := certs.File{Name: "--cert " + s.Cert}, certs.File{Name: "--cert-key " + s.Key}
	cert.Text, err = ReadTextFile(s.Cert)
	if err != nil {
		return pair, err
	}
	if s.Key == "" {
		key = certs.File{Name: cert.Name + ", without --cert-key,", Text: cert.Text}
	} else {
		key.Text, err = ReadTextFile(s.Key)
		if err != nil {
			return pair, err
		}
	}
	certText, keyText, err := passwords.OpenPair(cert, key)
	if err != nil {
		return pair, err
	}
	pair, _, err = certs.ParseKeyPair(cert.Name, certText, key.Name, keyText)
	return pair, err
}

// prepare checks the settings of chronos profile set and their files. It does not read the token
// file, which another program may write later.
func (s *Security) prepare() error {
	dir, err := os.Getwd()
	if err := cmp.Or(err, s.check()); err != nil {
		return err
	}
	s.resolvePaths(dir)
	if _, err := s.TLSConfig(); err != nil || s.PasswordFile == "" {
		return err
	}
	_, err = ReadSecretFile(s.PasswordFile)
	return err
}
