package certs

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
)

// Revocations are the revocation lists of one flag. They are reloaded apart from the certificates,
// so that a bad list blocks no renewal, and a bad certificate file no revocation. A nil
// *Revocations revokes nothing. Only one goroutine at a time may call Reload.
type Revocations struct {
	flag        string
	authorities func() []*x509.Certificate
	files       *Reloader[[]*crl] // nil until OpenRevocations has parsed the files
}

// OpenRevocations reads the files of a flag. authorities returns the CAs that are trusted.
func OpenRevocations(
	flag string, paths []string, readFile func(path string) ([]byte, error),
	authorities func() []*x509.Certificate, now time.Time,
) (*Revocations, error) {
	read := func() (files []File, err error) {
		files = make([]File, len(paths))
		for i, path := range paths {
			files[i], err = readNamed(readFile, flag, path)
			if err != nil {
				return nil, err
			}
		}
		return files, nil
	}
	r := &Revocations{flag: flag, authorities: authorities}
	files, err := NewReloader("", read, r.parse, now)
	if err != nil {
		return nil, err
	}
	files.loadedText = "the revocation lists of " + flag + " were reloaded"
	files.keptText = "the files of " + flag + " cannot be used; the old revocation lists stay in use"
	r.files = files
	return r, nil
}

func (r *Revocations) lists() []*crl {
	if r == nil || r.files == nil {
		return nil
	}
	return r.files.Value()
}

func (r *Revocations) parse(files []File, _ time.Time) (all []*crl, state State, _ error) {
	authorities := r.authorities()
	for _, f := range files {
		if err := f.checkWhole(); err != nil {
			return nil, state, err
		}
		lists, err := parseCRLs(f.Text)
		if err != nil {
			return nil, state, fmt.Errorf("%s %w", f.Name, err)
		}
		for _, l := range lists {
			l.file = f.Name
			r.findSigner(l, authorities)
		}
		all = append(all, lists...)
	}
	for _, l := range all {
		// Without a flawed list, its revoked certificates would be admitted. So the start accepts it,
		// and a reload accepts its later issues.
		isAlike := func(old *crl) bool { return old.flaw == l.flaw && bytes.Equal(old.issuer, l.issuer) }
		switch {
		case l.isForged(all):
			return nil, state, forgedError(l)
		case l.flaw != "" && r.files != nil && !slices.ContainsFunc(r.lists(), isAlike):
			return nil, state, flawError(l)
		}
	}
	hasSigned := slices.ContainsFunc(all, (*crl).isSigned)
	mayHaveIntermediates := func(c *x509.Certificate) bool { return c.IsCA && !c.MaxPathLenZero }
	if !hasSigned && !slices.ContainsFunc(authorities, mayHaveIntermediates) {
		return nil, state, fmt.Errorf("%s has a list of %q, but none of a trusted CA; give the list of "+
			"the CA that has issued the certificates", r.flag, all[0].issuerName())
	}
	return all, state, r.checkSuccession(all, authorities)
}

func (r *Revocations) findSigner(l *crl, authorities []*x509.Certificate) {
	l.offer(authorities)
	for _, old := range r.lists() {
		if signer := old.signer.Load(); signer != nil && bytes.Equal(l.issuer, old.issuer) {
			l.offer(*signer)
		}
	}
}

func forgedError(l *crl) error {
	return fmt.Errorf("%s has a list of %q whose signature is not that CA's; copy the list from the "+
		"CA again, or remove it if the CA was replaced", l.file, l.issuerName())
}

func flawError(l *crl) error {
	return fmt.Errorf("%s has a list of %q that %s, so revocations may be missed; let the CA issue "+
		"a plain list", l.file, l.issuerName(), l.flaw)
}

// checkSuccession refuses files that would admit revoked certificates again, because a list is
// missing or older than the one in use.
func (r *Revocations) checkSuccession(all []*crl, authorities []*x509.Certificate) error {
	for _, old := range r.lists() {
		issued := old.signed.TBSCertList.ThisUpdate
		hasLostCA := old.isSigned() && !old.isTrusted(authorities)
		if hasLostCA || old.isForged(r.lists()) || old.isKeptBy(all, authorities) {
			continue
		}
		return fmt.Errorf("%s lacks a list of %q from %s or later, so revoked certificates would be "+
			"valid again; add all parts of the CA's current list, or restart the server to drop it",
			r.flag, old.issuerName(), issued.Format(time.RFC3339))
	}
	return nil
}

// Reload uses the files if they have changed and are valid.
func (r *Revocations) Reload(now time.Time, logger *zap.Logger) {
	if r != nil {
		r.files.Reload(now, logger)
	}
	for _, l := range r.lists() {
		l.offer(r.authorities()) // The CAs may have changed.
	}
}

// Check returns an error if a certificate in one of the verified chains is revoked. A CA needs no
// list, and a list stays in force after its next update was due.
func (r *Revocations) Check(chains [][]*x509.Certificate) error {
	for _, l := range r.lists() {
		for _, chain := range chains {
			l.offer(chain[1:])
			isRevoked := func(c *x509.Certificate) bool {
				return l.names(c) && l.coversIssuerOf(c, slices.Concat(chain[1:], r.authorities()))
			}
			if i := slices.IndexFunc(chain, isRevoked); i >= 0 {
				return fmt.Errorf("%s is revoked by %s", describeLink(chain, i), r.flag)
			}
		}
	}
	return nil
}

// describeLink names a certificate of a chain so that the operator can find its holder.
func describeLink(chain []*x509.Certificate, i int) string {
	c, name := chain[i], chain[i].Subject.String()
	if name == "" && len(c.URIs) > 0 {
		name = c.URIs[0].String()
	}
	text := fmt.Sprintf("%q (serial %X)", name, c.SerialNumber)
	if i > 0 {
		return "the CA " + text + " of " + describeLink(chain, 0)
	}
	return "the certificate " + text
}

// checkEffect returns why a list in use may revoke less than its operator expects.
func checkEffect(l *crl, all []*crl, authorities []*x509.Certificate) error {
	switch {
	case l.isForged(all):
		return forgedError(l)
	case !l.isTrusted(authorities):
		return fmt.Errorf("%s has a list of %q that no known CA has signed, so it revokes nothing; add "+
			"its intermediate CA to the CA file, or replace the list before the next start", l.file,
			l.issuerName())
	case l.flaw != "":
		return flawError(l)
	}
	for _, ca := range authorities {
		covers := func(o *crl) bool { return o.covers(ca, authorities) }
		if len(l.serials) > 0 && bytes.Equal(l.issuer, ca.RawSubject) &&
			!slices.ContainsFunc(all, covers) {
			return fmt.Errorf("%s has a list of %q that does not apply to the CA of that name with the "+
				"serial %X, which has another root; add that CA's own list", l.file, l.issuerName(),
				ca.SerialNumber)
		}
	}
	return nil
}

// Describe adds the dates and the problems of the lists to a state.
func (r *Revocations) Describe(state *State, now time.Time) {
	if r == nil {
		return
	}
	if err := r.files.State().ReloadErr; err != nil {
		state.Warn("the old revocation lists stay in use: " + err.Error())
	}
	all, authorities := r.lists(), r.authorities()
	for _, l := range all {
		if err := checkEffect(l, all, authorities); err != nil &&
			!slices.Contains(state.Warnings, err.Error()) {
			state.Warn(err.Error())
		}
		due := l.signed.TBSCertList.NextUpdate
		if due.IsZero() {
			continue
		}
		state.Lists = append(slices.Clip(state.Lists),
			Expiry{Flag: r.flag, Name: l.issuerName(), Time: due})
		if now.After(due) {
			state.Warn(fmt.Sprintf("the list of %q in %s was due for an update at %s, so newer "+
				"revocations are unknown", l.issuerName(), r.flag, due.Format(time.RFC3339)))
		}
	}
}
