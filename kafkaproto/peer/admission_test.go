package peer

import (
	crand "crypto/rand"
	"crypto/x509"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/clock"
)

func loadFiles(t *testing.T, files Files) *Certificates {
	t.Helper()
	c, err := LoadCertificates(func() (Files, error) { return files, nil }, time.Now())
	check(t, err)
	return c
}

func named(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.DNSNames = []string{name} }
}

func TestOnlyPermittedNamesAreBrokers(t *testing.T) {
	ca := newAuthority(t)
	own := ca.config(t, named("one.brokers.example"))
	if err := own.PermitNames([]string{"two.brokers.example"}); err == nil {
		t.Error("the broker's own name need not be listed")
	}
	check(t, own.PermitNames([]string{"*.Brokers.example", "kafka.example.", "[::ffff:192.0.2.1]", "spiffe://example/broker"}))
	for name, want := range map[string]bool{
		"two.brokers.example": true, "KAFKA.example": true, "192.0.2.1": true, "spiffe://example/broker": true,
		"brokers.example": false, "a.b.brokers.example": false, "*.example": false, "192.0.2.10": false,
		"spiffe://example/Broker": false, "spiffe://a.brokers.example": false,
	} {
		leaf := &x509.Certificate{DNSNames: []string{name}}
		if uri, _ := url.Parse(name); uri.Scheme != "" {
			leaf = &x509.Certificate{URIs: []*url.URL{uri}}
		}
		if own.isPermitted(leaf) != want {
			t.Errorf("%s: want %v", name, want)
		}
	}
	broker, other := start(t, Options{TLS: own}), start(t, Options{TLS: ca.config(t, named("two.brokers.example"))})
	app := start(t, Options{TLS: ca.config(t, named("shop.example"))})
	app.sendText(broker.addr, "from an application")
	broker.awaitLog(t, "warn", "shop.example", "--peer-names")
	other.sendText(broker.addr, "from a broker")
	broker.expectFrame(t, "from a broker")
}

func TestAClientCAThatAlsoIssuesTheBrokers(t *testing.T) {
	root := newAuthority(t)
	policy := root.issue(t, signs)
	shared, apps := policy.issue(t, signs), policy.issue(t, signs)
	id, server := shared.issue(t, named("broker.example")), root.issue(t, nil)
	own := loadFiles(t, Files{slices.Concat(id.cert, shared.cert, policy.cert), id.key, root.cert})
	disk := map[string][]byte{"pair": slices.Concat(server.cert, server.key), "ca": shared.cert}
	clients, err := certs.Open(certs.Options{
		CertFiles: []string{"pair"}, ClientCAFile: "ca", PeerCAs: own.Authorities, PeerChain: own.Chain,
		ReadFile: func(path string) ([]byte, error) { return disk[path], nil },
	})
	check(t, err)
	own.ExcludeClients(clients)
	disk["ca"] = slices.Concat(shared.cert, apps.cert)
	clients.Reload()
	check(t, clients.State().ReloadErr)
	admits := func(issuer *identity, change func(*x509.Certificate)) bool {
		leaf := issuer.issue(t, change).parsed
		return own.admit([][]*x509.Certificate{{leaf, issuer.parsed, policy.parsed, root.parsed}}) == nil
	}
	clientOnly := func(c *x509.Certificate) {
		c.DNSNames, c.ExtKeyUsage = []string{"broker.example"}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if !admits(shared, nil) || admits(shared, clientOnly) || admits(apps, nil) ||
		!strings.Contains(strings.Join(own.State().Warnings, ""), "--peer-names") {
		t.Errorf("without names, the wrong peers are admitted, or the state is wrong: %+v", own.State())
	}
	check(t, own.PermitNames([]string{"broker.example"}))
	if admits(shared, nil) || admits(shared, clientOnly) || !admits(shared, named("broker.example")) ||
		admits(apps, named("broker.example")) || len(own.State().Warnings) > 0 {
		t.Errorf("with names, the wrong peers are admitted, or the state is wrong: %+v", own.State())
	}
}

func TestARevokedPeerLosesItsConnections(t *testing.T) {
	ca := (*identity)(nil).issue(t, func(c *x509.Certificate) {
		signs(c)
		c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	})
	own, leaked := ca.config(t, nil), ca.config(t, nil)
	var list atomic.Pointer[[]byte]
	publish := func(entries ...x509.RevocationListEntry) {
		der, err := x509.CreateRevocationList(crand.Reader, &x509.RevocationList{
			Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour),
			RevokedCertificateEntries: entries,
		}, ca.parsed, ca.private)
		check(t, err)
		list.Store(&der)
	}
	read := func(string) ([]byte, error) { return *list.Load(), nil }
	publish()
	check(t, own.UseRevocations([]string{"crl"}, read, time.Now()))
	a := start(t, Options{TLS: own, Clock: clock.NewManual(time.Now())}) // Only the test reloads.
	b := start(t, Options{TLS: leaked})
	b.sendText(a.addr, "accepted")
	a.expectFrame(t, "accepted")
	a.sendText(b.addr, "dialed")
	b.expectFrame(t, "dialed")
	publish(x509.RevocationListEntry{SerialNumber: leaked.Chain()[0].SerialNumber, RevocationTime: time.Now()})
	own.reload(time.Now(), zap.NewNop())
	a.awaitLog(t, "warn", "closing the connection", "revoked by --peer-crl", b.addr)
	if n := a.logs.FilterMessageSnippet("closing the connection").Len(); n != 2 {
		t.Errorf("%d connections were closed, want one in each direction", n)
	}
	c := start(t, Options{TLS: leaked})
	c.sendText(a.addr, "again")
	a.awaitLog(t, "warn", "TLS failed", "revoked by --peer-crl")

	self := loadFiles(t, Files{block("CERTIFICATE", leaked.Chain()[0].Raw), keyOf(t, leaked), ca.cert})
	check(t, self.UseRevocations([]string{"crl"}, read, time.Now()))
	self.reload(time.Now().Add(2*time.Hour), zap.NewNop())
	if warnings := self.State().Warnings; len(warnings) != 2 || !strings.Contains(warnings[1], "refuse --peer-cert") {
		t.Errorf("a revoked broker with an overdue list has the warnings %q", warnings)
	}
}

func keyOf(t *testing.T, c *Certificates) []byte {
	der, err := x509.MarshalPKCS8PrivateKey(c.config().Certificates[0].PrivateKey)
	check(t, err)
	return block("PRIVATE KEY", der)
}

func TestPeerFilesMayBeKeyStores(t *testing.T) {
	ca := newAuthority(t)
	id, unneeded := ca.issue(t, nil), ca.issue(t, func(c *x509.Certificate) { signs(c); expired(c) })
	keys, err := pkcs12.Modern2023.Encode(id.private, id.parsed, []*x509.Certificate{unneeded.parsed}, "first")
	check(t, err)
	trust, err := pkcs12.Modern2023.EncodeTrustStore([]*x509.Certificate{ca.parsed}, "second")
	check(t, err)
	a := start(t, Options{TLS: loadFiles(t, Files{keys, keys, trust, []byte("first\nsecond\n")})})
	b := start(t, Options{TLS: ca.config(t, nil)})
	a.sendText(b.addr, "hello")
	b.expectFrame(t, "hello")
	_, err = LoadCertificates(func() (Files, error) { return Files{keys, keys, trust, []byte("first")}, nil }, time.Now())
	if err == nil || !strings.Contains(err.Error(), "--peer-ca cannot be decrypted with a password of --peer-password-file") {
		t.Error(err)
	}
}
