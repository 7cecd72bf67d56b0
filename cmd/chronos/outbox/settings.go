package outbox

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// As in connect.go, no error quotes the URL. A setting is named only if this file has its name.

// libpqSetting is one that psql knows, and that pgx would send to the server or not notice.
type libpqSetting struct {
	name, variable string
	// apply returns false for a value that the forwarder cannot obey. Without it, the setting only
	// tunes libpq, and is dropped.
	apply  func(c *pgconn.Config, value string) bool
	advice string
}

const (
	removeAdvice = "remove it"
	loginAdvice  = "log in with a password or a client certificate"
	tlsAdvice    = "give TLSv1.2 or TLSv1.3"
)

var libpqSettings = []libpqSetting{
	// Each query of the forwarder has a deadline, which finds a dead connection.
	{name: "keepalives"},
	{name: "keepalives_idle"},
	{name: "keepalives_interval"},
	{name: "keepalives_count"},
	{name: "tcp_user_timeout"},
	{name: "load_balance_hosts"}, // Only one host is the primary.
	{name: "sslcompression"},
	{name: "gsslib"},
	{name: "gssdelegation"},
	{name: "fallback_application_name", apply: func(c *pgconn.Config, name string) bool {
		c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], name)
		return true
	}},
	{"ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", limitTLS(true), tlsAdvice},
	{"ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", limitTLS(false), tlsAdvice},
	{"gssencmode", "PGGSSENCMODE", only("disable", "prefer"), "encrypt with sslmode"},
	{"requiressl", "PGREQUIRESSL", only("0"), "write sslmode=require"},
	{"hostaddr", "PGHOSTADDR", only(), "give the address as host"},
	{"requirepeer", "PGREQUIREPEER", only(), removeAdvice},
	{"sslcrl", "PGSSLCRL", only(), removeAdvice},
	{"sslcrldir", "PGSSLCRLDIR", only(), removeAdvice},
	{"sslkeylogfile", "", only(), removeAdvice},
	{"replication", "", only("0", "false", "off", "no"), removeAdvice},
	{"scram_client_key", "", only(), loginAdvice},
	{"scram_server_key", "", only(), loginAdvice},
	{"oauth_issuer", "", only(), loginAdvice},
	{"oauth_client_id", "", only(), loginAdvice},
	{"oauth_client_secret", "", only(), loginAdvice},
	{"oauth_scope", "", only(), loginAdvice},
	{"oauth_ca_file", "", only(), loginAdvice},
}

// only accepts the values that ask for what pgx does anyway.
func only(values ...string) func(*pgconn.Config, string) bool {
	return func(_ *pgconn.Config, value string) bool { return slices.Contains(values, value) }
}

var tlsVersions = map[string]uint16{"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

func limitTLS(isMin bool) func(*pgconn.Config, string) bool {
	return func(c *pgconn.Config, value string) bool {
		version := tlsVersions[strings.ToLower(value)]
		first := &pgconn.FallbackConfig{TLSConfig: c.TLSConfig}
		for _, host := range append(slices.Clone(c.Fallbacks), first) {
			switch {
			case host.TLSConfig == nil:
			case isMin:
				host.TLSConfig.MinVersion = version
			default:
				host.TLSConfig.MaxVersion = version
			}
		}
		return version != 0
	}
}

// applyLibpq obeys, drops or refuses each of libpqSettings.
func applyLibpq(c *pgconn.Config) error {
	for _, s := range libpqSettings {
		value, isGiven := c.RuntimeParams[s.name]
		delete(c.RuntimeParams, s.name)
		name := "the setting " + s.name
		if !isGiven {
			value, name = os.Getenv(s.variable), s.variable
		}
		if value == "" || s.apply == nil {
			continue
		}
		if isObeyed := s.apply(c, value); !isObeyed {
			return usage.Errorf("the forwarder cannot obey %s of the database; %s", name, s.advice)
		}
	}
	return nil
}

// parseErrors has a part of each error of pgx that is about a setting, and that setting. The
// first match counts.
var parseErrors = []struct{ part, setting string }{
	{"sslcertmode", "sslcertmode"},
	{"connect_timeout", "connect_timeout"},
	{"target_session_attrs", "target_session_attrs"},
	{"min_protocol_version", "min_protocol_version"},
	{"max_protocol_version", "max_protocol_version"},
	{"channel_binding", "channel_binding"},
	{"require_auth", "require_auth"},
	{"read service", "service"},
	{" CA ", "sslrootcert"},
	{"sslpassword", "sslpassword"},
	{"decrypt key", "sslpassword"},
	{"sslkey", "sslkey"},
	{"read cert", "sslcert"},
	{"load cert", "sslcert or sslkey"},
	{"sslmode", "sslmode"},
	{" port", "port"},
}

// explainParse converts an error of pgx's parser to one that may be shown.
func explainParse(err error) error {
	text := ""
	if parsing, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		bare := *parsing
		bare.ConnString = ""
		text = bare.Error()
	}
	subject := "the database's URL or a PG* variable"
	for _, e := range slices.Backward(parseErrors) {
		if strings.Contains(text, e.part) {
			subject = "the database's setting " + e.setting
		}
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return usage.Errorf("cannot read the file of %s: %v", subject, file.Err)
	}
	return usage.Errorf("%s is invalid, and is not shown, because it may have a password; write "+
		"postgres://USER@HOST:PORT/DATABASE or key=value pairs; %s", subject, escapeAdvice)
}
