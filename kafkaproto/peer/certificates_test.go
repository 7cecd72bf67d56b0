package peer

import (
	"crypto/x509"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestAChainExpiresWithItsFirstCertificate(t *testing.T) {
	soon := time.Now().Add(time.Minute).Truncate(time.Second)
	for short, flag := range []string{"--peer-ca", "--peer-cert", "--peer-cert"} {
		chain := []*identity{nil}
		for i := range 3 {
			chain = append(chain, chain[i].issue(t, func(c *x509.Certificate) {
				signs(c)
				if i == short {
					c.NotAfter = soon
				}
			}))
		}
		unused := (*identity)(nil).issue(t, func(c *x509.Certificate) { signs(c); expired(c) })
		_, state, err := loadTLS(slices.Concat(chain[3].cert, chain[2].cert), chain[3].key,
			slices.Concat(unused.cert, chain[1].cert), time.Now())
		check(t, err)
		if !state.Expires.Equal(soon) || state.Flag != flag || state.Subject != chain[short+1].parsed.Subject.String() {
			t.Errorf("certificate %d expires first, and the state is %+v", short, state)
		}
	}
}

func TestCertificatesAreReloaded(t *testing.T) {
	oldCA, newCA := newAuthority(t), newAuthority(t)
	old, renewed := oldCA.issue(t, nil), newCA.issue(t, nil)
	var files atomic.Pointer[Files]
	files.Store(&Files{old.cert, old.key, oldCA.cert})
	certificates, err := LoadCertificates(func() (Files, error) { return *files.Load(), nil }, time.Now())
	check(t, err)
	clientCA := newAuthority(t)
	clients, err := certs.Open(certs.Options{
		CertFiles: []string{"pem"}, KeyFiles: []string{"pem"}, ClientCAFile: "pem",
		ReadFile: func(string) ([]byte, error) { return slices.Concat(clientCA.cert, clientCA.key), nil },
	})
	check(t, err)
	certificates.ExcludeClients(clients)
	before, stale := certificates.config(), oldCA.issue(t, expired)
	for want, bad := range map[string]Files{
		"not the key":        {renewed.cert, old.key, newCA.cert},
		"no complete PEM":    {nil, renewed.key, newCA.cert},
		"within a PEM block": {renewed.cert, renewed.key, slices.Concat(newCA.cert, oldCA.cert[:100])},
		"act as a broker":    {old.cert, old.key, slices.Concat(oldCA.cert, clientCA.cert)},
		"expired":            {stale.cert, stale.key, oldCA.cert},
	} {
		files.Store(&bad)
		certificates.files.Reload(time.Now(), zap.NewNop())
		s := certificates.State()
		if certificates.config() != before || s.ReloadErr == nil || !strings.Contains(s.ReloadErr.Error(), want) {
			t.Errorf("want the old certificates and %q, got %+v", want, s)
		}
	}

	c := clock.NewManual(time.Now())
	a, b := start(t, Options{TLS: certificates, Clock: c}), start(t, Options{TLS: newCA.config(t, nil)})
	files.Store(&Files{renewed.cert, renewed.key, newCA.cert})
	for a.o.TLS.config() == before {
		advanceUntil(t, c, a.logged)
	}
	a.sendText(b.addr, "dialled")
	b.expectFrame(t, "dialled")
	b.sendText(a.addr, "accepted")
	a.expectFrame(t, "accepted")
	if err := a.Certificates().ReloadErr; err != nil {
		t.Error(err)
	}
}

func TestAClientIsNoBrokerAtAnyDepth(t *testing.T) {
	root := newAuthority(t)
	policy := root.issue(t, signs)
	apps, brokers := policy.issue(t, signs), policy.issue(t, signs)
	filesOf := func(issuer *identity) Files {
		id := issuer.issue(t, nil)
		return Files{slices.Concat(id.cert, issuer.cert, policy.cert), id.key, root.cert}
	}
	load := func(files *Files) *Certificates {
		c, err := LoadCertificates(func() (Files, error) { return *files, nil }, time.Now())
		check(t, err)
		return c
	}
	own, clientCA := filesOf(brokers), newAuthority(t).cert
	guarded, server := load(&own), root.issue(t, nil)
	clients, err := certs.Open(certs.Options{
		CertFiles: []string{"pair"}, KeyFiles: []string{"pair"}, ClientCAFile: "ca",
		PeerCAs: guarded.Authorities, PeerChain: guarded.Chain,
		ReadFile: func(path string) ([]byte, error) {
			return map[string][]byte{"pair": slices.Concat(server.cert, server.key), "ca": clientCA}[path], nil
		},
	})
	check(t, err)
	guarded.ExcludeClients(clients)
	wantRefusal := func(what string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "act as a broker") {
			t.Errorf("%s: %v", what, err)
		}
	}
	clientCA = brokers.cert
	clients.Reload()
	wantRefusal("the brokers' issuer as a client CA", clients.State().ReloadErr)
	clientCA = apps.cert
	clients.Reload()
	check(t, clients.State().ReloadErr)
	good := own
	own = filesOf(apps)
	guarded.files.Reload(time.Now(), zap.NewNop())
	wantRefusal("a client's certificate as the broker's own", guarded.State().ReloadErr)
	own = good

	broker := start(t, Options{TLS: guarded})
	other, app := start(t, Options{TLS: load(new(filesOf(brokers)))}), start(t, Options{TLS: load(new(filesOf(apps)))})
	app.sendText(broker.addr, "from a client")
	broker.awaitLog(t, "warn", "act as a broker")
	broker.sendText(app.addr, "to a client")
	broker.awaitLog(t, "warn", app.addr, "act as a broker")
	other.sendText(broker.addr, "from a broker")
	broker.expectFrame(t, "from a broker")
	if len(app.frames) > 0 {
		t.Error("the client has received a frame")
	}
}

func TestARenewalKeepsTheAdvertisedHost(t *testing.T) {
	ca := newAuthority(t)
	id := ca.issue(t, nil)
	c, err := LoadCertificates(func() (Files, error) { return Files{id.cert, id.key, ca.cert}, nil }, time.Now())
	check(t, err)
	c.KeepHost("127.0.0.1")
	kept := id
	id = ca.issue(t, func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"b.invalid"} })
	c.files.Reload(time.Now(), zap.NewNop())
	if err := c.State().ReloadErr; err == nil || !c.Chain()[0].Equal(kept.parsed) {
		t.Errorf("a certificate for another host is in use: %v", err)
	}
	id = ca.issue(t, nil)
	c.files.Reload(time.Now(), zap.NewNop())
	check(t, c.State().ReloadErr)
}
