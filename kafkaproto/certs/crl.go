package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
)

const (
	oidDeltaCRL       = "2.5.29.27"
	oidAuthorityKeyID = "2.5.29.35"
)

// crl is one certificate revocation list.
type crl struct {
	// signed has the deprecated type, because x509.ParseRevocationList refuses version 1, which
	// "openssl ca -gencrl" writes by default.
	signed        *pkix.CertificateList
	issuer, keyID []byte // in DER; keyID may be empty
	serials       map[string]bool

	// signer is the CA whose signature has been verified. It is nil until a chain shows an
	// intermediate CA that no file has. A list without a signer revokes nothing.
	signer atomic.Pointer[x509.Certificate]
	// isDoubted means that a CA with the issuer's name has not signed the list.
	isDoubted atomic.Bool
}

// parseCRLs returns the lists of a PEM or DER file. An error is worded to follow the file's name.
func parseCRLs(text []byte) (all []*crl, _ error) {
	encoded := [][]byte{text}
	if !isDER(text) {
		blocks, err := pemBlocks(text, "X509 CRL", "crl")
		if err != nil {
			return nil, err
		}
		encoded = nil
		for _, block := range blocks {
			encoded = append(encoded, block.Bytes)
		}
	}
	for _, rest := range encoded {
		for isFirst := true; isFirst || len(rest) > 0; isFirst = false {
			l := &crl{}
			var err error
			if rest, err = l.parse(rest); err != nil {
				return nil, fmt.Errorf("has a revocation list, number %d, that cannot be used (%w); copy "+
					"the CA's complete list again", len(all)+1, err)
			}
			all = append(all, l)
		}
	}
	return all, nil
}

func (l *crl) parse(der []byte) (rest []byte, err error) {
	l.signed = &pkix.CertificateList{}
	if rest, err = asn1.Unmarshal(der, l.signed); err != nil {
		return nil, errors.New("it is damaged, or is no revocation list")
	}
	var start struct {
		Version           int `asn1:"optional"`
		Algorithm, Issuer asn1.RawValue
	}
	content := &l.signed.TBSCertList
	if _, err := asn1.Unmarshal(content.Raw, &start); err != nil {
		return nil, err
	}
	l.issuer, l.serials = start.Issuer.FullBytes, map[string]bool{}
	for _, e := range content.Extensions {
		switch e.Id.String() {
		case oidDeltaCRL:
			return nil, errors.New("it is a delta CRL")
		case oidAuthorityKeyID:
			var id struct {
				Key []byte `asn1:"optional,tag:0"`
			}
			_, _ = asn1.Unmarshal(e.Value, &id) // The ID is optional.
			l.keyID = id.Key
		}
	}
	for _, entry := range content.RevokedCertificates {
		if slices.ContainsFunc(entry.Extensions, func(e pkix.Extension) bool { return e.Critical }) {
			return nil, errors.New("it is an indirect CRL")
		}
		l.serials[entry.SerialNumber.Text(16)] = true
	}
	content.RevokedCertificates = nil // The signature covers content.Raw.
	return rest, nil
}

func (l *crl) issuerName() string { return l.signed.TBSCertList.Issuer.String() }

// hasIssuerOf reports whether both lists claim the same CA. A CA may have several keys.
func (l *crl) hasIssuerOf(other *crl) bool {
	isKeyOpen := len(l.keyID) == 0 || len(other.keyID) == 0
	return bytes.Equal(l.issuer, other.issuer) && (isKeyOpen || bytes.Equal(l.keyID, other.keyID))
}

// offer makes a trusted CA the signer, if the list has none and the CA has signed it.
func (l *crl) offer(ca *x509.Certificate) {
	if l.signer.Load() != nil || !bytes.Equal(l.issuer, ca.RawSubject) {
		return
	}
	if ca.CheckCRLSignature(l.signed) == nil { //nolint:staticcheck // See the field signed.
		l.signer.Store(ca)
	} else {
		l.isDoubted.Store(true)
	}
}

func (l *crl) isForged() bool { return l.isDoubted.Load() && l.signer.Load() == nil }

func (l *crl) revokes(c *x509.Certificate) bool {
	signer := l.signer.Load()
	if signer == nil || !bytes.Equal(l.issuer, c.RawIssuer) || !l.serials[c.SerialNumber.Text(16)] {
		return false
	}
	// A root that was made by hand may share its serial number with the first certificate it issues.
	return !haveOneKey(signer, c) &&
		signer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
