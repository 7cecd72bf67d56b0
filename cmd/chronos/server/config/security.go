package config

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// Security holds the settings for TLS, authentication and authorization of clients. Lists are kept
// as the text of their flags.
type Security struct {
	KafkaProtocol, HTTPProtocol    string
	Listeners, AdvertisedListeners string

	Certs, Keys, ClientCA string // paths
	TLS                   TLS
	PrincipalRules        string

	Mechanisms        string
	OAuth             OAuth
	MaxReauth         time.Duration // 0 is unlimited
	AdminPasswordFile string
	PasswordMinLength int64 // in characters

	SuperUsers    string
	Authorization string // follows from the listeners if empty; see Config.Authorization
	HTTPProxies   string
	AuditLog      string
	Insecure      bool

	OIDC        OIDC
	HSTS        time.Duration // 0 sends no header
	AuditAccess string        // see AuditsAccess
}

const reauthMax = 365 * 24 * time.Hour

func defaultSecurity() Security {
	return Security{
		KafkaProtocol: "plaintext", HTTPProtocol: "http", OAuth: OAuth{PrincipalClaim: "sub"},
	}
}

func optionalText(target *string, kind string) pflag.Value {
	return flagvalue.Optional(flagvalue.Text(target, kind))
}

func (s *Security) register(f *pflag.FlagSet) {
	f.Var(flagvalue.OneOf(&s.KafkaProtocol, "plaintext", "ssl", "sasl_plaintext", "sasl_ssl"),
		"kafka-protocol", "security protocol of --kafka-addr")
	f.Var(optionalText(&s.Listeners, listenersKind), "listeners",
		"more listeners for Kafka clients, such as apps=sasl_ssl://0.0.0.0:9094")
	f.Var(optionalText(&s.AdvertisedListeners, advertisedKind), "advertised-listeners",
		"addresses advertised to the clients of --listeners (default: derived from --listeners)")
	f.Var(flagvalue.OneOf(&s.HTTPProtocol, "http", "https"), "http-protocol",
		"protocol of --http-addr")
	f.Var(optionalText(&s.Certs, filesKind), "tls-cert",
		"certificate chains for all TLS listeners and HTTPS, in PEM or PKCS #12; the client's SNI\n"+
			"selects one")
	f.Var(optionalText(&s.Keys, filesKind), "tls-key",
		"private keys for --tls-cert, in the same order (default: in the same files)")
	f.Var(optionalText(&s.ClientCA, "file"), "tls-client-ca",
		"CA certificates for mutual TLS, in PEM or PKCS #12; ssl listeners then require a\n"+
			"client certificate")
	f.Var(optionalText(&s.PrincipalRules, rulesKind), "tls-principal-rules",
		"Kafka's ssl.principal.mapping.rules (default: the user name is the whole subject)")
	s.TLS.register(f)
	f.Var(flagvalue.Boolean(&s.Insecure), "insecure",
		"allow other machines to use listeners without encryption or authentication, and to send\n"+
			"credentials over plain HTTP")
	f.Lookup("insecure").NoOptDefVal = "true"
	f.Var(optionalText(&s.AdminPasswordFile, "file"), "admin-password-file",
		"file with the password of the super user admin")
	f.Var(flagvalue.Integer(&s.PasswordMinLength, 0, accounts.GeneratedLength), "password-min-length",
		"fewest characters of a new password that chronos user or the HTTP API sets")
	f.Var(optionalText(&s.Mechanisms, flagvalue.ListKind), "sasl-mechanisms",
		"SASL mechanisms to offer (default: SCRAM-SHA-256 and SCRAM-SHA-512, PLAIN with TLS or on\n"+
			"loopback, and OAUTHBEARER with --oauth-issuer)")
	f.Var(flagvalue.Duration(&s.MaxReauth, 0, reauthMax), "max-reauth",
		"time after which a SASL client must authenticate again; 0 is unlimited")
	s.OAuth.register(f)
	s.registerConsole(f)
	f.Var(flagvalue.Optional(flagvalue.OneOf(&s.Authorization, "off", "audit", "enforce")),
		"authorization", "whether ACLs apply; audit only logs what enforce would deny (default: off "+
			"if no\nlistener authenticates, and enforce if all do)")
	f.Var(optionalText(&s.SuperUsers, principalsKind), "super-users",
		"more principals that may do everything, such as 'User:alice;User:CN=ops,O=example'")
	f.Var(optionalText(&s.HTTPProxies, networksKind), "http-proxies",
		"reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted")
	f.Var(optionalText(&s.AuditLog, "file"), "audit-log",
		"file for logins, denials, changes and reads (default: the server's log)")
}

// UsesHTTPS reports whether the HTTP listener uses TLS.
func (s *Security) UsesHTTPS() bool { return s.HTTPProtocol == "https" }

// splitAt splits a list whose items may contain spaces.
func splitAt(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimFunc(item, flagvalue.Invisible); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// CertFiles returns the paths in --tls-cert.
func (s *Security) CertFiles() []string { return splitAt(s.Certs, ",") }

// KeyFiles returns the paths in --tls-key.
func (s *Security) KeyFiles() []string { return splitAt(s.Keys, ",") }

// AdminUser returns the user that --admin-password-file creates, or "" without the flag.
func (s *Security) AdminUser() string {
	if s.AdminPasswordFile == "" {
		return ""
	}
	return auth.AdminUser
}

// SuperUserList returns the principals of all super users, including the administrator.
func (s *Security) SuperUserList() []string {
	all := splitAt(s.SuperUsers, ";")
	if admin := s.AdminUser(); admin != "" {
		all = append(all, "User:"+admin)
	}
	return all
}

// ProxyList returns the networks in --http-proxies.
func (s *Security) ProxyList() (all []netip.Prefix, _ error) {
	for _, item := range splitList(s.HTTPProxies) {
		network, err := netip.ParsePrefix(item)
		if addr, addrErr := netip.ParseAddr(item); addrErr == nil {
			network, err = addr.Unmap().Prefix(addr.Unmap().BitLen())
		}
		if err != nil {
			return nil, usage.Errorf("--http-proxies has %q; want an IP address, or a network such as "+
				"10.0.0.0/24", item)
		}
		all = append(all, network.Masked())
	}
	return all, nil
}

// mechanismList returns the distinct names in --sasl-mechanisms, in Kafka's spelling.
func (s *Security) mechanismList() (all []string) {
	for _, name := range splitList(strings.ToUpper(strings.ReplaceAll(s.Mechanisms, "_", "-"))) {
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// mechanismsOn returns the SASL mechanisms that a listener offers.
func (s *Security) mechanismsOn(l Listener) []string {
	if !l.Protocol.UsesSASL() {
		return nil
	}
	if given := s.mechanismList(); len(given) > 0 {
		return given
	}
	all := []string{auth.SCRAMSHA256, auth.SCRAMSHA512}
	if l.Protocol.UsesTLS() || IsLoopback(l.Addr) { // PLAIN sends the password itself.
		all = append(all, auth.Plain)
	}
	if s.OAuth.Issuer != "" {
		all = append(all, auth.OAuthBearer)
	}
	return all
}

// Authorization returns the effective authorization mode of a Config that has passed Check.
func (c *Config) Authorization() authz.Mode {
	if mode, err := authz.ParseMode(c.Security.Authorization); err == nil {
		return mode
	}
	if c.hasListener(func(l Listener) bool { return l.Authenticates }) {
		return authz.Enforce
	}
	return authz.Off
}

// UsesSecurity reports whether any setting in c.Security differs from its default.
func (c *Config) UsesSecurity() bool { return c.Security != defaultSecurity() }

func (c *Config) hasListener(matches func(Listener) bool) bool {
	return slices.ContainsFunc(c.Listeners(), matches)
}
