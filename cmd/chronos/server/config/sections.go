package config

import "github.com/chronosdb/chronosdb/cmd/chronos/usage"

// HelpSections groups the flags by subject for chronos serve --help. The first section has the
// flags that most servers need.
var HelpSections = []usage.Section{
	{Title: "General", Flags: []string{
		"data-dir", "kafka-addr", "http-addr", "metrics-addr", "advertised-addr", "config", "dev",
		"log-*", "help",
	}},
	{Title: "Topics", Flags: []string{
		"auto-create-topics", "num-partitions", "max-partitions", "topic-defaults",
	}},
	{Title: "Scheduling and deduplication", Flags: []string{
		"tick-ms", "wheel-size", "max-clock-jump", "max-downtime", "dedup-*",
	}},
	{Title: "Storage and durability", Flags: []string{
		"fsync-*", "segment-size", "journal-size", "cache-memory", "scrub-*",
	}},
	{Title: "Retention and compaction", Flags: []string{"retention-*", "compaction-*"}},
	{Title: "Tiered storage", Flags: []string{"remote-*", "s3-*"}},
	{Title: "Listeners and TLS", Flags: []string{
		"kafka-protocol", "listeners", "advertised-listeners", "http-protocol", "tls-*", "insecure",
	}},
	{Title: "Authentication and authorization", Flags: []string{
		"admin-password-file", "password-min-length",
		"sasl-mechanisms", "max-reauth", "oauth-*", "authorization",
		"super-users", "http-proxies", "audit-*", "oidc-*",
	}},
	{Title: "Connections and requests", Flags: []string{
		"max-connections*", "connections-max-idle", "max-request-bytes", "fetch-max-bytes", "http-*",
	}},
	{Title: "Cluster", Flags: []string{
		"node-id", "peer-addr", "peers", "join", "advertised-peer-addr", "rack", "weight", "peer-*",
		"accept-loss",
	}},
	{Title: "Consumer groups and transactions", Flags: []string{
		"coordinator-memory", "offset*", "group-max-*", "group-min-*", "group-initial-rebalance-delay",
		"group-consumer-*", "transaction*", "producer-id-expiration",
	}},
	{Title: "Share groups (work queues)", Flags: []string{
		"group-share-*", "errors-deadletterqueue-*",
	}},
}
