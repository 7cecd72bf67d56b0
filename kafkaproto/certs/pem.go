package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ParseKeyPair parses a PEM certificate chain in any order, and its key. An error starts with
// certName or keyName, which tell the user where the invalid file was given.
func ParseKeyPair(
	certName string, cert []byte, keyName string, key []byte,
) (pair tls.Certificate, chain []*x509.Certificate, err error) {
	if chain, err = ParseCertificates(cert); err != nil {
		return pair, nil, fmt.Errorf("%s %w", certName, err)
	}
	if err := checkKey(key); err != nil {
		return pair, nil, fmt.Errorf("%s %w", keyName, err)
	}
	var mismatch error
	for _, leaf := range chain {
		ordered := startingWith(leaf, chain)
		if pair, err = tls.X509KeyPair(encodeChain(ordered), cleanPEM(key)); err == nil {
			return pair, ordered, nil
		}
		mismatch = cmp.Or(mismatch, err)
	}
	return pair, nil, fmt.Errorf("%s is not the key of a certificate in %s (%w); "+
		"give the key that the certificate was made for", keyName, certName, mismatch)
}

// startingWith orders certificates as TLS sends them: the leaf, and then the issuer of each.
// Certificates that are not on that path follow in their given order.
func startingWith(leaf *x509.Certificate, all []*x509.Certificate) []*x509.Certificate {
	ordered, rest := []*x509.Certificate{leaf}, slices.DeleteFunc(slices.Clone(all), leaf.Equal)
	for len(rest) > 0 {
		issuer := ordered[len(ordered)-1].RawIssuer
		i := max(0, slices.IndexFunc(rest, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, issuer)
		}))
		ordered = append(ordered, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	return ordered
}

func encodeChain(chain []*x509.Certificate) (text []byte) {
	for _, c := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// cleanPEM separates the blocks of joined files, because many editors save no final line break.
func cleanPEM(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
}

// checkMarks rejects a byte order mark before a block. Parsing would skip the block, and so drop a
// CA of a bundle.
func checkMarks(text []byte) error {
	if before, _, found := bytes.Cut(text, []byte("\ufeff-----BEGIN")); found {
		return fmt.Errorf("has an invisible byte order mark on line %d, as in files that were joined; "+
			"remove it", bytes.Count(before, []byte("\n"))+1)
	}
	return nil
}

// checkWhole returns an error if a PEM block cannot be decoded. Parsing skips such a block, so a
// damaged or partly written file could be valid but lack a CA. The damaged blocks that the accepted
// files have too are no error.
func (f File) checkWhole(accepted ...File) error {
	if err := checkMarks(f.Text); err != nil {
		return fmt.Errorf("%s %w", f.Name, err)
	}
	isAccepted := map[string]bool{}
	for _, other := range accepted {
		for _, b := range other.damagedBlocks() {
			isAccepted[b.text] = true
		}
	}
	for _, b := range f.damagedBlocks() {
		switch {
		case isAccepted[b.text]:
		case !b.hasEnd:
			return fmt.Errorf("%s ends within a PEM block; write the whole file", f.Name)
		default:
			return fmt.Errorf("%s has a PEM block, number %d near line %d, that cannot be decoded; copy "+
				"it again", f.Name, b.number, b.line)
		}
	}
	return nil
}

// damagedBlock is a PEM block that parsing skips, although it is not in a comment.
type damagedBlock struct {
	text         string
	number, line int
	hasEnd       bool
}

func (f File) damagedBlocks() (all []damagedBlock) {
	const begin = "-----BEGIN"
	pieces, line := strings.Split(string(cleanPEM(f.Text)), begin), 1
	for i, piece := range pieces[1:] {
		line += strings.Count(pieces[i], "\n")
		prefix := pieces[i][strings.LastIndexByte(pieces[i], '\n')+1:]
		block, _ := pem.Decode([]byte(begin + piece))
		switch mark := strings.TrimSpace(prefix); {
		case block != nil && prefix == "":
		case strings.HasPrefix(mark, "#"):
		case block == nil && mark != "": // This is prose, or each line has another comment mark.
		default:
			text, _, hasEnd := strings.Cut(piece, "-----END")
			all = append(all, damagedBlock{text, i + 1, line, hasEnd})
		}
	}
	return all
}

// pemBlocks returns the blocks whose type ends in kind. tool is the openssl subcommand to suggest
// for converting DER. Errors from pemBlocks, ParseCertificates and checkKey are worded to follow a
// flag name.
func pemBlocks(text []byte, kind, tool string) ([]*pem.Block, error) {
	if err := checkMarks(text); err != nil {
		return nil, err
	}
	var blocks []*pem.Block
	other := ""
	for block, rest := pem.Decode(cleanPEM(text)); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			blocks = append(blocks, block)
		} else {
			other = block.Type
		}
	}
	switch {
	case len(blocks) > 0:
		return blocks, nil
	case other != "":
		return nil, fmt.Errorf("holds a %s and no %s; check which file goes with which flag",
			other, kind)
	case isDER(text):
		return nil, fmt.Errorf("seems to be DER, not PEM; convert it with: "+
			"openssl %s -inform DER -in FILE -out FILE.pem", tool)
	case bytes.Contains(text, []byte("-\x00-\x00-\x00")):
		return nil, errors.New("is saved as UTF-16; save it as UTF-8")
	default:
		return nil, fmt.Errorf("holds no complete PEM block; give a file with the lines -----BEGIN "+
			"%s----- and -----END %[1]s-----", kind)
	}
}

func isDER(text []byte) bool {
	return len(text) > 1 && text[0] == 0x30 && (text[1] >= 0x80 || int(text[1]) == len(text)-2)
}

// ParseCertificates returns the certificates of a PEM file, at least one. An error is worded to
// follow the name of the file or its flag.
func ParseCertificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := pemBlocks(text, "CERTIFICATE", "x509")
	if err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(blocks))
	for i, block := range blocks {
		certs[i], err = x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("has a certificate, number %d, that cannot be read (%w); "+
				"copy or issue it again", i+1, err)
		}
	}
	return certs, nil
}

func checkKey(text []byte) error {
	blocks, err := pemBlocks(text, "PRIVATE KEY", "pkey")
	if err != nil {
		return err
	}
	if isEncrypted(blocks[0]) {
		return errors.New("is encrypted; remove the passphrase with: " +
			"openssl pkey -in FILE -out PLAIN.pem")
	}
	return nil
}

// CheckDates returns an error that starts with flag if c is not valid at now.
func CheckDates(flag string, c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return fmt.Errorf("%s has the certificate %q, which expired at %s; renew it",
			flag, c.Subject, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("%s has the certificate %q, which is not valid before %s; check the clock "+
			"of this machine", flag, c.Subject, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// Pool returns a pool that holds only certs.
func Pool(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}
