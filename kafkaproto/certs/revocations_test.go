package certs

import (
	"crypto"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

type certificate = x509.Certificate

// caBelow returns a CA that may have intermediate CAs. It is a root if parent is nil.
func caBelow(parent *Authority, name string) *Authority {
	pair := must(create(&certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage:  x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		NotBefore: time.Now().Add(-day), NotAfter: time.Now().Add(100 * day),
	}, parent))
	return must(LoadAuthority(pair.Cert, pair.Key))
}

// reissued returns another certificate for the name and key of ca.
func reissued(ca, by *Authority, validFor time.Duration) []byte {
	c := *ca.certificate
	c.SerialNumber, c.AuthorityKeyId, c.NotAfter = nil, nil, time.Now().Add(validFor)
	return must(by.sign(&c, c.PublicKey))
}

// clientOf returns a client certificate that is followed by its issuer.
func clientOf(ca *Authority, name string, validFor time.Duration) Pair {
	pair := issue(ca, Client, name, validFor)
	return Pair{slices.Concat(pair.Cert, ca.Cert), pair.Key}
}

// listOf returns a list that was issued age ago, and is due a day after that.
func listOf(ca *Authority, age time.Duration, revoked ...Pair) []byte {
	l := &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Now().Add(-age), NextUpdate: time.Now().Add(day - age),
	}
	for _, pair := range revoked {
		l.RevokedCertificateEntries = append(l.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: must(pair.TLS()).Leaf.SerialNumber, RevocationTime: l.ThisUpdate})
	}
	return signList(ca, l)
}

func signList(ca *Authority, l *x509.RevocationList) []byte {
	der := must(x509.CreateRevocationList(cryptorand.Reader, l, ca.certificate, ca.key.(crypto.Signer)))
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
}

func withBadSignature(list []byte) []byte {
	block, _ := pem.Decode(list)
	block.Bytes[len(block.Bytes)-1]++
	return pem.EncodeToMemory(block)
}

// revoking is a store with a revocation list and a manual clock.
type revoking struct {
	*Store
	disk     files
	clock    *clock.Manual
	serverCA *Authority
}

func newRevoking(authorities, list []byte) *revoking {
	r := &revoking{clock: clock.NewManual(time.Now()), serverCA: newCA()}
	server := issue(r.serverCA, Server, "a", 9*day)
	r.disk = files{"crt": server.Cert, "key": server.Key, "ca": authorities, "crl": list}
	o := r.disk.options()
	o.CRLFiles, o.Clock = []string{"crl"}, r.clock
	r.Store = must(Open(o))
	return r
}

func (r *revoking) connect(client Pair) error {
	return handshake(r.ServerConfig(OptionalClientCert), r.serverCA, "a", client)
}

func (r *revoking) warnings() error {
	if all := r.State().Warnings; len(all) > 0 {
		return errors.New(strings.Join(all, "; "))
	}
	return nil
}

func TestRevocation(t *testing.T) {
	root, other, unlisted := caBelow(nil, "root"), caBelow(nil, "other"), caBelow(nil, "unlisted")
	sent, lost, anchor := caBelow(root, "sent"), caBelow(root, "lost"), caBelow(root, "anchor")
	a, b, c := clientOf(root, "a", day), clientOf(other, "b", day), clientOf(sent, "c", day)
	r := newRevoking(slices.Concat(root.Cert, other.Cert, unlisted.Cert, anchor.Cert),
		slices.Concat(listOf(root, 0, a, lost.Pair, anchor.Pair), listOf(other, 2*day, b), listOf(sent, 0, c)))
	for _, client := range []Pair{a, b, c, clientOf(lost, "d", day), issue(anchor, Client, "e", day)} {
		wantError(t, r.connect(client), "is revoked by --tls-crl")
	}
	for _, ca := range []*Authority{root, other, sent, unlisted} {
		if err := r.connect(clientOf(ca, "a", day)); err != nil {
			t.Errorf("a client of %s: %v", ca.certificate.Subject, err)
		}
	}
	wantError(t, r.warnings(), `the list of "CN=other" in --tls-crl was due`)
	if state := r.State(); len(state.Warnings) != 1 || len(state.Lists) != 3 || len(state.Authorities) != 4 {
		t.Errorf("got %+v", state)
	}
}

func TestABadListLeavesTheWorkingOne(t *testing.T) {
	root := caBelow(nil, "root")
	sent := caBelow(root, "sent")
	a, b := clientOf(root, "a", day), clientOf(sent, "b", day)
	ofRoot, ofSent := listOf(root, time.Hour, a), listOf(sent, time.Hour, b)
	r := newRevoking(root.Cert, slices.Concat(ofRoot, ofSent))
	wantError(t, r.connect(b), "revoked")
	delta := signList(root, &x509.RevocationList{
		Number: big.NewInt(2), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(day),
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 27}, Critical: true, Value: []byte{2, 1, 1}}},
	})
	for _, c := range []struct {
		text []byte
		want string
	}{
		{nil, "cannot be read"},
		{[]byte{}, "no complete PEM block"},
		{root.Cert, "holds a CERTIFICATE and no X509 CRL"},
		{root.certificate.Raw, "no revocation list"},
		{slices.Concat(ofRoot, ofSent[:100]), "ends within"},
		{slices.Concat(ofSent, delta), "delta"},
		{slices.Concat(ofSent, listOf(caBelow(nil, "root"), 0)), `lacks a list of "CN=root"`},
		{slices.Concat(ofSent, withBadSignature(ofRoot)), `"CN=root" whose signature`},
		{slices.Concat(ofRoot, withBadSignature(listOf(sent, 0))), `"CN=sent" whose signature`},
		{ofRoot, `lacks a list of "CN=sent"`},
		{slices.Concat(ofSent, listOf(root, 2*time.Hour)), `lacks a list of "CN=root"`},
	} {
		r.disk["crl"] = c.text
		r.Reload()
		wantError(t, r.warnings(), c.want)
		wantError(t, r.connect(a), "revoked")
		wantError(t, r.connect(b), "revoked")
	}
	r.disk["crl"], r.disk["key"] = slices.Concat(listOf(root, 0), ofSent), nil // A bad key blocks no list.
	r.Reload()
	if err := errors.Join(r.warnings(), r.connect(a)); err != nil {
		t.Error(err)
	}

	r = newRevoking(root.Cert, withBadSignature(ofSent))
	if err := r.connect(b); err != nil {
		t.Errorf("a forged list revokes: %v", err)
	}
	wantError(t, r.warnings(), "whose signature")
	r.disk["ca"] = newCA().Cert
	_, err := Open(r.o)
	wantError(t, err, "none of a trusted CA")
}

// hold registers a connection of the client, and returns where the cause of its end is stored.
func (r *revoking) hold(client Pair) *error {
	chain, cause := must(ParseCertificates(client.Cert)), new(error)
	verified := must(chain[0].Verify(x509.VerifyOptions{
		Roots: Pool(r.clientCAs()), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}))
	r.Clients().Add(&net.TCPConn{}, tls.ConnectionState{PeerCertificates: chain, VerifiedChains: verified},
		func(err error) { *cause = errors.Join(*cause, err) })
	return cause
}

func TestOpenConnectionsAreCheckedAgain(t *testing.T) {
	kept, removed := caBelow(nil, "kept"), caBelow(nil, "removed")
	r := newRevoking(slices.Concat(kept.Cert, removed.Cert), listOf(removed, 0, clientOf(removed, "x", day)))
	leaked := clientOf(kept, "leaked", 5*day)
	stays, revoked := r.hold(clientOf(kept, "stays", 5*day)), r.hold(leaked)
	expires, orphan := r.hold(clientOf(kept, "short", day)), r.hold(clientOf(removed, "orphan", 5*day))
	r.Reload()
	if err := errors.Join(*stays, *revoked, *expires, *orphan); err != nil {
		t.Fatal(err)
	}
	r.disk["ca"], r.disk["crl"] = reissued(kept, kept, 200*day), listOf(kept, 0, leaked)
	r.Reload()
	wantError(t, *revoked, `the certificate "CN=leaked"`)
	wantError(t, *orphan, `"CN=orphan"`)
	wantError(t, *orphan, "not in --tls-client-ca")
	if *expires != nil {
		t.Errorf("before its expiry: %v", *expires)
	}
	r.clock.Advance(2 * day)
	r.Reload()
	wantError(t, *expires, "expired at")
	if *stays != nil || strings.Contains((*revoked).Error(), "\n") {
		t.Errorf("the client of a renewed CA has %v, and the revoked client %v", *stays, *revoked)
	}
}

// exchange runs a handshake and reads until the end, so that the client gets any session ticket.
func exchange(server, client *tls.Config) (tls.ConnectionState, error) {
	listener := must(tls.Listen("tcp", "127.0.0.1:0", server))
	defer listener.Close()
	c := tls.Client(must(net.Dial("tcp", listener.Addr().String())), client)
	defer c.Close()
	accepted, result := must(listener.Accept()), make(chan error, 1)
	go func() {
		result <- accepted.(*tls.Conn).Handshake()
		accepted.Close()
	}()
	_, err := io.ReadAll(c)
	return c.ConnectionState(), errors.Join(err, <-result)
}

func TestNoSessionOutlivesARevocation(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		ca := newCA()
		r, client := newRevoking(ca.Cert, listOf(ca, 0)), clientOf(ca, "app", day)
		server, config := r.ServerConfig(RequiredClientCert), &tls.Config{
			RootCAs: r.serverCA.Pool(), ServerName: "a", MaxVersion: version,
			Certificates: []tls.Certificate{must(client.TLS())}, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		}
		must(exchange(server, config))
		if must(exchange(server, config)).DidResume {
			t.Error("a session was resumed")
		}
		r.disk["crl"] = listOf(ca, 0, client)
		r.Reload()
		_, err := exchange(server, config)
		wantError(t, err, "revoked")
	}
}
