package certs

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"software.sslmate.com/src/go-pkcs12"
)

// This file converts key stores and encrypted keys to plain PEM, which the rest of the package
// reads. Its errors are worded to follow the name of a file.

// passwordsMax limits the lines of a password file, each of which costs a key derivation.
const passwordsMax = 16

var errWrongPassword = errors.New("wrong password")

// Passwords open PKCS #12 files and encrypted keys.
type Passwords struct {
	Flag string // that names the password file
	// Text has one password on each line, and all are tried. A key store and a trust store can thus
	// have different passwords, and a new password can be added before its file arrives.
	Text []byte
}

// try calls open with each password, until its error is not errWrongPassword. The empty password
// comes first.
func (p Passwords) try(open func(password string) ([]byte, error)) ([]byte, error) {
	lines := strings.FieldsFunc(string(p.Text), func(r rune) bool { return r == '\r' || r == '\n' })
	if len(lines) > passwordsMax {
		return nil, fmt.Errorf("cannot be opened, because %s has more than %d lines; write only "+
			"passwords into it", p.Flag, passwordsMax)
	}
	for _, password := range slices.Concat([]string{""}, lines) {
		if text, err := open(password); !errors.Is(err, errWrongPassword) {
			return text, err
		}
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("is encrypted; write its password into a file, and give that as %s",
			p.Flag)
	}
	return nil, fmt.Errorf("cannot be decrypted with a password of %s; write the right password on "+
		"a line of that file, without quotes or added spaces", p.Flag)
}

// OpenPair returns the PEM text of a certificate file and its key file, which may be one file. An
// error starts with the name of a file.
func (p Passwords) OpenPair(cert, key File) (certText, keyText []byte, err error) {
	if certText, err = p.open(cert, openKeyStore); err != nil {
		return nil, nil, err
	}
	if keyText = certText; !bytes.Equal(cert.Text, key.Text) {
		if keyText, err = p.open(key, openKeyStore); err != nil {
			return nil, nil, err
		}
	}
	if keyText, err = p.decryptKey(keyText); err != nil {
		return nil, nil, fmt.Errorf("%s %w", key.Name, err)
	}
	return certText, keyText, nil
}

// OpenAuthorities returns the PEM text of a file with CA certificates. An error starts with the
// name of the file.
func (p Passwords) OpenAuthorities(f File) ([]byte, error) { return p.open(f, openTrustStore) }

func (p Passwords) open(f File, openStore func([]byte, string) ([]byte, error)) ([]byte, error) {
	if bytes.HasPrefix(f.Text, []byte("\xfe\xed\xfe\xed")) ||
		bytes.HasPrefix(f.Text, []byte("\xce\xce\xce\xce")) {
		return nil, fmt.Errorf("%s is in Java's JKS or JCEKS format; convert it with: keytool "+
			"-importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12", f.Name)
	}
	if !isPKCS12(f.Text) {
		return f.Text, nil
	}
	text, err := p.try(func(password string) (_ []byte, err error) {
		defer recoverDamage(&err)
		return openStore(f.Text, password)
	})
	if err != nil {
		return nil, fmt.Errorf("%s %w", f.Name, err)
	}
	return text, nil
}

// recoverDamage keeps a damaged file from ending the process at a reload. The decryption libraries
// pass lengths from the file to ciphers, which panic if those are wrong.
func recoverDamage(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("is damaged (%v); copy it again", cause)
	}
}

// isPKCS12 reports whether data starts with an ASN.1 sequence whose first element is the version 3.
func isPKCS12(data []byte) bool {
	if len(data) < 2 || data[0] != 0x30 {
		return false
	}
	header := 2
	if data[1] > 0x80 {
		header += int(data[1] - 0x80)
	}
	return bytes.HasPrefix(data[min(header, len(data)):], []byte{2, 1, 3, 0x30})
}

func openKeyStore(data []byte, password string) ([]byte, error) {
	key, first, others, err := pkcs12.DecodeChain(data, password)
	if err != nil {
		return nil, storeError(err, "give a whole key store with exactly one key, or convert it with: "+
			"openssl pkcs12 -in FILE -nodes -out FILE.pem")
	}
	text, err := encodeKey(key)
	return slices.Concat(text, encodeChain(append(others, first))), err
}

// openTrustStore refuses a key store, because the issuers of its key would become trusted.
func openTrustStore(data []byte, password string) ([]byte, error) {
	authorities, err := pkcs12.DecodeTrustStore(data, password)
	if err == nil {
		return encodeChain(authorities), nil
	}
	return nil, storeError(err, "give a whole trust store that has no key and whose certificates "+
		"keytool has imported, or take the CA certificates from: openssl pkcs12 -in FILE -nokeys")
}

func storeError(err error, remedy string) error {
	if errors.Is(err, pkcs12.ErrIncorrectPassword) || errors.Is(err, pkcs12.ErrDecryption) {
		return errWrongPassword
	}
	return fmt.Errorf("is a PKCS #12 file that cannot be used (%w); %s", err, remedy)
}

func encodeKey(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("has an unsupported key (%w); use RSA, ECDSA or Ed25519", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}
