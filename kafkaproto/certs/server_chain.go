package certs

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// serverChain is the chain of one file of --tls-cert.
type serverChain struct {
	given []*x509.Certificate // in the order of ParseKeyPair
	sent  []*x509.Certificate // without the issuers that have expired
	// gap is an expired certificate on the path that nothing in the file replaces, or nil. If it is a
	// cross-certificate, clients trust its subject directly. The server cannot know that.
	gap *x509.Certificate
}

// newServerChain detects problems for which every client would reject the chain.
func newServerChain(name string, given []*x509.Certificate, now time.Time) (serverChain, error) {
	leaf, c := given[0], serverChain{given: given}
	if err := CheckDates(name, leaf, now); err != nil {
		return c, err
	}
	if usages := leaf.ExtKeyUsage; len(usages) > 0 &&
		!slices.Contains(usages, x509.ExtKeyUsageServerAuth) &&
		!slices.Contains(usages, x509.ExtKeyUsageAny) {
		return c, fmt.Errorf("%s is not a server certificate; issue it with extendedKeyUsage=serverAuth",
			name)
	}
	c.sent = startingWith(leaf, slices.DeleteFunc(slices.Clone(given), func(c *x509.Certificate) bool {
		return now.After(c.NotAfter)
	}))
	for _, link := range c.sent {
		if err := CheckDates(name, link, now); err != nil {
			return c, err
		}
	}
	top := c.top()
	i := slices.IndexFunc(given, func(c *x509.Certificate) bool { return isIssuerOf(c, top) })
	switch {
	case i < 0 || isIssuerOf(top, top):
	case top == leaf:
		return c, CheckDates(name, given[i], now)
	default:
		c.gap = given[i]
	}
	return c, nil
}

func isIssuerOf(ca, c *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, c.RawIssuer) }

// top returns the last certificate on the path from the leaf.
func (c serverChain) top() *x509.Certificate {
	i := 0
	for i+1 < len(c.sent) && isIssuerOf(c.sent[i+1], c.sent[i]) {
		i++
	}
	return c.sent[i]
}

// mayReplace reports whether the clients of old can do without the gap of c: old has the same
// expired certificate, or ends at the same issuer.
func (c serverChain) mayReplace(old serverChain) bool {
	return c.gap == nil || slices.ContainsFunc(old.given, c.gap.Equal) || isIssuerOf(c.gap, old.top())
}
