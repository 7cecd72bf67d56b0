package auth_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/auth/authtest"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var (
	addr = netip.MustParseAddr("192.0.2.1")
	both = []metadata.Mechanism{metadata.SCRAMSHA256, metadata.SCRAMSHA512}
)

// skippingClock advances over the delays of a login, but not over its timeouts.
type skippingClock struct{ *clock.Manual }

func (c skippingClock) NewTimer(d time.Duration) clock.Timer {
	timer := c.Manual.NewTimer(d)
	if d <= time.Second {
		c.Advance(d)
	}
	return timer
}

type fixture struct {
	testing.TB
	*auth.Authenticator
	clock     skippingClock
	image     *metadata.Image
	adminFile string
}

func newFixture(t testing.TB, o auth.Options) *fixture {
	f := &fixture{TB: t, clock: skippingClock{clock.NewManual(time.Now())}, image: &metadata.Image{}}
	f.apply(metadata.Command{FormatCluster: &metadata.FormatCluster{ClusterID: "test", Node: 1}})
	f.adminFile = "root-secret\n"
	o.Clock, o.Image = f.clock, func() *metadata.Image { return f.image }
	o.AdminPassword = func() ([]byte, error) { return []byte(f.adminFile), nil }
	var err error
	f.Authenticator, err = auth.New(o)
	f.must(err)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatalf("%v (%s)", err, auth.FailureOf(err).Cause)
	}
}

func (f *fixture) apply(c metadata.Command) {
	var err error
	f.image, _, err = metadata.Apply(f.image, c)
	f.must(err)
}

func (f *fixture) store(name string, c ...metadata.Credential) {
	f.apply(metadata.Command{SetCredentials: &metadata.SetCredentials{Name: name, Set: c, SaltSecret: []byte("key")}})
}

func (f *fixture) setPassword(name, password string, mechanisms ...metadata.Mechanism) {
	for _, m := range mechanisms {
		f.store(name, authtest.Credential(m, password))
	}
}

// passwordClients returns franz-go's PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512 clients.
func passwordClients(authorizationID, user, password string) []sasl.Mechanism {
	s := scram.Auth{Zid: authorizationID, User: user, Pass: password}
	p := plain.Auth{Zid: authorizationID, User: user, Pass: password}
	return []sasl.Mechanism{p.AsMechanism(), s.AsSha256Mechanism(), s.AsSha512Mechanism()}
}

// login runs a whole exchange, in which the client also verifies the server's replies.
func (f *fixture) login(client sasl.Mechanism) (auth.Identity, error) {
	session, message, err := client.Authenticate(f.Context(), "")
	f.must(err)
	e := f.Begin(client.Name(), addr)
	for done := false; !done; {
		if message, done, err = e.Step(f.Context(), message); err != nil {
			return e.Identity(), err
		}
		_, message, err = session.Challenge(message)
		f.must(err)
	}
	return e.Identity(), nil
}

// send passes messages to a new exchange, and returns the result of the last.
func (f *fixture) send(mechanism string, messages ...string) (_ string, err error) {
	e, reply := f.Begin(mechanism, addr), []byte(nil)
	for _, message := range messages {
		reply, _, err = e.Step(f.Context(), []byte(message))
	}
	return string(reply), err
}

func (f *fixture) wantCause(err error, cause string) {
	f.Helper()
	if err == nil || !strings.Contains(auth.FailureOf(err).Cause, cause) {
		f.Errorf("got %#v, want the cause %q", err, cause)
	}
}

func errorOf[T any](_ T, err error) error { return err }
