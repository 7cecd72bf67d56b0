package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// accessError reports that a running server and the profile disagree about TLS or the login. Its
// message includes the remedy.
type accessError struct{ text string }

// Error returns the message.
func (e *accessError) Error() string { return e.text }

func accessErrorf(format string, args ...any) error {
	return &accessError{text: output.Graphic(fmt.Sprintf(format, args...))}
}

// IsAccessError reports whether err is a failure of TLS or of a login, or an HTTP request that was
// not authorized. A retry cannot help in these cases.
func IsAccessError(err error) bool {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok {
		return p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden
	}
	return errors.As(err, new(*accessError))
}

// howToAdd tells the user how to give a command the settings that flags names.
func (c *credentials) howToAdd(flags string) string {
	switch {
	case c.withheld != "":
		return fmt.Sprintf("profile %s has other addresses, so pass --profile %[1]s to use its "+
			"credentials here", c.withheld)
	case c.profile != "":
		return fmt.Sprintf("run chronos profile set %s again, with %s", c.profile, flags)
	default:
		return "create a profile with chronos profile set NAME --bootstrap LIST " + flags +
			", and pass " + cmp.Or(c.flag, "--profile") + " NAME"
	}
}

// loginRemedy tells the user what to check after a failed or missing login.
func (c *credentials) loginRemedy() string {
	switch {
	case c.TokenFile != "":
		return fmt.Sprintf("check the expiry, the issuer and the audience of the token in %s",
			c.TokenFile)
	case c.PasswordFile != "":
		return fmt.Sprintf("check the user %s of profile %s, and the password in %s", c.User,
			c.profile, c.PasswordFile)
	case c.User != "":
		return fmt.Sprintf("check the user %s of profile %s, and the password", c.User, c.profile)
	case c.Cert != "":
		return fmt.Sprintf("the certificate of profile %s identifies you only on an ssl listener "+
			"and over HTTPS, so use one of those", c.profile)
	default:
		return c.howToAdd("--user USER --password-file FILE")
	}
}

// classify returns an accessError if err is a failure of TLS or SASL at addr, and nil otherwise.
func (c *credentials) classify(addr string, err error) error {
	var known *accessError
	var alert *net.OpError
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, new(x509.HostnameError)):
		return accessErrorf("%s: %v; use a host name that the certificate covers, or give the "+
			"broker a certificate for this name", addr, err)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return accessErrorf("the certificate of %s is not signed by %s; %s", addr,
			cmp.Or(c.CA, "a CA of this system"), c.howToAdd("--ca FILE"))
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return accessErrorf("%s: %v; check this machine's clock, or renew the server's certificate",
			addr, err)
	case errors.As(err, &alert) && alert.Op == "remote error" &&
		strings.Contains(alert.Error(), "certificate"): // crypto/tls does not export its alerts.
		if c.Cert == "" {
			return accessErrorf("%s requires a client certificate; %s", addr, c.howToAdd("--cert FILE"))
		}
		return accessErrorf("%s rejected the certificate %s (%v); it must be valid, and signed by the "+
			"server's --tls-client-ca", addr, c.Cert, alert.Err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return accessErrorf("%s does not use HTTPS; remove https:// from the address", addr)
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, errExchange):
		return accessErrorf("authentication failed at %s; %s", addr, c.loginRemedy())
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return accessErrorf("%s does not offer the SASL mechanism %s; compare profile %s with the "+
			"server's --sasl-mechanisms", addr, c.mechanisms()[0].Name(), c.profile)
	case errors.Is(err, kerr.IllegalSaslState):
		return accessErrorf("the listener at %s does not use SASL; use the address of a SASL "+
			"listener, or set profile %s again without --user and --token-file", addr, c.profile)
	default:
		return nil
	}
}

// diagnose returns an accessError if the profile's settings explain why a request failed, and nil
// otherwise. A listener that expects another protocol only closes the connection, so diagnose asks
// which protocol the listener uses. It sends no password or token.
func (b Broker) diagnose(ctx context.Context, failure error) error {
	c := b.credentials
	if err := c.classify(b.Addr, failure); err != nil {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](failure); ok && op.Op == "dial" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	offered, err := b.probe(ctx, c.UsesTLS())
	if len(offered) > 0 && !c.UsesSASL() {
		return accessErrorf("%s requires a SASL login; %s", b.Addr, c.loginRemedy())
	}
	if known := c.classify(b.Addr, err); err == nil || known != nil {
		return known
	}
	switch _, err := b.probe(ctx, !c.UsesTLS()); {
	case err != nil && c.classify(b.Addr, err) == nil:
		return nil
	case c.UsesTLS():
		return accessErrorf("%s does not use TLS, but profile %s does; start the server with its TLS "+
			"settings, or run chronos profile use --none", b.Addr, c.profile)
	default:
		return accessErrorf("%s requires TLS; %s", b.Addr, c.howToAdd("--ca FILE"))
	}
}

// probe connects without a login, and returns the SASL mechanisms that the listener offers.
func (b Broker) probe(ctx context.Context, useTLS bool) (offered []string, _ error) {
	anonymous := &credentials{tls: b.credentials.tls}
	anonymous.TLS = &useTLS
	client, err := Broker{Addr: b.Addr, credentials: anonymous}.NewClient("chronos-bootstrap")
	if err != nil {
		return nil, err
	}
	defer client.Close()
	response, err := (&kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-512"}).
		RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil || response.ErrorCode == kerr.IllegalSaslState.Code {
		return nil, err
	}
	return response.SupportedMechanisms, nil
}

// explainDenial adds the remedy to an error that reports a missing ACL. It looks at the text,
// because commands reword the errors of responses and keep only the names of Kafka's codes.
func (c *credentials) explainDenial(err error) error {
	switch {
	case !strings.Contains(err.Error(), "_AUTHORIZATION_FAILED"):
		return err
	case c.isAnonymous():
		return fmt.Errorf("%w; you are not logged in; %s", err, c.loginRemedy())
	default:
		return fmt.Errorf("%w; an administrator can grant the permission with chronos acl create %s",
			err, cmp.Or(c.User, "USER"))
	}
}
