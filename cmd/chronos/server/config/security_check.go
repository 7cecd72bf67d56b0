package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// checkSecurity rejects security settings that contradict each other. It also rejects a setting
// that has no effect, because its author expects a protection that the server would not give.
// Package access checks the contents of the files.
func (c *Config) checkSecurity() error {
	_, proxiesErr := c.Security.ProxyList()
	return cmp.Or(c.checkListeners(), c.checkTLS(), c.checkOAuth(), c.checkSASL(),
		c.Security.checkSuperUsers(), proxiesErr, c.checkAuthorization(), c.checkExposure(),
		c.checkOIDC())
}

func (c *Config) checkTLS() error {
	s, user := &c.Security, ""
	if s.UsesHTTPS() {
		user = "--http-protocol https"
	}
	for _, l := range c.Listeners() {
		if l.Protocol.UsesTLS() {
			user = "the protocol " + l.Protocol.String() + " of " + l.Flag()
		}
	}
	takesCertificates := c.hasListener(func(l Listener) bool { return l.Protocol == api.SSL }) ||
		s.UsesHTTPS() && c.HasLogins()
	switch certs, keys := len(s.CertFiles()), len(s.KeyFiles()); {
	case keys > 0 && certs != keys:
		return usage.Errorf("--tls-cert and --tls-key name different numbers of files (%d and %d); "+
			"give one key for each certificate, in the same order", certs, keys)
	case certs == 0 && user != "":
		return usage.Errorf("%s needs a certificate; give --tls-cert and --tls-key, which chronos "+
			"secure can create", user)
	case certs > 0 && user == "":
		return usage.Errorf("--tls-cert has no effect, because no listener uses TLS; set " +
			"--kafka-protocol sasl_ssl or --http-protocol https, or remove --tls-cert and --tls-key")
	case s.ClientCA != "" && !takesCertificates:
		return usage.Errorf("--tls-client-ca has no effect, because no listener asks for a client " +
			"certificate; add a listener with the protocol ssl, or remove --tls-client-ca")
	case s.PrincipalRules != "" && s.ClientCA == "":
		return usage.Errorf("--tls-principal-rules has no effect without client certificates; give " +
			"--tls-client-ca, or remove the rules")
	}
	return s.checkTLSOptions()
}

func (c *Config) checkSASL() error {
	s := &c.Security
	known := []string{auth.SCRAMSHA256, auth.SCRAMSHA512, auth.Plain, auth.OAuthBearer}
	for _, name := range s.mechanismList() {
		if !slices.Contains(known, name) {
			return usage.Errorf("--sasl-mechanisms has %q, which is not supported; choose from %s", name,
				strings.Join(known, ", "))
		}
	}
	const noSASL = "%s has no effect, because no listener uses SASL; set --kafka-protocol sasl_ssl, " +
		"or remove %[1]s"
	switch usesSASL := c.hasListener(func(l Listener) bool { return l.Protocol.UsesSASL() }); {
	case s.Mechanisms != "" && !usesSASL:
		return usage.Errorf(noSASL, "--sasl-mechanisms")
	case s.MaxReauth != 0 && !usesSASL:
		return usage.Errorf(noSASL, "--max-reauth")
	case s.MaxReauth != 0 && s.MaxReauth < time.Millisecond:
		return usage.Errorf("--max-reauth is below 1ms; raise it, or set it to 0 for no limit")
	case s.AdminPasswordFile != "" && !c.HasLogins():
		return usage.Errorf("--admin-password-file has no effect, because no listener asks for a " +
			"password; set --kafka-protocol sasl_ssl, or remove the flag")
	}
	return nil
}

// secondPrincipal matches a principal that follows another without a semicolon.
var secondPrincipal = regexp.MustCompile(`[,\s]User:|[,\s]Group:`)

func (s *Security) checkSuperUsers() error {
	for _, principal := range s.SuperUserList() {
		switch kind, name, _ := strings.Cut(principal, ":"); {
		case kind != "User" && kind != "Group" || name == "" || name[0] == ' ':
			return usage.Errorf("--super-users has %q; write each principal as User:NAME or Group:NAME",
				principal)
		case name == "*":
			return usage.Errorf("--super-users does not support %s; name each user, or set "+
				"--authorization off", principal)
		case kind == "Group" && !s.OAuth.hasGroups():
			return usage.Errorf("--super-users has %q, but no token can name a group; give "+
				"--oauth-groups-claim", principal)
		case secondPrincipal.MatchString(name):
			return usage.Errorf("--super-users has %q; separate principals with semicolons", principal)
		}
	}
	return nil
}

func (c *Config) checkAuthorization() error {
	const isOff = "%s has no effect, because authorization is off; set --authorization enforce, or " +
		"remove %[1]s"
	s, mode, all := &c.Security, c.Authorization(), c.Listeners()
	open := slices.IndexFunc(all, func(l Listener) bool { return !l.Authenticates })
	switch {
	case s.Authorization == "" && mode == authz.Enforce && open >= 0:
		return usage.Errorf("some listeners authenticate their clients, but %s does not; set "+
			"--authorization audit to let its clients continue, or --authorization enforce to apply the "+
			"ACLs of User:ANONYMOUS to them", all[open].Flag())
	case mode == authz.Enforce && len(s.SuperUserList()) == 0:
		return usage.Errorf("authorization is enforced, but there is no super user to create ACLs; " +
			"give --admin-password-file or --super-users")
	case mode == authz.Enforce && c.HTTPRemoteWrites:
		return usage.Errorf("--http-allow-remote-writes has no effect while authorization is " +
			"enforced, because the ACLs decide who may write; remove the flag")
	case mode != authz.Enforce && open < 0 && (c.HTTPRemoteWrites || c.HTTPRemoteReads):
		return usage.Errorf("--http-allow-remote-reads and --http-allow-remote-writes have no effect, " +
			"because HTTP needs a login if every Kafka listener does; remove them, and give HTTP clients " +
			"credentials")
	case mode == authz.Off && s.SuperUsers != "":
		return usage.Errorf(isOff, "--super-users")
	}
	return nil
}

// checkExposure requires --insecure for a port that other machines can use without protection.
func (c *Config) checkExposure() error {
	switch problem := c.exposure(); {
	case problem != "" && !c.Security.Insecure:
		return usage.Errorf("%s, or accept the risk with --insecure", problem)
	case problem == "" && c.Security.Insecure && !c.HasLogins():
		// With logins, the flag also permits credentials over plain HTTP.
		return usage.Errorf("--insecure has no effect, because no other setting needs it; remove it")
	}
	return nil
}

// exposure describes the first unprotected port and its remedy, or returns "". A plaintext
// --kafka-addr and plain HTTP are exempt, because existing installations depend on them.
func (c *Config) exposure() string {
	for _, l := range c.Listeners() {
		const isOpen = " is open to other machines without "
		switch {
		case IsLoopback(l.Addr) || l.IsDefault() && l.Protocol == api.Plaintext:
		case !l.Protocol.UsesTLS():
			return l.Flag() + isOpen + "encryption; use the protocol sasl_ssl"
		case !l.Authenticates:
			return l.Flag() + isOpen + "authentication; use the protocol sasl_ssl, give --tls-client-ca"
		}
	}
	switch k, mode := &c.Cluster, c.Authorization(); {
	case !c.HasLogins() && c.Security.UsesHTTPS() && !IsLoopback(c.HTTPAddr):
		return "--http-addr is open to other machines, and HTTPS alone authenticates no client; set " +
			"--authorization enforce"
	case (mode == authz.Enforce || c.NeedsLogin()) && k.IsEnabled() && k.AllowPlaintext &&
		k.Cert == "" && !IsLoopback(k.PeerAddr):
		return "--peer-allow-plaintext lets anyone who can reach --peer-addr bypass the ACLs and " +
			"logins; give --peer-cert, --peer-key and --peer-ca"
	}
	return ""
}
