package certs

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"regexp"
	"slices"
)

// spiffeID has the characters of the SPIFFE standard. They exclude "=" and ",", so a rule that was
// written for subjects finds no attribute in an ID.
var spiffeID = regexp.MustCompile(`^spiffe://[a-z0-9._-]+(/[A-Za-z0-9._-]+)+$`)

// NameOf returns the user name of a verified client certificate.
func (rules Rules) NameOf(leaf *x509.Certificate) (string, error) {
	kind, text := "subject", Subject(leaf)
	isSPIFFE := func(u *url.URL) bool { return u.Scheme == "spiffe" }
	if rules.PrefersSPIFFE && slices.ContainsFunc(leaf.URIs, isSPIFFE) {
		kind, text = "SPIFFE ID", leaf.URIs[0].String()
		if len(leaf.URIs) > 1 || !spiffeID.MatchString(text) {
			return "", fmt.Errorf("the certificate has the URIs %q; it needs exactly one, of the form "+
				"spiffe://DOMAIN/PATH", leaf.URIs)
		}
	}
	name, ok := rules.Apply(text)
	if !ok {
		return "", fmt.Errorf("no rule of --tls-principal-rules matches the certificate %s %q", kind, text)
	}
	return name, nil
}
