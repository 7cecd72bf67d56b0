package certs

import (
	"bytes"
	"crypto"
	"crypto/cipher"
	"crypto/des"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
)

// oidSHA1And3DES is the scheme of "openssl pkcs8 -v1 PBE-SHA1-3DES". Kafka's users have such keys,
// because older Java versions read no better scheme. Package pkcs8 lacks it.
const oidSHA1And3DES = "1.2.840.113549.1.12.1.3"

func isEncrypted(key *pem.Block) bool {
	return strings.Contains(key.Type+key.Headers["Proc-Type"], "ENCRYPTED")
}

// decryptKey returns the first key of a PEM text in the clear. It leaves any other text unchanged,
// for ParseKeyPair to judge.
func (p Passwords) decryptKey(text []byte) ([]byte, error) {
	blocks, _ := pemBlocks(text, "PRIVATE KEY", "pkey")
	if len(blocks) == 0 || !isEncrypted(blocks[0]) {
		return text, nil
	}
	decrypt := decryptPKCS8
	if blocks[0].Headers["Proc-Type"] != "" {
		decrypt = decryptLegacy
	}
	return p.try(func(password string) (_ []byte, err error) {
		defer recoverDamage(&err)
		if password == "" {
			return nil, errWrongPassword
		}
		key, err := decrypt(blocks[0], password)
		if err != nil {
			return nil, err
		}
		return encodeKey(key)
	})
}

func unsupportedKey(err error) error {
	return fmt.Errorf("has an encrypted key that cannot be read (%w); encrypt it again with: "+
		"openssl pkey -in FILE -aes256 -out NEW.pem", err)
}

// decryptLegacy reads a key with the header DEK-Info.
func decryptLegacy(block *pem.Block, password string) (crypto.PrivateKey, error) {
	//nolint:staticcheck // The format is weak against an attacker who can submit files. None can.
	der, err := x509.DecryptPEMBlock(block, []byte(password))
	if err != nil && err != x509.IncorrectPasswordError { //nolint:errorlint // It is not wrapped.
		return nil, unsupportedKey(err)
	}
	return parseDecrypted(der)
}

// parseDecrypted takes a text that is no key for the result of a wrong password, because the
// formats have no checksum.
func parseDecrypted(der []byte) (crypto.PrivateKey, error) {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return nil, errWrongPassword
}

func decryptPKCS8(block *pem.Block, password string) (crypto.PrivateKey, error) {
	var old struct {
		Scheme struct {
			ID         asn1.ObjectIdentifier
			Parameters struct {
				Salt       []byte
				Iterations int
			}
		}
		Data []byte
	}
	_, err := asn1.Unmarshal(block.Bytes, &old)
	if err == nil && old.Scheme.ID.String() == oidSHA1And3DES {
		derive := func(purpose byte) []byte {
			return derivePKCS12(purpose, password, old.Scheme.Parameters.Salt,
				old.Scheme.Parameters.Iterations)
		}
		c, err := des.NewTripleDESCipher(derive(1)[:3*des.BlockSize])
		if err != nil {
			return nil, unsupportedKey(err)
		}
		der := make([]byte, len(old.Data))
		cipher.NewCBCDecrypter(c, derive(2)[:des.BlockSize]).CryptBlocks(der, old.Data)
		return parseDecrypted(der) // The parser ignores the padding.
	}
	key, _, err := pkcs8.ParsePrivateKey(block.Bytes, []byte(password))
	switch {
	case err == nil:
		return key, nil
	case strings.Contains(err.Error(), "incorrect password"): // The package exports no errors.
		return nil, errWrongPassword
	}
	return nil, unsupportedKey(err)
}

// derivePKCS12 returns two SHA-1 blocks of the key derivation in appendix B.2 of RFC 7292.
func derivePKCS12(purpose byte, password string, salt []byte, iterations int) (out []byte) {
	const size = sha1.BlockSize
	fill := func(b []byte) []byte { return bytes.Repeat(b, size)[:(len(b)+size-1)/size*size] }
	var wide []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		wide = binary.BigEndian.AppendUint16(wide, unit)
	}
	input := slices.Concat(fill(salt), fill(wide))
	for range 2 {
		sum := sha1.Sum(slices.Concat(fill([]byte{purpose}), input))
		for range iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		addend := fill(sum[:])
		for block := range slices.Chunk(input, size) {
			for i, carry := size-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(addend[i])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return out
}
