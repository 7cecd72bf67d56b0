package config

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

// checkLine checks a command line, in which a word such as +tls stands for a valid group of flags.
func checkLine(t *testing.T, line string) (Config, error) {
	t.Helper()
	c, err := configure(t, strings.Fields(strings.NewReplacer(
		"+tls", "--tls-cert c --tls-key k",
		"+admin", "--admin-password-file p",
		"+sasl", "--kafka-protocol sasl_plaintext --admin-password-file p",
		"+oauth", "--oauth-issuer i --oauth-audience a --oauth-jwks-url https://login.test/keys",
		"+peer", "--peer-addr 192.0.2.1:9093 --peer-allow-plaintext",
	).Replace(line)), nil)
	return c, cmp.Or(err, c.Check())
}

func TestSecuritySettingsThatAreRefused(t *testing.T) {
	const local = "--listeners a=plaintext://localhost:1"
	for _, c := range [][2]string{
		{"--kafka-addr off", "add one with --listeners"},
		{local + " --kafka-addr off --advertised-addr a.test:1", "--advertised-addr has no effect"},
		{local + " --kafka-addr off --kafka-protocol ssl", "--kafka-protocol has no effect"},
		{"--listeners localhost:1", "want NAME=PROTOCOL://HOST:PORT"},
		{"--listeners INTERNAL://localhost:1", `unknown protocol "internal"`},
		{"--listeners a=ssl://localhost", "want host:port"},
		{"--listeners =ssl://localhost:1", "want a name"},
		{"--listeners default=ssl://localhost:1", "with --kafka-addr and --kafka-protocol"},
		{"--listeners http=ssl://localhost:1", "choose another name"},
		{local + ",A=plaintext://localhost:2", "two listeners named a"},
		{local + strings.Repeat(",ssl://localhost:2", 15), "shorten --listeners"},
		{"--listeners a=plaintext://127.0.0.1:9092", "both listen on 127.0.0.1:9092"},
		{local + " --advertised-listeners a=127.0.0.1:9092", "both advertise"},
		{local + " --advertised-listeners b=b.test:1", "there is no listener b"},
		{local + " --advertised-listeners a=b.test:1,a=b.test:2", "listed twice"},
		{local + " --advertised-listeners a=0.0.0.0:1", "clients cannot connect"},
		{local + " --advertised-listeners a=ssl://b.test:1", "want NAME=HOST:PORT"},
		{"--advertised-listeners default=b.test:1", "with --advertised-addr"},
		{"+peer --listeners a=plaintext://localhost:0", "--listeners (a) needs a fixed port"},
		{"--kafka-protocol sasl_ssl +admin", "give --tls-cert and --tls-key"},
		{"--http-protocol https", "give --tls-cert and --tls-key"},
		{"--kafka-protocol ssl --tls-cert a,b --tls-key a", "one key for each certificate"},
		{"+tls", "--tls-cert has no effect"},
		{"+tls +admin --kafka-protocol sasl_ssl --tls-client-ca c", "--tls-client-ca has no effect"},
		{"+tls --http-protocol https --tls-client-ca c", "--tls-client-ca has no effect"},
		{"--tls-principal-rules DEFAULT", "--tls-principal-rules has no effect"},
		{"+sasl --oauth-issuer i", "give both"},
		{"+sasl --oauth-principal-claim email", "give both"},
		{"+sasl +oauth --oauth-jwks-url http://localhost:1 --oauth-ca c", "--oauth-ca has no effect"},
		{"+oauth", "--oauth-issuer has no effect"},
		{"+sasl --sasl-mechanisms oauthbearer", "OAUTHBEARER needs --oauth-issuer"},
		{"+sasl --sasl-mechanisms GSSAPI", "not supported; choose from"},
		{"--sasl-mechanisms PLAIN", "--sasl-mechanisms has no effect"},
		{"--max-reauth 1h", "--max-reauth has no effect"},
		{"+sasl --max-reauth 1us", "below 1ms"},
		{"+admin", "--admin-password-file has no effect"},
		{"+sasl --super-users alice", "as User:NAME"},
		{"+sasl --super-users User:*", "name each user"},
		{"+sasl --super-users User:a,User:b", "with semicolons"},
		{"--super-users User:a", "--super-users has no effect"},
		{"+sasl " + local, "but --listeners (a) does not; set --authorization"},
		{"--kafka-protocol sasl_plaintext", "give --admin-password-file or --super-users"},
		{"+sasl --authorization off --http-allow-remote-writes", "HTTP needs a login"},
		{"+sasl --authorization audit --http-allow-remote-reads", "HTTP needs a login"},
		{"+sasl --http-allow-remote-writes", "--http-allow-remote-writes has no effect"},
		{"+sasl --http-proxies proxy.test", "want an IP address"},
		{"--insecure", "--insecure has no effect"},
	} {
		if _, err := checkLine(t, c[0]); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

func TestUnprotectedPortsNeedInsecure(t *testing.T) {
	for _, line := range []string{
		"--listeners a=plaintext://:1", "+sasl --kafka-addr b.test:1", "+sasl +peer",
		"+tls --kafka-protocol ssl --kafka-addr 0.0.0.0:1", "+tls --http-protocol https --http-addr :1",
	} {
		if _, err := checkLine(t, line); err == nil || !strings.HasSuffix(err.Error(), "--insecure") {
			t.Errorf("%s: %v", line, err)
		}
		if _, err := checkLine(t, line+" --insecure"); err != nil {
			t.Errorf("%s --insecure: %v", line, err)
		}
	}
}

func TestEffectiveSecurity(t *testing.T) {
	const scram = "SCRAM-SHA-256 SCRAM-SHA-512"
	for _, c := range [][2]string{
		{"--kafka-addr :1 --http-addr :2 +peer", "off default[]"},
		{"+sasl", "enforce default[" + scram + " PLAIN]"},
		{"+sasl +oauth --kafka-addr :1 --insecure", "enforce default[" + scram + " OAUTHBEARER]"},
		{"+sasl --sasl-mechanisms scram_sha_512,plain,PLAIN --authorization OFF", "off default[SCRAM-SHA-512 PLAIN]"},
		{"+tls --kafka-protocol SSL", "off default[]"},
		{"+tls --kafka-protocol SSL --tls-client-ca c --super-users User:CN=a,O=b", "enforce default[]"},
		{"+tls +admin --kafka-addr OFF --listeners SASL_SSL://:1", "enforce sasl_ssl[" + scram + " PLAIN]"},
		{"+tls +peer --listeners a=sasl_ssl://:1 --authorization audit", "audit default[] a[" + scram + " PLAIN]"},
	} {
		settings, err := checkLine(t, c[0])
		got := settings.Authorization().String()
		for _, l := range settings.Listeners() {
			got += fmt.Sprint(" ", l.Name, l.Mechanisms)
		}
		if err != nil || got != c[1] {
			t.Errorf("%s: got %q, %v; want %q", c[0], got, err, c[1])
		}
	}
}

func TestSecurityListsInYAML(t *testing.T) {
	c, err := checkLine(t, "--config "+writeConfig(t, `
kafka-addr: off
listeners: ["apps=sasl_ssl://0.0.0.0:9094", "robots=ssl://[::]:9095"]
advertised-listeners: {apps: "a.test:1", ROBOTS: "a.test:2"}
tls-cert: [my certs/a.crt, b.crt]
tls-key: [a.key, b.key]
tls-client-ca: ca.crt
tls-principal-rules: ["RULE:^CN=(.*),O=x$/$1/L", DEFAULT]
sasl-mechanisms: [PLAIN, SCRAM-SHA-512]
super-users: ["User:CN=a b,O=c", "User:d"]
http-proxies: [192.0.2.9/24, "::1"]
`))
	s := &c.Security
	proxies, _ := s.ProxyList()
	got := fmt.Sprintf("%v %q %s %q %v", c.Listeners(), s.CertFiles(), s.PrincipalRules, s.SuperUserList(), proxies)
	want := `[{apps sasl_ssl 0.0.0.0:9094 a.test:1 [PLAIN SCRAM-SHA-512] true} {robots ssl [::]:9095 a.test:2 [] true}] ` +
		`["my certs/a.crt" "b.crt"] RULE:^CN=(.*),O=x$/$1/L,DEFAULT ["User:CN=a b,O=c" "User:d"] [192.0.2.0/24 ::1/128]`
	if err != nil || got != want {
		t.Errorf("%v\ngot  %s\nwant %s", err, got, want)
	}
}

func TestAKeyInPlaceOfItsPathIsNotPrinted(t *testing.T) {
	const key = "-----BEGIN PRIVATE KEY-----\n  c2VjcmV0\n  -----END PRIVATE KEY-----\n"
	_, fromEnv := configure(t, nil, []string{"CHRONOS_TLS_KEY=" + key})
	_, fromFile := configure(t, []string{"--config", writeConfig(t, "tls-key: |\n  "+key)}, nil)
	for _, err := range []error{fromEnv, fromFile} {
		if text := fmt.Sprint(err); !strings.Contains(text, "give the path") || strings.Contains(text, "c2VjcmV0") {
			t.Error(err)
		}
	}
}
