package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// credentials holds a profile's security settings and the contents of their files. Without
// settings, a client connects in plaintext and does not log in.
type credentials struct {
	profile.Security
	profile  string // the name of the profile that has the settings, if any
	withheld string // the name of a profile that was not used because it has other addresses
	flag     string // takes the name of a profile, if that is not --profile
	tls      *tls.Config
	password string
	offered  *atomic.Int32 // the index of firstMechanism, which copies share
}

// load reads the files, and asks for the password if there is no file for it.
func (c *credentials) load() (err error) {
	c.offered = new(atomic.Int32)
	c.tls, err = c.TLSConfig()
	switch {
	case err != nil:
	case c.TokenFile != "":
		_, err = c.token()
	case c.PasswordFile != "":
		c.password, err = profile.ReadSecretFile(c.PasswordFile)
	case c.User != "":
		c.password, err = prompt.Password("Password of " + c.User)
		if err != nil {
			return usage.Errorf("%v; to avoid the prompt, set profile %s again with --password-file", err,
				c.profile)
		}
	}
	if err != nil {
		return usage.Errorf("profile %s: %v; correct the profile, or choose another with chronos "+
			"profile use", c.profile, err)
	}
	return nil
}

func (c *credentials) isAnonymous() bool { return !c.UsesSASL() && c.Cert == "" }

// token reads the token file. It is read for each login, because tokens expire and are replaced.
func (c *credentials) token() (string, error) {
	token, err := profile.ReadSecretFile(c.TokenFile)
	token = strings.TrimSpace(token)
	return token, cmp.Or(err, auth.CheckTokenSize(token))
}

// checkTransport returns an error if a login at addr would be exposed to the network.
func (c *credentials) checkTransport(addr string, isTLS bool, remedy string) error {
	if host, _, _ := net.SplitHostPort(addr); isTLS || c.Insecure || flagvalue.IsLoopback(host) {
		return nil
	}
	return accessErrorf("the credentials of profile %s are not sent to %s without TLS; %s, or set "+
		"the profile again with --insecure", c.profile, addr, remedy)
}

// authenticate adds the password or the token to an HTTP request.
func (c *credentials) authenticate(r *http.Request) error {
	if !c.UsesSASL() {
		return nil
	}
	err := c.checkTransport(r.URL.Host, r.URL.Scheme == "https",
		"use a server with --http-protocol https and an --http address that begins with https://")
	if err != nil {
		return err
	}
	if c.User != "" {
		r.SetBasicAuth(c.User, c.password)
		return nil
	}
	token, err := c.token()
	r.Header.Set("Authorization", "Bearer "+token)
	return err
}

// mechanisms returns the SASL mechanisms in order of preference.
func (c *credentials) mechanisms() (all []sasl.Mechanism) {
	if c.TokenFile != "" {
		return []sasl.Mechanism{guardedMechanism{oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			token, err := c.token()
			return oauth.Auth{Token: token}, err
		}), c}}
	}
	login := scram.Auth{User: c.User, Pass: c.password}
	for _, m := range []sasl.Mechanism{
		login.AsSha512Mechanism(), login.AsSha256Mechanism(),
		plain.Auth{User: c.User, Pass: c.password}.AsMechanism(),
	} {
		// PLAIN reveals the password, so a server that TLS has not verified cannot ask for it.
		if c.Mechanism == m.Name() || c.Mechanism == "" && (m.Name() != profile.Plain || c.UsesTLS()) {
			all = append(all, guardedMechanism{m, c})
		}
	}
	return all
}

// guardedMechanism applies checkTransport to every broker, including those from the metadata.
type guardedMechanism struct {
	sasl.Mechanism
	credentials *credentials
}

// Authenticate implements sasl.Mechanism.
func (m guardedMechanism) Authenticate(
	ctx context.Context, addr string,
) (sasl.Session, []byte, error) {
	c := m.credentials
	if err := c.checkTransport(addr, c.UsesTLS(), "use a sasl_ssl listener and --ca"); err != nil {
		return nil, nil, err
	}
	session, first, err := m.Mechanism.Authenticate(ctx, addr)
	return guardedSession{session}, first, err
}

// iterationsMax limits the SCRAM iterations that a server can demand. Kafka has the same limit.
const iterationsMax = 16384

var scramIterations = regexp.MustCompile(`^r=[^,]*,s=[^,]*,i=([^,]*)`)

// guardedSession enforces iterationsMax, and marks the failures of an exchange with errExchange.
type guardedSession struct{ sasl.Session }

// errExchange is part of the error for a rejected token or an invalid SASL message of the server.
var errExchange = errors.New("the SASL exchange failed")

// Challenge implements sasl.Session.
func (s guardedSession) Challenge(message []byte) (bool, []byte, error) {
	if match := scramIterations.FindSubmatch(message); match != nil {
		if n, err := strconv.Atoi(string(match[1])); err != nil || n > iterationsMax {
			return false, nil, accessErrorf("the server demands more than %d SCRAM iterations; check "+
				"that the address belongs to your broker", iterationsMax)
		}
	}
	done, response, err := s.Session.Challenge(message)
	if err != nil {
		err = fmt.Errorf("%w: %w", errExchange, err)
	}
	return done, response, err
}
