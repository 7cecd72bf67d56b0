package server

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// banner is the start-up text on the terminal. It shows the listen addresses, the data directory,
// and either the effective security or a command to try. Warnings about unsafe settings go to the
// log instead.
type banner struct {
	config  *config.Config
	kafka   []endpoint
	web     net.Addr
	tls     *certs.Store // nil without TLS
	version string

	monitoring *httpserver.Server // nil without --metrics-addr
}

func (b banner) print(w io.Writer) {
	fmt.Fprintf(w, "%s\n", b.version)
	fmt.Fprintf(w, "Kafka clients: %s   data: %s\n", b.kafka[0].bound, b.config.DataDir)
	web := b.config.Security.HTTPProtocol + "://" + advertisedFor("", b.web.String(), b.web)
	fmt.Fprintf(w, "health, metrics and schedules: %s/health %[1]s/metrics %[1]s/v1/schedules\n", web)
	fmt.Fprintf(w, "console: %s/\n", web)
	if m := b.monitoring; m != nil {
		fmt.Fprintf(w, "health and metrics alone: %s://%s/metrics\n", b.config.Security.HTTPProtocol,
			advertisedFor("", m.Addr().String(), m.Addr()))
	}
	if b.config.UsesSecurity() {
		for _, e := range b.kafka {
			fmt.Fprintf(w, "listener %s: %s://%s, advertised as %s; %s\n", e.Name, e.Protocol, e.bound,
				e.advertised(), securityText(e.Listener))
		}
		fmt.Fprintf(w, "authorization: %s\n", b.authorizationText())
	} else {
		fmt.Fprintf(w, "try: echo hello | kcat -b %s -P -t demo -H chronos-schedule-delay=10s && "+
			"kcat -b %[1]s -C -t demo -u\n", b.kafka[0].advertised())
	}
	if b.config.Dev {
		fmt.Fprintln(w, "--dev: data is not kept after exit; to skip ahead: chronos clock advance 14d")
	}
}

func securityText(l config.Listener) string {
	text := "not encrypted; "
	if l.Protocol.UsesTLS() {
		text = "encrypted; "
	}
	switch {
	case l.Protocol.UsesSASL():
		return text + "login with " + strings.Join(l.Mechanisms, ", ")
	case l.Authenticates:
		return text + "login with a client certificate"
	}
	return text + "clients are " + acl.Anonymous
}

func (b banner) authorizationText() string {
	mode, supers := b.config.Authorization(), b.config.Security.SuperUserList()
	switch {
	case mode == authz.Off:
		return "off; every client may do everything"
	case len(supers) == 0:
		return mode.String() + "; no super users"
	}
	return mode.String() + "; super users: " + strings.Join(supers, "; ")
}

// warnings describes the settings that leave the server unprotected or that will make clients fail.
func (b banner) warnings() (all []string) {
	for _, e := range b.kafka {
		all = append(all, b.exposureWarning(e))
		advertised, flag := e.advertised(), cluster.AdvertisingFlag(e.Name)
		if !httpserver.IsLoopback(e.bound) && config.IsLoopback(advertised) {
			all = append(all, fmt.Sprintf("the advertised address %s is a loopback address, which clients "+
				"on other machines cannot use; set %s to an address of this machine", advertised, flag))
		}
		if host, _, _ := net.SplitHostPort(advertised); e.Protocol.UsesTLS() && !b.tls.Covers(host) {
			all = append(all, fmt.Sprintf("no certificate in --tls-cert is valid for the host %s, which "+
				"the listener %s advertises, so clients will reject it; issue a certificate for that host, "+
				"or correct %s", host, e.Name, flag))
		}
	}
	all = append(all, b.httpWarning(), b.config.LimitWarning())
	if b.config.Authorization() == authz.Audit {
		all = append(all, "--authorization audit logs denials but allows the requests; set "+
			"--authorization enforce once the audit log has no more denials")
	}
	if slices.Contains(b.config.Security.SuperUserList(), acl.Anonymous) {
		all = append(all, "--super-users has "+acl.Anonymous+", so a client without credentials may do "+
			"everything")
	}
	return slices.DeleteFunc(all, func(warning string) bool { return warning == "" })
}

// exposureWarning describes what other machines can do to a Kafka listener, or returns "".
func (b banner) exposureWarning(e endpoint) string {
	const anyone = "%s is open to other machines and there is no authentication: anyone who can " +
		"connect "
	switch {
	case httpserver.IsLoopback(e.bound):
	case e.Protocol == api.SASLPlaintext:
		return fmt.Sprintf("%s is open to other machines and is not encrypted: anyone on the network "+
			"can read its records and logins", e.bound)
	case e.Authenticates:
	case b.config.Authorization() == authz.Enforce:
		return fmt.Sprintf(anyone+"has the permissions of %s", e.bound, acl.Anonymous)
	case b.config.UsesSecurity():
		return fmt.Sprintf(anyone+"can read and write every topic", e.bound)
	default:
		return fmt.Sprintf(anyone+"can read and write every topic; to secure the server, run chronos "+
			"secure ./sec --host HOST, and then chronos serve --config ./sec/HOST/chronosdb.yaml", e.bound)
	}
	return ""
}

// httpWarning is like exposureWarning for the HTTP listener.
func (b banner) httpWarning() string {
	switch s := &b.config.Security; {
	case httpserver.IsLoopback(b.web):
	case b.config.Authorization() != authz.Enforce && !b.config.NeedsLogin():
		if may := b.anonymousAccess(); may != "" {
			return fmt.Sprintf("%s is open to other machines and there is no authentication: anyone who "+
				"can connect can %s", b.web, may)
		}
	case s.UsesHTTPS():
	case s.Insecure:
		return fmt.Sprintf("%s accepts passwords and tokens from other machines without encryption; "+
			"set --http-protocol https", b.web)
	case s.HTTPProxies == "":
		return fmt.Sprintf("%s is not encrypted, so it refuses credentials from other machines; set "+
			"--http-protocol https", b.web)
	}
	return ""
}

// anonymousAccess says what other machines may do over HTTP without a login, beyond monitoring.
func (b banner) anonymousAccess() string {
	switch reads, writes := b.config.AllowsRemoteReads(b.web), b.config.HTTPRemoteWrites; {
	case reads && writes:
		return "read metrics and the records of every topic, produce, cancel and move records, and " +
			"create and delete topics"
	case reads:
		return "read metrics and the records of every topic; HTTP producers and workers outside this " +
			"machine or container are refused, unless you set CHRONOS_HTTP_ALLOW_REMOTE_WRITES=true"
	case writes:
		return "produce to every topic"
	}
	return ""
}
