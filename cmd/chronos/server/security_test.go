package server

import (
	"crypto"
	cryptorand "crypto/rand"
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// securityFlagCases holds the cases for the security flags. The files are those of secureServer.
var securityFlagCases = []flagCase{
	{"kafka-protocol", "sasl_ssl", "kafka.o.Listeners.0.Protocol", 3, ""},
	{"listeners", "robots=ssl://127.0.0.1:0", "kafka.o.Listeners.1.Name", "robots", ""},
	{"advertised-listeners", "robots=b.test:2", "kafka.o.Listeners.1.Advertised", "b.test:2", ""},
	{"http-protocol", "https", "config.Security.HTTPProtocol", "https", ""},
	{"tls-cert", "crt", "kafka.o.TLS.o.CertFiles.0", "crt", ""},
	{"tls-key", "key", "kafka.o.TLS.o.KeyFiles.0", "key", ""},
	{"tls-client-ca", "ca", "kafka.o.TLS.o.ClientCAFile", "ca", ""},
	{"tls-password-file", "password", "kafka.o.TLS.o.PasswordFile", "password", ""},
	{"tls-crl", "crl", "kafka.o.TLS.o.CRLFiles.0", "crl", ""},
	{"tls-min-version", "1.3", "kafka.o.TLS.o.Policy.minVersion", 0x0304, ""},
	{"tls-cipher-suites", "ECDHE-RSA-AES128-GCM-SHA256", "kafka.o.TLS.o.Policy.suites.0", 0xc02f, ""},
	{"tls-principal", "spiffe", "kafka.o.Authenticator.o.Rules.PrefersSPIFFE", true, ""},
	{"tls-principal-rules", "DEFAULT", "config.Security.PrincipalRules", "DEFAULT", ""},
	{"insecure", "true", "api.o.Gate.o.Insecure", true, ""},
	{"admin-password-file", "password", "kafka.o.AdminUser", "admin", ""},
	{"password-min-length", "12", "api.serving.backends.Admin.o.PasswordMinLength", 12, ""},
	{"sasl-mechanisms", "plain", "kafka.o.Listeners.0.Mechanisms", "[PLAIN]", ""},
	{"max-reauth", "7m", "kafka.o.MaxReauth", 7 * time.Minute, ""},
	{"oauth-issuer", "i", "kafka.o.Authenticator.o.OAuth.Issuer", "i", ""},
	{"oauth-audience", "a", "kafka.o.Authenticator.o.OAuth.Audience", "a", ""},
	{"oauth-jwks-url", "https://127.0.0.1:0", "kafka.o.Authenticator.o.OAuth.JWKSURL", "https://127.0.0.1:0", ""},
	{"oauth-ca", "ca", "config.Security.OAuth.CA", "ca", ""},
	{"oauth-principal-claim", "email", "kafka.o.Authenticator.o.OAuth.PrincipalClaim", "email", ""},
	{"oauth-groups-claim", "roles", "kafka.o.Authenticator.o.OAuth.GroupsClaim", "roles", ""},
	{"oauth-scope", "kafka", "kafka.o.Authenticator.o.OAuth.Scope", "kafka", ""},
	{"oauth-jwks-token-file", "password", "config.Security.OAuth.JWKSTokenFile", "password", ""},
	{
		"oauth-more-issuers", "[{issuer: 'https://127.0.0.1:0', audience: a, prefix: p}]",
		"kafka.o.Authenticator.o.MoreIssuers.0.Prefix", "p", "",
	},
	{"authorization", "audit", "kafka.o.Authorizer.o.Mode", 1, ""},
	{"super-users", "User:ops", "kafka.o.Authorizer.o.SuperUsers", "[User:ops User:admin]", ""},
	{"http-proxies", "192.0.2.0/24", "config.Security.HTTPProxies", "192.0.2.0/24", ""},
	{"audit-log", "audit.log", "kafka.o.Audit.o.Path", "audit.log", ""},
}

// secureServer returns an unopened server with securityFlagCases and more flags. It writes the server's files to a
// new working directory.
func secureServer(t *testing.T, more string) *Server {
	t.Helper()
	t.Chdir(t.TempDir())
	ca, err := certs.NewAuthority("CA", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(certs.Request{
		Usage: certs.Peer, Name: "server", Hosts: []string{"127.0.0.1"}, Now: time.Now(), ValidFor: time.Hour,
	})
	utf16 := []byte("\xff\xfep\x00w\x00\r\x00\n\x00")
	signer, signerErr := ca.TLS()
	crl, crlErr := x509.CreateRevocationList(cryptorand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), NextUpdate: time.Now().Add(time.Hour),
	}, signer.Leaf, signer.PrivateKey.(crypto.Signer))
	err = errors.Join(err, signerErr, crlErr)
	for name, data := range map[string][]byte{
		"ca": ca.Cert, "crt": pair.Cert, "key": pair.Key, "password": utf16, "crl": crl,
	} {
		err = errors.Join(err, os.WriteFile(name, data, 0o600))
	}
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.KafkaAddr, c.HTTPAddr, c.JournalBytes = "127.0.0.1:0", "127.0.0.1:0", 16<<20
	c.Register(flags)
	for _, tc := range securityFlagCases {
		err = errors.Join(err, flags.Set(tc.name, tc.value))
	}
	if err := errors.Join(err, flags.Parse(strings.Fields(more))); err != nil {
		t.Fatal(err)
	}
	s := newServer(Options{Config: c})
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func TestEverySecurityFlagIsUsed(t *testing.T) {
	s, out := secureServer(t, ""), &strings.Builder{}
	s.o.Banner = out
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, tc := range securityFlagCases {
		if got := fieldOf(s, tc.used); !isValue(got, tc.want) {
			t.Errorf("--%s=%s: %s is %v, want %v", tc.name, tc.value, tc.used, got, tc.want)
		}
	}
	for _, want := range []string{
		"https://127.0.0.1:", "listener default: sasl_ssl://127.0.0.1:", "; encrypted; login with PLAIN\n",
		"as b.test:2; encrypted; login with a client certificate\n", "audit; super users: User:ops; User:admin\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the banner lacks %q:\n%s", want, out)
		}
	}
}

func TestUnusableSecurityFilesNameTheirFlag(t *testing.T) {
	for _, line := range []string{
		"--tls-cert key", "--tls-key missing", "--tls-client-ca key", "--tls-principal-rules RULE:(/x/",
		"--admin-password-file .", "--admin-password-file key", "--oauth-ca missing", "--audit-log missing/audit.log",
		"--oauth-jwks-url http://login.test", "--peer-ca ca --peer-cert crt --peer-key key",
		"--tls-crl ca", "--tls-password-file missing", "--peer-crl key --peer-ca ca --peer-cert crt --peer-key key",
		"--peer-names b.test --peer-ca ca --peer-cert crt --peer-key key",
		"--peer-password-file missing --peer-ca ca --peer-cert crt --peer-key key",
	} {
		err := secureServer(t, line).openAccess()
		if err == nil || !strings.Contains(err.Error(), strings.Fields(line)[0]) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// TestSecurityWarnings pretends that the listeners are bound to an address that other machines can reach.
func TestSecurityWarnings(t *testing.T) {
	for line, want := range map[string]string{
		"":                                "",
		"--advertised-addr b.test:1":      "is valid for the host b.test",
		"--authorization audit":           "allows the requests",
		"--super-users User:ANONYMOUS":    "without credentials may do everything",
		"--kafka-protocol plaintext":      "has the permissions of User:ANONYMOUS",
		"--kafka-protocol sasl_plaintext": "is not encrypted",
		"--http-protocol http":            "accepts passwords and tokens",
		"--http-protocol http --insecure=false --http-proxies=": "refuses credentials",
	} {
		s, remote := secureServer(t, "--authorization enforce "+line), tcp(t, "192.0.2.1:1")
		if err := s.openAccess(); err != nil {
			t.Fatal(err)
		}
		b := banner{config: s.config, kafka: []endpoint{{s.config.Listeners()[0], remote}}, web: remote, tls: s.access.TLS}
		// Without further flags, the only warning is about the advertised loopback address.
		if got := b.warnings(); !strings.Contains(strings.Join(got, "\n"), want) || want == "" && len(got) != 1 {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestASuperUserWithoutCredentialsIsReported(t *testing.T) {
	const passwordsOnly = "--tls-client-ca= --tls-crl= --oauth-issuer= "
	for line, want := range map[string]int{
		passwordsOnly: 0, "--admin-password-file=": 0, passwordsOnly + "--admin-password-file=": 1,
	} {
		s := secureServer(t, line)
		core, logs := observer.New(zap.WarnLevel)
		s.logger = zap.New(core)
		if err := s.openAccess(); err != nil {
			t.Fatal(err)
		}
		err := s.access.UseMetadata(func() *metadata.Image { return &metadata.Image{} })
		if got := logs.FilterMessageSnippet("no super user can log in").Len(); err != nil || got != want {
			t.Errorf("%s: %d warnings, %v", line, got, err)
		}
	}
}

func TestSecurityReadings(t *testing.T) {
	broker := func(mode string, listeners ...metadata.Listener) topology.BrokerState {
		security := metadata.BrokerSecurity{Authorization: mode, Listeners: listeners}
		return topology.BrokerState{Broker: &metadata.Broker{Security: security}}
	}
	a, b := metadata.Listener{Name: "a", Protocol: "ssl"}, metadata.Listener{Name: "b", Protocol: "ssl"}
	against := func(other topology.BrokerState) condition.Reading {
		return securitySettingsReading([]topology.BrokerState{broker("enforce", a, b), other})
	}
	for want, got := range map[string]condition.Reading{
		"":                  against(broker("enforce", b, a)),
		"authorization off": against(broker("", a, b)),
		"listeners b=ssl":   against(broker("enforce", b)),
		"b=sasl_ssl":        against(broker("enforce", a, metadata.Listener{Name: "b", Protocol: "sasl_ssl"})),
		"OAuth keys":        authenticationReading(auth.Stats{KeysErr: os.ErrDeadlineExceeded}),
		"admin password":    authenticationReading(auth.Stats{ReloadErr: os.ErrNotExist}),
	} {
		if !strings.Contains(got.Summary, want) || (got.Level == condition.Near) != (want != "") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
