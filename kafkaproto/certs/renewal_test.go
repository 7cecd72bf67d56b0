package certs

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestARenewalKeepsTheAdvertisedHosts(t *testing.T) {
	ca := newCA()
	good, other, wider := issue(ca, Server, "a.test", day), issue(ca, Server, "b", day), issue(ca, Server, "*.test", day)
	disk := files{"crt": good.Cert, "key": good.Key, "ca": ca.Cert}
	o := disk.options()
	o.Hosts = []string{"a.test", "never-covered"}
	s := must(Open(o))
	disk["crt"], disk["key"] = other.Cert, other.Key
	s.Reload()
	wantError(t, s.State().ReloadErr, "advertised host a.test")
	if err := handshake(s.ServerConfig(NoClientCert), ca, "a.test", Pair{}); err != nil {
		t.Error(err)
	}
	disk["crt"], disk["key"] = wider.Cert, wider.Key
	s.Reload()
	if s.State().ReloadErr != nil || !s.Covers("c.test") {
		t.Errorf("a certificate with the host is refused: %v", s.State().ReloadErr)
	}
}

func TestNoCAOfABundleIsDropped(t *testing.T) {
	first, old, added := newCA(), newCA(), newCA()
	server, client := issue(first, Server, "a", day), issue(old, Client, "app", day)
	disk := files{"crt": server.Cert, "key": server.Key, "ca": slices.Concat(first.Cert, old.Cert)}
	s := must(Open(disk.options()))
	joined := slices.Concat(first.Cert, bytes.TrimSpace(old.Cert), added.Cert)
	for _, c := range []struct {
		text []byte
		want string
	}{
		{slices.Concat(first.Cert, old.Cert[:60], []byte("!"), old.Cert[61:], added.Cert), "number 2 near line"},
		{slices.Concat(first.Cert, []byte("  "), old.Cert, added.Cert), "number 2 near line"},
		{slices.Concat(first.Cert, old.Cert[:100]), "ends within"},
		{slices.Concat(first.Cert, []byte("\ufeff"), old.Cert), "byte order mark on line"},
		{joined, ""},
	} {
		disk["ca"] = c.text
		s.Reload()
		if c.want != "" {
			wantError(t, s.State().ReloadErr, c.want)
		}
		if err := handshake(s.ServerConfig(RequiredClientCert), first, "a", client); err != nil {
			t.Errorf("%s: %v", c.want, err)
		}
	}
	if n := len(s.clientCAs()); n != 3 {
		t.Errorf("the joined file has %d authorities", n)
	}

	disk["ca"] = slices.Concat(first.Cert, old.Cert[:60], []byte("!"), old.Cert[61:])
	s = must(Open(disk.options()))
	s.Reload()
	wantError(t, s.State().ReloadErr, "cannot be decoded")

	disk["ca"] = slices.Concat(first.Cert, []byte("\ufeff"), old.Cert)
	_, err := Open(disk.options())
	wantError(t, err, "byte order mark on line")
}

func TestWhatTheStartAcceptsStopsNoRenewal(t *testing.T) {
	ca, retired, added := newCA(), newCA().Cert, newCA().Cert
	behind := func(mark string) (text []byte) {
		for line := range bytes.Lines(retired) {
			text = append(append(text, mark...), line...)
		}
		return text
	}
	for name, c := range map[string]struct {
		text       []byte
		isReported bool
	}{
		"a comment":           {behind("#"), false},
		"an indented comment": {behind("  # "), false},
		"another mark":        {behind("; "), false},
		"the first line only": {slices.Concat([]byte("#"), retired), false},
		"prose":               {[]byte("Paste from -----BEGIN to -----END here.\n"), false},
		"an indented block":   {behind("  "), true},
		"a damaged block":     {slices.Concat(retired[:60], []byte("!"), retired[61:]), true},
	} {
		first, renewed := issue(ca, Server, "a", day), issue(ca, Server, "b", day)
		disk := files{"crt": first.Cert, "key": first.Key, "ca": slices.Concat(ca.Cert, c.text)}
		s := must(Open(disk.options()))
		disk["crt"], disk["key"], disk["ca"] = renewed.Cert, renewed.Key, slices.Concat(disk["ca"], added)
		s.Reload()
		err := handshake(s.ServerConfig(RequiredClientCert), ca, "b", issue(ca, Client, "c", day))
		if reported := s.State().ReloadErr; err != nil || len(s.clientCAs()) != 2 || (reported != nil) != c.isReported {
			t.Errorf("%s: %v, with %d authorities; the reload reports %v", name, err, len(s.clientCAs()), reported)
		}
	}
}

func TestAChainMayHaveAnyOrder(t *testing.T) {
	ca, stranger := newCA(), must(NewAuthority("stranger", time.Now(), day))
	leaf := issue(ca, Server, "a", day)
	want := slices.Concat(leaf.Cert, ca.Cert, stranger.Cert)
	for _, text := range [][]byte{want, slices.Concat(stranger.Cert, ca.Cert, leaf.Cert)} {
		pair, chain, err := ParseKeyPair("cert", text, "key", leaf.Key)
		if err != nil || !bytes.Equal(encodeChain(chain), want) || !pair.Leaf.Equal(chain[0]) || len(pair.Certificate) != 3 {
			t.Errorf("got %d certificates, %v", len(chain), err)
		}
	}
}

func TestEachClientCAInUseIsWatched(t *testing.T) {
	lasting, ending := must(NewAuthority("lasting", time.Now(), 90*day)), must(NewAuthority("ending", time.Now(), 2*day))
	server := issue(lasting, Server, "a", 60*day)
	disk := files{"crt": server.Cert, "key": server.Key, "ca": slices.Concat(lasting.Cert, ending.Cert)}
	o, now := disk.options(), clock.NewManual(time.Now())
	o.Clock = now
	s := must(Open(o))
	want := func(when, subject string) {
		t.Helper()
		if state := s.State(); state.Subject != subject || state.IsPartial != (subject == "CN=ending") {
			t.Errorf("%s: %+v, want %s", when, state, subject)
		}
	}
	connect := func(ca *Authority) {
		if err := handshake(s.ServerConfig(OptionalClientCert), lasting, "a", issue(ca, Client, "app", day)); err != nil {
			t.Fatal(err)
		}
	}
	connect(lasting)
	want("while no client uses the other CA", "CN=a")
	connect(ending)
	want("after a client has used it", "CN=ending")
	disk["ca"] = slices.Concat(ending.Cert, lasting.Cert)
	s.Reload()
	want("after a reload", "CN=ending")
	renewed, short := server, issue(lasting, Server, "a", 3*day)
	disk["crt"], disk["key"] = short.Cert, short.Key
	s.Reload()
	now.Advance(4 * day)
	want("when the server's certificate has expired too", "CN=a")
	disk["crt"], disk["key"] = renewed.Cert, renewed.Key
	s.Reload()
	want("when that is renewed", "CN=ending")
	now.Advance(inUseFor - 4*day + time.Second)
	want("when its clients have gone", "CN=a")
}
