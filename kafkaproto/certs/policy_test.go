package certs

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPolicy(t *testing.T) {
	const cbc, gcm = tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
	const chacha, modern = tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_AES_128_GCM_SHA256
	ca := newCA()
	server := issue(ca, Server, "a", day)
	o := files{"crt": server.Cert, "key": server.Key, "ca": ca.Cert}.options()
	for _, c := range []struct {
		version, suites string
		accepted        []uint16
		notes           int
	}{
		{"", "", []uint16{cbc, gcm, chacha, modern}, 0},
		{"TLSv1.2", StrictSuites, []uint16{gcm, chacha, modern}, 0},
		{"1.3", "ECDHE-RSA-AES128-GCM-SHA256", []uint16{modern}, 0},
		{"", "ecdhe-ecdsa-aes128-sha:DHE-RSA-AES128-GCM-SHA256", []uint16{cbc, modern}, 1},
		{
			"", "tls_ecdhe_ecdsa_with_chacha20_poly1305_sha256, TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
			[]uint16{cbc, chacha, modern},
			0,
		},
		{"", "TLS_AES_256_GCM_SHA384", []uint16{modern}, 1},
	} {
		o.Policy = must(ParsePolicy(c.version, c.suites))
		s := must(Open(o))
		for _, suite := range []uint16{cbc, gcm, chacha, modern} {
			client := &tls.Config{RootCAs: ca.Pool(), ServerName: "a"}
			if suite != modern {
				client.MaxVersion, client.CipherSuites = tls.VersionTLS12, []uint16{suite}
			}
			for _, policy := range []ClientPolicy{NoClientCert, OptionalClientCert} {
				_, err := exchange(s.ServerConfig(policy), client)
				if (err == nil) != slices.Contains(c.accepted, suite) || len(o.Policy.notes) != c.notes {
					t.Errorf("%+v, %s: %v, notes %q", c, tls.CipherSuiteName(suite), err, o.Policy.notes)
				}
			}
		}
	}
	for want, c := range map[string][2]string{
		"want 1.2 or 1.3": {"1.1", ""}, "insecure": {"", "TLS_ECDHE_RSA_WITH_RC4_128_SHA"},
		`"HIGH", which is no supported`: {"", "HIGH:!aNULL"}, "has no supported": {"", "DHE-RSA-AES128-SHA"},
	} {
		_, err := ParsePolicy(c[0], c[1])
		wantError(t, err, want)
	}
	o.Policy = must(ParsePolicy("", "ECDHE-RSA-AES128-GCM-SHA256"))
	_, err := Open(o)
	wantError(t, err, "needs an ECDSA suite")
}

func TestSPIFFE(t *testing.T) {
	const id = "spiffe://example.org/ns/shop/sa/billing"
	nameOf := func(rules Rules, uris ...string) (string, error) {
		c := &certificate{Subject: pkix.Name{CommonName: "workload"}}
		for _, uri := range uris {
			c.URIs = append(c.URIs, must(url.Parse(uri)))
		}
		return rules.NameOf(must(must(create(c, nil)).TLS()).Leaf)
	}
	plain := must(ParseRules(CommonNameRule))
	short := must(ParseRules(`RULE:^spiffe:\/\/example\.org\/ns\/(.+)\/sa\/(.+)$/$1.$2/`))
	released := plain
	plain.PrefersSPIFFE, short.PrefersSPIFFE = true, true
	got := []string{
		must(nameOf(released, id)), must(nameOf(plain, id)), must(nameOf(short, id)), must(nameOf(plain, "urn:app")),
	}
	if want := []string{"workload", id, "shop.billing", "workload"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, uris := range [][]string{{id, id + "2"}, {"urn:app", id}, {id + ",CN=ops"}, {"spiffe://example.org"}} {
		_, err := nameOf(plain, uris...)
		wantError(t, err, "exactly one")
	}
	_, err := nameOf(short, "spiffe://other.example/ns/shop/sa/billing")
	wantError(t, err, "no rule")
}

func TestAnExpiredCrossCertificateIsLeftOut(t *testing.T) {
	old, root := caBelow(nil, "old"), caBelow(nil, "root")
	issuer := caBelow(root, "issuer")
	leaf := issue(issuer, Server, "a", 30*day)
	cross, stale := reissued(root, old, -time.Hour), reissued(issuer, root, -time.Hour)
	disk := files{"key": leaf.Key, "ca": root.Cert}
	for _, c := range []struct {
		issuers []byte
		warning string
	}{
		{slices.Concat(issuer.Cert, cross), `expired certificate "CN=root"`},
		{slices.Concat(cross, issuer.Cert, root.Cert), ""},
		{slices.Concat(stale, issuer.Cert), ""},
	} {
		disk["crt"] = slices.Concat(leaf.Cert, c.issuers)
		s := must(Open(disk.options()))
		state, warnings := s.State(), strings.Join(s.State().Warnings, "")
		err := handshake(s.ServerConfig(NoClientCert), root, "a", Pair{})
		if err != nil || state.Subject != "CN=a" || !strings.Contains(warnings, c.warning) ||
			(warnings == "") != (c.warning == "") {
			t.Errorf("want %q, got %v and %+v", c.warning, err, state)
		}
	}
	disk["crt"] = slices.Concat(leaf.Cert, stale)
	_, err := Open(disk.options())
	wantError(t, err, `"CN=issuer", which expired`)

	// The clients of this chain may trust only the old root.
	disk["crt"] = slices.Concat(leaf.Cert, issuer.Cert, reissued(root, old, day))
	s := must(Open(disk.options()))
	disk["crt"] = slices.Concat(leaf.Cert, issuer.Cert, cross)
	s.Reload()
	wantError(t, s.State().ReloadErr, `"CN=root", which expired`)
}
