package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// flagConfig is a broker config whose value is that of a flag.
type flagConfig struct {
	// name is Kafka's name if there is one, and otherwise starts with "chronos.".
	name string
	flag string
	kind metadata.ConfigType
}

// flagConfigs returns the broker configs that flags set. The manual's table must list them.
func flagConfigs() []flagConfig {
	const (
		boolean, text, list   = metadata.ConfigBoolean, metadata.ConfigString, metadata.ConfigList
		integer, long, double = metadata.ConfigInt, metadata.ConfigLong, metadata.ConfigDouble
	)
	all := []flagConfig{
		{"log.dirs", "data-dir", text},
		{"auto.create.topics.enable", "auto-create-topics", boolean},
		{"num.partitions", "num-partitions", integer},
		{"log.segment.bytes", "segment-size", integer},
		{"log.retention.check.interval.ms", "retention-check-interval", long},
		{"log.cleaner.backoff.ms", "compaction-check-interval", long},
		{"log.cleaner.dedupe.buffer.size", "compaction-memory", long},
		{"log.cleaner.io.max.bytes.per.second", "compaction-bytes-per-second", double},
		{"socket.request.max.bytes", "max-request-bytes", integer},
		{"fetch.max.bytes", "fetch-max-bytes", integer},
		{"max.connections", "max-connections", integer},
		{"max.connections.per.ip", "max-connections-per-ip", integer},
		{"connections.max.idle.ms", "connections-max-idle", long},
		{"transaction.max.timeout.ms", "transaction-max-timeout", integer},
		{"transaction.abort.timed.out.transaction.cleanup.interval.ms", transactionCheck, integer},
		{"transaction.remove.expired.transaction.cleanup.interval.ms", transactionCheck, integer},
		// Kafka has integers for these two, which end at 24 days.
		{"transactional.id.expiration.ms", "transactional-id-expiration", long},
		{"producer.id.expiration.ms", "producer-id-expiration", long},
		{"producer.id.expiration.check.interval.ms", "retention-check-interval", integer},
		{"offsets.retention.minutes", "offsets-retention", integer},
		{"offsets.retention.check.interval.ms", "offsets-retention-check-interval", long},
		{"offset.metadata.max.bytes", "offset-metadata-max-bytes", integer},
		{"group.max.size", "group-max-size", integer},
		{"group.initial.rebalance.delay.ms", "group-initial-rebalance-delay", integer},
		{"group.min.session.timeout.ms", "group-min-session-timeout", integer},
		{"group.max.session.timeout.ms", "group-max-session-timeout", integer},
		{"group.consumer.max.size", "group-consumer-max-size", integer},
		{"group.consumer.assignors", "group-consumer-assignors", list},
		{"group.consumer.migration.policy", "group-consumer-migration-policy", text},
		{"group.share.max.size", "group-share-max-size", integer},
		{"group.share.max.share.sessions", "group-share-max-share-sessions", integer},
		{metadata.DeadLetterPrefixConfig, "errors-deadletterqueue-topic-name-prefix", text},
		{"errors.deadletterqueue.auto.create.topics.enable", createDeadLetters, boolean},
		{"chronos.fsync.mode", "fsync-mode", text},
		{"chronos.fsync.interval.ms", "fsync-interval", long},
		{"chronos.journal.bytes", "journal-size", long},
		{"chronos.tick.ms", "tick-ms", integer},
		{"chronos.wheel.size", "wheel-size", integer},
		{"chronos.max.clock.jump.ms", "max-clock-jump", long},
		{"chronos.max.downtime.ms", "max-downtime", long},
		{metadata.ConfigDedupTTL, "dedup-ttl", long},
		{"chronos.cache.memory.bytes", "cache-memory", long},
		{"chronos.coordinator.memory.bytes", "coordinator-memory", long},
	}
	for _, t := range new(Consumer).durationFlags() {
		all = append(all, flagConfig{strings.ReplaceAll(t.flag, "-", ".") + ".ms", t.flag, integer})
	}
	eachNumber(func(_, _ int, name, flag, _ string) {
		all = append(all, flagConfig{name, flag, integer})
	})
	return all
}

// BrokerConfigs returns the server's settings for DescribeConfigs. As in Kafka, a setting that the
// operator has given counts as set, even if its value is the default.
func (c *Config) BrokerConfigs() []api.BrokerConfig {
	d := Default()
	flags, defaults, given := c.flags(), d.flags(), strings.Fields(c.given)
	out := slices.Concat(c.listenerConfigs(), fixedShareConfigs())
	out = append(out, c.Remote.brokerConfig())
	if length := c.Security.PasswordMinLength; length > 0 {
		out = append(out, api.BrokerConfig{
			Name: api.PasswordLengthConfig, Type: metadata.ConfigInt, Set: true,
			Value: strconv.FormatInt(length, 10),
			Doc:   "The fewest characters of a new password (--password-min-length).",
		})
	}
	for _, row := range flagConfigs() {
		f := flags.Lookup(row.flag)
		doc := strings.ReplaceAll(f.Usage, "\n", " ")
		out = append(out, api.BrokerConfig{
			Name: row.name, Type: row.kind, Value: row.format(f.Value),
			Set: slices.Contains(given, f.Name) || f.DefValue != defaults.Lookup(f.Name).DefValue,
			Doc: strings.ToUpper(doc[:1]) + doc[1:] + " (--" + f.Name + ").",
		})
	}
	// Later entries win, as --topic-defaults overrides --segment-size and --dedup-ttl.
	return append(out, c.topicBrokerConfigs()...)
}

// flags returns flags that are bound to the fields of c.
func (c *Config) flags() *pflag.FlagSet {
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(f)
	return f
}

// format returns a flag's value in the unit and notation of the broker config.
func (row flagConfig) format(v pflag.Value) string {
	n, isNumber := numberOf(v)
	switch {
	case !isNumber:
		return v.String()
	case row.kind == metadata.ConfigDouble:
		return bytesPerSecond(n)
	case row.name == "max.connections.per.ip":
		n = perAddress(n)
	case strings.HasSuffix(row.name, ".minutes"):
		n /= time.Minute.Milliseconds()
	}
	return strconv.FormatInt(n, 10)
}

// numberOf returns the value of a flag that holds a count, a size or, in milliseconds, a duration.
func numberOf(v pflag.Value) (n int64, isNumber bool) {
	switch v := v.(type) {
	case *flagvalue.Value[int64]:
		return *v.Target, true
	case *flagvalue.Value[time.Duration]:
		return v.Target.Milliseconds(), true
	}
	return 0, false
}

// listenerConfigs describes the listeners. As in Kafka, their names are in upper case, and the
// default listener is named after its protocol.
func (c *Config) listenerConfigs() []api.BrokerConfig {
	var addrs, protocols, mechanisms []string
	for _, l := range c.Listeners() {
		name := strings.ToUpper(l.Name)
		if l.IsDefault() {
			name = l.Protocol.KafkaName()
		}
		addrs = append(addrs, name+"://"+l.Addr)
		protocols = append(protocols, name+":"+l.Protocol.KafkaName())
		mechanisms = append(mechanisms, l.Mechanisms...)
	}
	listeners := api.BrokerConfig{
		Name: "listeners", Type: metadata.ConfigString, Value: strings.Join(addrs, ","),
		Set: c.KafkaAddr != Default().KafkaAddr || c.UsesSecurity(),
		Doc: "The listen addresses for Kafka clients (--kafka-addr, --listeners).",
	}
	if !c.UsesSecurity() {
		return []api.BrokerConfig{listeners}
	}
	slices.Sort(mechanisms)
	return []api.BrokerConfig{
		listeners,
		{
			Name: "listener.security.protocol.map", Type: metadata.ConfigString, Set: true,
			Value: strings.Join(protocols, ","),
			Doc:   "The security protocol of each listener (--kafka-protocol, --listeners).",
		},
		{
			Name: "sasl.enabled.mechanisms", Type: metadata.ConfigList,
			Value: strings.Join(slices.Compact(mechanisms), ","), Set: c.Security.Mechanisms != "",
			Doc: "The SASL mechanisms that at least one listener offers (--sasl-mechanisms).",
		},
		{
			Name: "connections.max.reauth.ms", Type: metadata.ConfigLong, Set: c.Security.MaxReauth != 0,
			Value: strconv.FormatInt(c.Security.MaxReauth.Milliseconds(), 10),
			Doc:   "The time after which a SASL client must authenticate again (--max-reauth).",
		},
	}
}

// bytesPerSecond formats a rate limit as Kafka does: as a double, whose maximum means unlimited.
func bytesPerSecond(n int64) string {
	if n == 0 {
		return metadata.FormatDouble(math.MaxFloat64) // java.lang.Double.MAX_VALUE
	}
	return metadata.FormatDouble(float64(n))
}

// perAddress converts a connection limit to Kafka's convention, in which math.MaxInt32 means
// unlimited.
func perAddress(limit int64) int64 {
	if limit == 0 {
		return math.MaxInt32
	}
	return limit
}
