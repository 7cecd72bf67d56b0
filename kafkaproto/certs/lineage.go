package certs

import (
	"bytes"
	"crypto/x509"
	"slices"
)

// lineage is a CA, followed by the known CAs above it. A verified chain does not show them all,
// because it ends at the first CA that a file has.
type lineage []*x509.Certificate

func lineageOf(ca *x509.Certificate, trusted []*x509.Certificate) lineage {
	return lineage{ca}.within(trusted)
}

func (l lineage) ca() *x509.Certificate { return l[0] }

// within returns l with its further ancestors among the trusted CAs.
func (l lineage) within(trusted []*x509.Certificate) lineage {
	l = slices.Clip(l)
	for i := 0; i < len(l); i++ {
		for _, ca := range trusted {
			if !slices.ContainsFunc(l, ca.Equal) && hasIssued(ca, l[i]) {
				l = append(l, ca)
			}
		}
	}
	return l
}

func (l lineage) meets(others []*x509.Certificate) bool {
	return slices.ContainsFunc(l, func(ca *x509.Certificate) bool { return HasKeyOf(others, ca) })
}

func hasIssued(ca, c *x509.Certificate) bool {
	return bytes.Equal(ca.RawSubject, c.RawIssuer) &&
		ca.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// haveOneParent relates two trusted CAs even if no file has their root.
func haveOneParent(a, b *x509.Certificate) bool {
	return len(a.AuthorityKeyId) > 0 && bytes.Equal(a.AuthorityKeyId, b.AuthorityKeyId) &&
		bytes.Equal(a.RawIssuer, b.RawIssuer)
}
