package auth

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"unicode"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// OAuth says which tokens of one issuer are accepted. A list is separated by commas.
type OAuth struct {
	// These are required. A token must have one audience of the list.
	Issuer, Audience string
	// JWKSURL is the URL of the keys. If it is empty, the issuer's discovery document names it.
	JWKSURL string
	// PrincipalClaim lists claims, and the first that a token has names the user; "sub" if empty.
	PrincipalClaim string
	// GroupsClaim lists the claims with the user's groups. If it is empty, users have no groups.
	GroupsClaim string
	// Prefix comes before the name of each user and group. Only the first issuer has none.
	Prefix string
	// Scope lists the scopes that a token must have.
	Scope string

	// These functions return the contents of files, and are called for each fetch. Each may be nil.
	CA          func() ([]byte, error) // replaces the system's authorities
	BearerToken func() ([]byte, error) // is sent for the discovery document and the keys
	Keys        func() ([]byte, error) // replaces JWKSURL
}

// setting returns the name of one of the issuer's settings, for a message.
func (o *OAuth) setting(key string) string {
	if o.Prefix == "" {
		return "--oauth-" + key
	}
	return fmt.Sprintf("the %s of %s in --oauth-more-issuers", key, o.Issuer)
}

// Validate reads the files, and returns an error that names the flag to change.
func (o *OAuth) Validate() error {
	switch {
	case o.Issuer == "" || o.Audience == "":
		return errors.New("--oauth-issuer and --oauth-audience must be given together")
	case o.Keys != nil:
		_, err := o.keysOfFile()
		return err
	case o.JWKSURL == "":
		if err := checkURL(o.Issuer); err != nil {
			return fmt.Errorf("%s %w; its keys can then not be discovered, so change it or give %s",
				o.setting("issuer"), err, o.setting("jwks-url"))
		}
	default:
		if err := checkURL(o.JWKSURL); err != nil {
			return fmt.Errorf("%s %w", o.setting("jwks-url"), err)
		}
	}
	if _, err := o.bearerToken(); err != nil {
		return err
	}
	_, err := o.roots()
	return err
}

// checkURL returns an error, without a subject, unless a response from the URL can be trusted.
func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return errors.New("is not a URL with https://")
	}
	host := u.Hostname()
	isLoopback := strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	if u.Scheme != "https" && (u.Scheme != "http" || !isLoopback) {
		return errors.New("must start with https:// unless its host is on loopback")
	}
	return nil
}

// checkApart returns an error unless o's tokens and names are distinct from an earlier issuer's.
func (o *OAuth) checkApart(earlier *OAuth) error {
	switch {
	case o.Issuer == earlier.Issuer:
		return fmt.Errorf("--oauth-more-issuers repeats the issuer %s; give it once, with a list of "+
			"audiences", o.Issuer)
	case o.Prefix == "":
		return fmt.Errorf("%s in --oauth-more-issuers needs a prefix for its users and groups, such "+
			`as "k8s:"`, o.Issuer)
	case earlier.Prefix != "" &&
		(strings.HasPrefix(o.Prefix, earlier.Prefix) || strings.HasPrefix(earlier.Prefix, o.Prefix)):
		return fmt.Errorf("--oauth-more-issuers has the prefixes %q and %q, so one issuer could name "+
			"the users of another; change one", earlier.Prefix, o.Prefix)
	}
	return nil
}

func (o *OAuth) roots() (*x509.CertPool, error) {
	if o.CA == nil {
		return nil, nil
	}
	text, err := o.CA()
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", o.setting("ca"), err)
	}
	authorities, err := certs.ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s %w", o.setting("ca"), err)
	}
	return certs.Pool(authorities), nil
}

// bearerToken returns "" if the issuer needs none.
func (o *OAuth) bearerToken() (string, error) {
	if o.BearerToken == nil {
		return "", nil
	}
	text, err := o.BearerToken()
	if text = bytes.TrimSpace(text); err == nil &&
		(len(text) == 0 || bytes.ContainsFunc(text, unicode.IsSpace)) {
		err = errors.New("the file must hold one token and nothing else")
	}
	if err != nil {
		return "", fmt.Errorf("%s cannot be used: %w", o.setting("jwks-token-file"), err)
	}
	return string(text), nil
}
