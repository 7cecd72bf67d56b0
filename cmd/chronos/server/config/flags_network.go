package config

import (
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

func (c *Config) listenerFlags() []setting {
	s := &c.Security
	return []setting{
		newFlag("kafka-protocol",
			flagvalue.OneOf(&s.KafkaProtocol, "plaintext", "ssl", "sasl_plaintext", "sasl_ssl"),
			"security protocol of --kafka-addr").preset("plaintext"),
		newFlag("listeners", optionalText(&s.Listeners, listenersKind),
			"more listeners for Kafka clients, such as apps=sasl_ssl://0.0.0.0:9094"),
		newFlag("advertised-listeners", optionalText(&s.AdvertisedListeners, advertisedKind),
			"addresses advertised to the clients of --listeners (default: derived from --listeners)"),
		newFlag("http-protocol", flagvalue.OneOf(&s.HTTPProtocol, "http", "https"),
			"protocol of --http-addr").preset("http"),
		newFlag("tls-cert", optionalText(&s.Certs, filesKind),
			"certificate chains for all TLS listeners and HTTPS, in PEM or PKCS #12; the client's SNI "+
				"selects one"),
		newFlag("tls-key", optionalText(&s.Keys, filesKind),
			"private keys for --tls-cert, in the same order (default: in the same files)"),
		newFlag("tls-client-ca", optionalText(&s.ClientCA, "file"),
			"CA certificates for mutual TLS, in PEM or PKCS #12; ssl listeners then require a client "+
				"certificate"),
		newFlag("tls-principal-rules", optionalText(&s.PrincipalRules, rulesKind),
			"Kafka's ssl.principal.mapping.rules (default: the user name is the whole subject)"),
		newFlag("tls-password-file", optionalText(&s.TLS.PasswordFile, "file"),
			"file with the passwords of PKCS #12 files and encrypted keys, one on each line"),
		newFlag("tls-crl", optionalText(&s.TLS.CRLs, filesKind),
			"revocation lists for client certificates, in PEM or DER"),
		newFlag("tls-principal",
			flagvalue.Optional(flagvalue.OneOf(&s.TLS.Principal, "subject", "spiffe")),
			"what names the user of a client certificate; spiffe takes the SPIFFE ID if there is one "+
				"(default: subject)"),
		newFlag("tls-min-version", optionalText(&s.TLS.MinVersion, "version"),
			"lowest TLS version of all listeners and HTTPS: 1.2 or 1.3 (default: 1.2)"),
		newFlag("tls-cipher-suites", optionalText(&s.TLS.CipherSuites, flagvalue.ListKind),
			"cipher suites for TLS 1.2, by their IANA or OpenSSL names (default: all with ECDHE and AES "+
				"or ChaCha20, except CBC with SHA-256)"),
		newFlag("insecure", flagvalue.Boolean(&s.Insecure),
			"allow other machines to use listeners without encryption or authentication, and to send "+
				"credentials over plain HTTP"),
	}
}

func (c *Config) authFlags() []setting {
	s := &c.Security
	return slices.Concat([]setting{
		newFlag("admin-password-file", optionalText(&s.AdminPasswordFile, "file"),
			"file with the password of the super user admin"),
		newFlag("password-min-length",
			flagvalue.Integer(&s.PasswordMinLength, 0, accounts.GeneratedLength),
			"fewest characters of a new password that chronos user or the HTTP API sets"),
		newFlag("sasl-mechanisms", optionalText(&s.Mechanisms, flagvalue.ListKind),
			"SASL mechanisms to offer (default: SCRAM-SHA-256 and SCRAM-SHA-512, PLAIN with TLS or on "+
				"loopback, and OAUTHBEARER with --oauth-issuer)"),
		newFlag("max-reauth", flagvalue.Duration(&s.MaxReauth, 0, 365*day),
			"time after which a SASL client must authenticate again; 0 is unlimited"),
	}, s.OAuth.issuerFlags(), []setting{
		newFlag("oauth-more-issuers", optionalText(&s.OAuth.MoreIssuers, issuersKind),
			"more issuers, as a list of maps; the keys are the other flags without oauth-, and prefix, "+
				"which comes before the names of the issuer's users and groups"),
		newFlag("authorization",
			flagvalue.Optional(flagvalue.OneOf(&s.Authorization, "off", "audit", "enforce")),
			"whether ACLs apply; audit only logs what enforce would deny (default: off if no listener "+
				"authenticates, and enforce if all do)"),
		newFlag("super-users", optionalText(&s.SuperUsers, principalsKind),
			"more principals that may do everything, such as 'User:alice;User:CN=ops,O=example'"),
		newFlag("http-proxies", optionalText(&s.HTTPProxies, networksKind),
			"reverse proxies whose X-Forwarded-For and X-Forwarded-Proto headers are trusted"),
		newFlag("audit-access", flagvalue.Optional(flagvalue.OneOf(&s.AuditAccess, "on", "off")),
			"whether the audit log has successful logins, and reads of records over HTTP (default: on "+
				"with --audit-log)"),
		newFlag("audit-log", optionalText(&s.AuditLog, "file"),
			"file for logins, denials, changes and reads (default: the server's log)"),
		newFlag("oidc-client-id", optionalText(&s.OIDC.ClientID, "name"),
			"client ID of the console at the identity provider; turns on its OpenID Connect login"),
		newFlag("oidc-client-secret-file", optionalText(&s.OIDC.SecretFile, "file"),
			"file with the secret of --oidc-client-id (default: a public client)"),
		newFlag("oidc-redirect-urls", optionalText(&s.OIDC.RedirectURLs, flagvalue.ListKind),
			"addresses at which browsers open the console, as registered with the identity provider"),
		newFlag("oidc-issuer", optionalText(&s.OIDC.Issuer, "url"),
			"which of the issuers of tokens the console's users log in with (default: the first)"),
		newFlag("oidc-scopes", optionalText(&s.OIDC.Scopes, flagvalue.ListKind),
			"scopes that the console requests besides openid (default: profile and email)"),
	})
}

// issuerFlags returns the flags that are also the keys of --oauth-more-issuers.
func (o *OAuth) issuerFlags() []setting {
	return []setting{
		newFlag("oauth-issuer", optionalText(&o.Issuer, "url"), "issuer (iss) that a token must have"),
		newFlag("oauth-audience", optionalText(&o.Audience, flagvalue.ListKind),
			"audiences, separated by commas, of which a token's aud must have one"),
		newFlag("oauth-jwks-url", optionalText(&o.JWKSURL, "url"),
			"URL of the issuer's public keys, with HTTPS, a loopback address or file: (default: found by "+
				"OpenID Connect discovery)"),
		newFlag("oauth-jwks-token-file", optionalText(&o.JWKSTokenFile, "file"),
			"file with a bearer token for the issuer's keys, which Kubernetes requires"),
		newFlag("oauth-ca", optionalText(&o.CA, "file"),
			"CA certificates for the issuer's URLs, in PEM (default: those of the system)"),
		newFlag("oauth-principal-claim", flagvalue.Text(&o.PrincipalClaim, flagvalue.ListKind),
			"claims that hold the user name; the first that a token has applies").preset("sub"),
		newFlag("oauth-groups-claim", optionalText(&o.GroupsClaim, flagvalue.ListKind),
			"claims that hold the user's groups, for ACLs with Group: principals"),
		newFlag("oauth-scope", optionalText(&o.Scope, flagvalue.ListKind),
			"scopes that a token must all have, in scope or scp"),
	}
}

func (c *Config) connectionFlags() []setting {
	s := &c.Security
	return []setting{
		newFlag("max-connections", flagvalue.Integer(&c.MaxConnections, 1, connectionsMax),
			"maximum open Kafka connections, capped at half of the file descriptor limit; at the limit, "+
				"the longest-idle connection is closed").
			preset(kafkaproto.ConnectionsMaxDefault).config("max.connections", asInt),
		newFlag("max-connections-per-ip", flagvalue.Integer(&c.MaxPerAddress, 0, connectionsMax),
			"maximum open Kafka connections per remote IP address; more are refused; 0 is unlimited").
			config("max.connections.per.ip", asInt),
		newFlag("connections-max-idle", flagvalue.Duration(&c.MaxIdle, time.Second, expirationMax),
			"time after which a Kafka connection without a request in flight is closed").
			preset(kafkaproto.IdleTimeoutDefault).config("connections.max.idle.ms", asLong),
		newFlag("max-request-bytes",
			flagvalue.Size(&c.MaxRequestBytes, 1<<20, defaults.RequestBytesMax),
			"maximum size of a produce request, and of a group request up to 32MiB; other requests are "+
				"limited to 1MiB").
			preset(kafkaproto.MaxRequestBytesDefault).config("socket.request.max.bytes", asInt),
		newFlag("fetch-max-bytes", flagvalue.Size(&c.FetchBytes, 1<<10, defaults.RequestBytesMax),
			"maximum size of the records in a fetch response; a larger first batch is still returned").
			preset(api.FetchBytesMaxDefault).config("fetch.max.bytes", asInt),
		newFlag("http-allow-remote-writes", flagvalue.Boolean(&c.HTTPRemoteWrites),
			"accept HTTP writes without a login from other machines; all but producing also need "+
				"remote reads"),
		&row{
			name: "http-allow-remote-reads", isSwitch: true, value: remoteReads{c},
			help: "let other machines read records over HTTP without a login, within any enforced ACLs " +
				"(default: only if a Kafka listener without a login is open to them)",
		},
		newFlag("http-max-connections",
			flagvalue.Integer(&c.HTTPConnections, httpserver.ConnectionsMin, httpConnsMax),
			"maximum open HTTP connections, in addition to --http-max-worker-connections").preset(256),
		newFlag("http-max-worker-connections",
			flagvalue.Integer(&c.HTTPWorkers, httpserver.ConnectionsMin, httpConnsMax),
			"maximum further HTTP connections; this number also limits the polls for jobs").preset(16384),
		newFlag("http-hsts", flagvalue.Duration(&s.HSTS, 0, 2*365*day),
			"how long browsers must use HTTPS for all ports of the console's host name; 0 sends no "+
				"Strict-Transport-Security header"),
	}
}

func (c *Config) clusterFlags() []setting {
	return append([]setting{
		newFlag("node-id", flagvalue.Integer(&c.NodeID, 0, math.MaxInt32), "broker ID of this server").
			preset(1),
	}, c.peerFlags()...)
}

// peerFlags returns the flags that a single node cannot have.
func (c *Config) peerFlags() []setting {
	return []setting{
		newFlag("peer-addr", flagvalue.Optional(flagvalue.Address(&c.Cluster.PeerAddr)),
			"listen address for other brokers; permanently makes this server a broker of a cluster"),
		newFlag("peers", optionalText(&c.Cluster.Peers, brokersKind),
			"brokers that bootstrap a new cluster, even if it has only one, as "+
				"1@host:9093,2@host:9093,3@host:9093; a broker that is not listed joins them"),
		newFlag("join", optionalText(&c.Cluster.Join, brokersKind),
			"peer addresses of brokers in an existing cluster to join"),
		newFlag("advertised-peer-addr", flagvalue.Advertised(&c.Cluster.AdvertisedPeerAddr),
			"address advertised to other brokers (default: its entry in --peers, or --peer-addr)"),
		newFlag("rack", optionalText(&c.Cluster.Rack, "name"),
			"rack or zone of this broker; replicas are spread across racks, and consumers with the same "+
				"client.rack fetch from this broker"),
		newFlag("weight", flagvalue.Integer(&c.Cluster.Weight, 1, topology.WeightMax),
			"relative weight of this broker in the placement of new partitions").preset(weightDefault),
		newFlag("peer-cert", optionalText(&c.Cluster.Cert, "file"),
			"this broker's certificate for mutual TLS, in PEM or PKCS #12"),
		newFlag("peer-key", optionalText(&c.Cluster.Key, "file"),
			"private key for --peer-cert (default: in the same file)"),
		newFlag("peer-ca", optionalText(&c.Cluster.CA, "file"),
			"CA certificate that signs the brokers' certificates, in PEM or PKCS #12"),
		newFlag("peer-password-file", optionalText(&c.Cluster.TLS.PasswordFile, "file"),
			"file with the passwords of --peer-cert, --peer-key and --peer-ca, one on each line"),
		newFlag("peer-crl", optionalText(&c.Cluster.TLS.CRLs, filesKind),
			"revocation lists for the brokers' certificates, in PEM or DER"),
		newFlag("peer-names", optionalText(&c.Cluster.TLS.Names, flagvalue.ListKind),
			"host names, IP addresses or URIs, of which a broker's certificate must have one, such as "+
				"*.brokers.example (default: any certificate from --peer-ca)"),
		newFlag("peer-allow-plaintext", flagvalue.Boolean(&c.Cluster.AllowPlaintext),
			"connect to brokers on other machines without TLS; anyone who can reach --peer-addr can then "+
				"act as a broker"),
		newFlag("accept-loss", flagvalue.Boolean(&c.Cluster.AcceptLoss),
			"go on without files that are missing or outdated, or let an empty data directory replace "+
				"this broker's previous one, even if records are lost"),
	}
}
