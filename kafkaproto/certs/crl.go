package certs

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
)

const (
	oidIssuerAltName     = "2.5.29.18"
	oidCRLNumber         = "2.5.29.20"
	oidDistributionPoint = "2.5.29.28"
	oidRSAPSS            = "1.2.840.113549.1.1.10"
	oidDeltaCRL          = "2.5.29.27"
	oidAuthorityKeyID    = "2.5.29.35"
)

// crl is one certificate revocation list.
type crl struct {
	// signed has the deprecated type, because x509.ParseRevocationList refuses version 1, which
	// "openssl ca -gencrl" writes by default.
	signed        *pkix.CertificateList
	issuer, keyID []byte // in DER; keyID may be empty
	file          string // for messages
	part          []byte // the issuing distribution point, if the CA divides its list
	serials       map[string]bool
	// flaw says why the list may mean more than this package understands, or is empty.
	flaw string

	// signer is the CA whose signature has been verified. It is nil until a chain shows an
	// intermediate CA that no file has. A list without a signer revokes nothing.
	signer atomic.Pointer[lineage]
	// isDoubted means that a CA which the list may name has not signed it.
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
		case oidDistributionPoint:
			l.part = e.Value
			if isIndirect(e.Value) {
				l.flaw = "is an indirect CRL"
			}
		case oidCRLNumber, oidIssuerAltName:
		default:
			if e.Critical {
				l.flaw = "has the unknown critical extension " + e.Id.String()
			}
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

// isIndirect reads the field indirectCRL of an issuing distribution point.
func isIndirect(point []byte) bool {
	var fields []asn1.RawValue
	_, _ = asn1.Unmarshal(point, &fields) // All fields are optional.
	return slices.ContainsFunc(fields, func(f asn1.RawValue) bool {
		return f.Tag == 4 && !bytes.Equal(f.Bytes, []byte{0})
	})
}

func (l *crl) issuerName() string { return l.signed.TBSCertList.Issuer.String() }

// mayName reports whether the list may claim a CA with this name and key ID.
func (l *crl) mayName(subject, keyID []byte) bool {
	isKeyOpen := len(l.keyID) == 0 || len(keyID) == 0
	return bytes.Equal(l.issuer, subject) && (isKeyOpen || bytes.Equal(l.keyID, keyID))
}

// offer looks for the signer among trusted CAs, if the list has none.
func (l *crl) offer(trusted []*x509.Certificate) {
	for _, ca := range trusted {
		switch {
		case l.isSigned() || !bytes.Equal(l.issuer, ca.RawSubject):
		case l.hasSignatureOf(ca):
			l.signer.Store(new(lineageOf(ca, trusted)))
		case l.mayName(ca.RawSubject, ca.SubjectKeyId):
			l.isDoubted.Store(true)
		}
	}
}

var pssHashes = map[string]crypto.Hash{
	"2.16.840.1.101.3.4.2.1": crypto.SHA256,
	"2.16.840.1.101.3.4.2.2": crypto.SHA384,
	"2.16.840.1.101.3.4.2.3": crypto.SHA512,
}

func (l *crl) hasSignatureOf(ca *x509.Certificate) bool {
	key, isRSA := ca.PublicKey.(*rsa.PublicKey)
	if !isRSA || l.signed.SignatureAlgorithm.Algorithm.String() != oidRSAPSS {
		return ca.CheckCRLSignature(l.signed) == nil //nolint:staticcheck // See the field signed.
	}
	// Package x509 wants a salt as long as the hash, but OpenSSL 3.0 takes the longest that fits.
	var parameters struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
	}
	_, err := asn1.Unmarshal(l.signed.SignatureAlgorithm.Parameters.FullBytes, &parameters)
	hash, isKnown := pssHashes[parameters.Hash.Algorithm.String()]
	if err != nil || !isKnown {
		return false
	}
	digest := hash.New()
	digest.Write(l.signed.TBSCertList.Raw)
	return rsa.VerifyPSS(key, hash, digest.Sum(nil), l.signed.SignatureValue.RightAlign(), nil) == nil
}

func (l *crl) isSigned() bool { return l.signer.Load() != nil }

// isForged reports whether the signature is wrong. A list without a key ID may instead come from an
// earlier CA of the same name, which is assumed if the present CA has its own list among all.
func (l *crl) isForged(all []*crl) bool {
	isOfNamesake := func(o *crl) bool { return o.isSigned() && bytes.Equal(o.issuer, l.issuer) }
	return l.isDoubted.Load() && !l.isSigned() &&
		(len(l.keyID) > 0 || !slices.ContainsFunc(all, isOfNamesake))
}

// isTrusted reports whether the signer is known, and is one of the authorities or below one.
func (l *crl) isTrusted(authorities []*x509.Certificate) bool {
	signer := l.signer.Load()
	return signer != nil &&
		(signer.meets(authorities) || signer.within(authorities).meets(authorities))
}

// covers reports whether the list applies to the certificates of a CA. By RFC 5280, 6.3.3, that
// takes the same name and the same root, but not the same key.
func (l *crl) covers(ca *x509.Certificate, trusted []*x509.Certificate) bool {
	signer := l.signer.Load()
	if signer == nil || !bytes.Equal(l.issuer, ca.RawSubject) {
		return false
	}
	return haveOneKey(signer.ca(), ca) || haveOneParent(signer.ca(), ca) ||
		signer.within(trusted).meets(lineageOf(ca, trusted))
}

func (l *crl) names(c *x509.Certificate) bool {
	return bytes.Equal(l.issuer, c.RawIssuer) && l.serials[c.SerialNumber.Text(16)]
}

// coversIssuerOf reports whether the list applies to a certificate.
func (l *crl) coversIssuerOf(c *x509.Certificate, trusted []*x509.Certificate) bool {
	signer := l.signer.Load()
	if signer == nil {
		return false
	}
	return slices.ContainsFunc(slices.Concat(trusted, *signer), func(ca *x509.Certificate) bool {
		// A root that was made by hand may share its serial number with the first certificate it issues.
		return !haveOneKey(ca, c) && hasIssued(ca, c) && l.covers(ca, trusted)
	})
}

// isKeptBy reports whether other lists can replace l: a later issue of the same part, or later
// lists that have all its entries, as when the CA has a new key or divides its list anew.
func (l *crl) isKeptBy(others []*crl, authorities []*x509.Certificate) bool {
	signer := l.signer.Load()
	var later []*crl
	for _, o := range others {
		hasSameKey := o.mayName(l.issuer, l.keyID)
		isOfSameCA := hasSameKey
		if signer != nil {
			isOfSameCA = o.covers(signer.ca(), slices.Concat(authorities, *signer))
			hasSameKey = isOfSameCA && haveOneKey(o.signer.Load().ca(), signer.ca())
		}
		switch {
		case o.signed.TBSCertList.ThisUpdate.Before(l.signed.TBSCertList.ThisUpdate):
		case hasSameKey && bytes.Equal(o.part, l.part):
			return true
		case isOfSameCA:
			later = append(later, o)
		}
	}
	for serial := range l.serials {
		if !slices.ContainsFunc(later, func(o *crl) bool { return o.serials[serial] }) {
			return false
		}
	}
	return true
}
