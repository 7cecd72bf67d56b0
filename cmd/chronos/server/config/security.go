package config

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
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

func optionalText(target *string, kind string) *flagvalue.Value[string] {
	return flagvalue.Optional(flagvalue.Text(target, kind))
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

// defaultSecurity is computed once, because Default builds the rows of all flags.
var defaultSecurity = sync.OnceValue(func() Security { return Default().Security })

// UsesSecurity reports whether any setting in c.Security differs from its default.
func (c *Config) UsesSecurity() bool { return c.Security != defaultSecurity() }

func (c *Config) hasListener(matches func(Listener) bool) bool {
	return slices.ContainsFunc(c.Listeners(), matches)
}
