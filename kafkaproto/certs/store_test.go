package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

const day = 24 * time.Hour

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func newCA() *Authority { return must(NewAuthority("ca", time.Now(), 10*day)) }

func issue(ca *Authority, usage Usage, host string, validFor time.Duration) Pair {
	return must(ca.Issue(Request{Usage: usage, Name: host, Hosts: []string{host}, Now: time.Now(), ValidFor: validFor}))
}

type files map[string][]byte

func (f files) options() Options {
	return Options{
		CertFiles: []string{"crt"}, KeyFiles: []string{"key"}, ClientCAFile: "ca",
		ReadFile: func(path string) ([]byte, error) {
			if f[path] == nil {
				return nil, fs.ErrNotExist
			}
			return f[path], nil
		},
	}
}

// handshake returns the errors of both sides. The client presents pair even if the server does not
// list its CA.
func handshake(server *tls.Config, ca *Authority, host string, pair Pair) error {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	client := tls.Client(must(net.Dial("tcp", listener.Addr().String())), &tls.Config{
		RootCAs: ca.Pool(), ServerName: host,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			parsed, _ := pair.TLS() // An empty pair stands for no certificate.
			return &parsed, nil
		},
	})
	defer client.Close()
	accepted, result := tls.Server(must(listener.Accept()), server), make(chan error, 1)
	go func() {
		result <- accepted.Handshake()
		accepted.Close()
	}()
	_, err := io.ReadAll(client)
	return errors.Join(err, <-result)
}

func TestHandshakes(t *testing.T) {
	ca := newCA()
	first, second := issue(ca, Server, "127.0.0.1", 2*day), issue(ca, Server, "*.test", day)
	windows := bytes.ReplaceAll(slices.Concat(second.Key, second.Cert), []byte("\n"), []byte("\r\n"))
	o := files{"crt": first.Cert, "key": first.Key, "both": windows, "ca": ca.Cert}.options()
	o.CertFiles = append(o.CertFiles, "both")
	_, err := Open(o)
	wantError(t, err, "one key for each")
	o.KeyFiles = append(o.KeyFiles, "both")
	s := must(Open(o))
	for host, want := range map[string]bool{"127.0.0.1": true, "B.test": true, "b.invalid": false} {
		if err := handshake(s.ServerConfig(NoClientCert), ca, host, Pair{}); s.Covers(host) != want || (err == nil) != want {
			t.Errorf("%s: Covers is %v, and the handshake returned %v", host, s.Covers(host), err)
		}
	}
	if state := s.State(); state.Subject != "CN=*.test" || state.Flag != "--tls-cert" {
		t.Errorf("got %+v", state)
	}
	for name, c := range map[string]struct {
		pair      Pair
		strictest ClientPolicy // that still accepts the client
	}{
		"valid":   {issue(ca, Client, "app", day), RequiredClientCert},
		"none":    {Pair{}, OptionalClientCert},
		"expired": {issue(ca, Client, "app", -time.Minute), NoClientCert},
		"foreign": {issue(newCA(), Client, "app", day), NoClientCert},
		"server":  {first, NoClientCert},
	} {
		for policy := range RequiredClientCert + 1 {
			if err := handshake(s.ServerConfig(policy), ca, "b.test", c.pair); (err == nil) != (policy <= c.strictest) {
				t.Errorf("certificate %q under policy %d: %v", name, policy, err)
			}
		}
	}
}

func TestOnlyValidFilesAreUsed(t *testing.T) {
	ca, peerCA := newCA(), newCA()
	good, expired, client := issue(ca, Server, "a", day), issue(ca, Server, "a", -time.Minute), issue(ca, Client, "a", day)
	valid := files{"crt": good.Cert, "key": good.Key, "ca": ca.Cert}
	disk := maps.Clone(valid)
	core, logs := observer.New(zap.WarnLevel)
	o := disk.options()
	o.Logger, o.PeerCAs = zap.New(core), func() []*x509.Certificate { return must(ParseCertificates(peerCA.Cert)) }
	s := must(Open(o))
	config := s.ServerConfig(RequiredClientCert)
	for want, change := range map[string]files{
		"--tls-key cannot be read":     {"key": nil},
		"--tls-key key is not the key": {"key": client.Key},
		"which expired":                {"crt": expired.Cert, "key": expired.Key},
		"not a server certificate":     {"crt": client.Cert, "key": client.Key},
		"UTF-16":                       {"crt": bytes.Join(bytes.Split(good.Cert, nil), []byte{0})},
		"--peer-ca also trusts":        {"ca": slices.Concat(ca.Cert, peerCA.Cert)},
		"--tls-client-ca ca has":       {"ca": must(NewAuthority("old", time.Now(), -time.Minute)).Cert},
	} {
		maps.Copy(disk, valid)
		maps.Copy(disk, change)
		_, err := Open(o)
		wantError(t, err, want)
		s.Reload()
		s.Reload()
		wantError(t, s.State().ReloadErr, want)
		if warnings, err := logs.TakeAll(), handshake(config, ca, "a", client); err != nil || len(warnings) != 1 {
			t.Errorf("%s: the handshake returned %v, and the warnings are %v", want, err, warnings)
		}
	}

	renewed, clientCA := issue(peerCA, Peer, "a", day), newCA()
	maps.Copy(disk, files{"crt": renewed.Cert, "key": renewed.Key, "ca": clientCA.Cert})
	s.Reload()
	err := errors.Join(s.State().ReloadErr, handshake(config, peerCA, "a", issue(clientCA, Client, "b", day)))
	if err != nil {
		t.Error(err)
	}
	wantError(t, handshake(config, peerCA, "a", client), "unknown authority")
	if logs.FilterMessageSnippet("signed by --peer-ca").Len() != 1 {
		t.Errorf("the warnings are %v", logs.All())
	}
}

func TestIssueAndRenew(t *testing.T) {
	ca := newCA()
	pair := issue(ca, Server, "a", -time.Minute)
	old := must(pair.TLS()).Leaf
	pair.Cert = must(ca.Renew(pair.Cert, time.Now(), 100*day))
	leaf := must(pair.TLS()).Leaf
	_, err := leaf.Verify(x509.VerifyOptions{Roots: ca.Pool(), DNSName: "a"})
	if err != nil || !leaf.NotAfter.Equal(ca.certificate.NotAfter) || leaf.SerialNumber.Cmp(old.SerialNumber) == 0 {
		t.Errorf("the renewed certificate %v expires at %v: %v", leaf.SerialNumber, leaf.NotAfter, err)
	}
	_, err = newCA().Renew(pair.Cert, time.Now(), day)
	wantError(t, err, "not issued by")
	_, err = LoadAuthority(pair.Cert, pair.Key)
	wantError(t, err, "not a CA")
	for want, r := range map[string]Request{
		"needs a name": {Usage: Client},
		"needs a host": {Usage: Peer, Name: "a"},
		"or a port":    {Usage: Server, Name: "a", Hosts: []string{"a:9092"}},
		"expired":      {Usage: Client, Name: "a", Now: time.Now().Add(11 * day)},
	} {
		_, err := ca.Issue(r)
		wantError(t, err, want)
	}
}
