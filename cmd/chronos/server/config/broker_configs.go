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
	kind metadata.ConfigType
}

const (
	asBoolean, asString, asList = metadata.ConfigBoolean, metadata.ConfigString, metadata.ConfigList
	asInt, asLong, asDouble     = metadata.ConfigInt, metadata.ConfigLong, metadata.ConfigDouble
)

// BrokerConfigs returns the server's settings for DescribeConfigs. As in Kafka, a setting that the
// operator has given counts as set, even if its value is the default.
func (c *Config) BrokerConfigs() []api.BrokerConfig {
	defaults := new(Default()).rows()
	out := slices.Concat(c.listenerConfigs(), fixedShareConfigs())
	out = append(out, c.Remote.brokerConfig())
	if length := c.Security.PasswordMinLength; length > 0 {
		out = append(out, api.BrokerConfig{
			Name: api.PasswordLengthConfig, Type: metadata.ConfigInt, Set: true,
			Value: strconv.FormatInt(length, 10),
			Doc:   "The fewest characters of a new password (--password-min-length).",
		})
	}
	for i, r := range c.rows() {
		for _, config := range r.configs {
			out = append(out, api.BrokerConfig{
				Name: config.name, Type: config.kind, Value: config.format(r.value),
				Set: c.IsSet(r.name) || r.value.String() != defaults[i].value.String(),
				Doc: strings.ToUpper(r.help[:1]) + r.help[1:] + " (--" + r.name + ").",
			})
		}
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
func (config flagConfig) format(v pflag.Value) string {
	n, isNumber := numberOf(v)
	switch {
	case !isNumber:
		return v.String()
	case config.kind == metadata.ConfigDouble:
		return bytesPerSecond(n)
	case config.name == "max.connections.per.ip":
		n = perAddress(n)
	case strings.HasSuffix(config.name, ".minutes"):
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
