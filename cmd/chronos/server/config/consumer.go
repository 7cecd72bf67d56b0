package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	groupTimeMax = 24 * time.Hour
	groupSizeMax = 100_000
)

// Consumer are the settings of consumer groups, whose partitions the server assigns. Flags
// are named as Kafka's broker configs: --group-consumer-max-size is group.consumer.max.size.
type Consumer struct {
	SessionTimeout       time.Duration
	SessionTimeoutMin    time.Duration // the bounds of what is configured for single groups
	SessionTimeoutMax    time.Duration
	HeartbeatInterval    time.Duration
	HeartbeatIntervalMin time.Duration
	HeartbeatIntervalMax time.Duration
	MaxSize              int64
	Assignors            string // by comma
	MigrationPolicy      string
}

func defaultConsumer() Consumer {
	l := metadata.DefaultGroupLimits()
	return Consumer{
		SessionTimeout:       milliseconds(l.SessionTimeoutMs),
		SessionTimeoutMin:    milliseconds(l.SessionTimeoutMinMs),
		SessionTimeoutMax:    milliseconds(l.SessionTimeoutMaxMs),
		HeartbeatInterval:    milliseconds(l.HeartbeatIntervalMs),
		HeartbeatIntervalMin: milliseconds(l.HeartbeatIntervalMinMs),
		HeartbeatIntervalMax: milliseconds(l.HeartbeatIntervalMaxMs),
		MaxSize:              consumer.MaxSizeDefault,
		Assignors:            strings.Join(assignor.Names(), ","),
		MigrationPolicy:      "bidirectional",
	}
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// consumerTime is one of the settings that are times.
type consumerTime struct {
	flag  string
	value *time.Duration
	doc   string
}

func (c *Consumer) times() []consumerTime {
	return []consumerTime{
		{
			"group-consumer-session-timeout", &c.SessionTimeout,
			"how long a member of a consumer group may be silent",
		},
		{
			"group-consumer-min-session-timeout", &c.SessionTimeoutMin,
			"the least that consumer.session.timeout.ms of a group may be",
		},
		{
			"group-consumer-max-session-timeout", &c.SessionTimeoutMax,
			"the most that consumer.session.timeout.ms of a group may be",
		},
		{
			"group-consumer-heartbeat-interval", &c.HeartbeatInterval,
			"how often the members of consumer groups send heartbeats",
		},
		{
			"group-consumer-min-heartbeat-interval", &c.HeartbeatIntervalMin,
			"the least that consumer.heartbeat.interval.ms of a group may be",
		},
		{
			"group-consumer-max-heartbeat-interval", &c.HeartbeatIntervalMax,
			"the most that consumer.heartbeat.interval.ms of a group may be",
		},
	}
}

func (c *Consumer) register(f *pflag.FlagSet) {
	for _, t := range c.times() {
		f.Var(flagvalue.Duration(t.value, time.Millisecond, groupTimeMax), t.flag, t.doc)
	}
	f.Var(flagvalue.Integer(&c.MaxSize, 1, groupSizeMax), "group-consumer-max-size",
		"most members of a consumer group")
	f.Var(assignorNames(&c.Assignors), "group-consumer-assignors",
		"assignors that members may choose; the first is the default")
	f.Var(flagvalue.OneOf(&c.MigrationPolicy, "bidirectional", "upgrade", "downgrade", "disabled"),
		"group-consumer-migration-policy",
		"whether groups with members change from the classic to the consumer protocol, and back")
}

// assignorNames are some of the assignors, by comma.
func assignorNames(target *string) *flagvalue.Value[string] {
	v := flagvalue.Text(target, flagvalue.ListKind)
	v.Parse = func(text string) (string, error) {
		names := strings.Split(text, ",")
		for i, name := range names {
			names[i] = strings.ToLower(strings.TrimSpace(name))
			if assignor.ByName(names[i]) == nil || slices.Contains(names[:i], names[i]) {
				return "", fmt.Errorf("want some of %s, each once", strings.Join(assignor.Names(), ","))
			}
		}
		return strings.Join(names, ","), nil
	}
	return v
}

// Limits are the defaults and bounds of what is configured for single groups.
func (c *Consumer) Limits() metadata.GroupLimits {
	return metadata.GroupLimits{
		SessionTimeoutMs:       c.SessionTimeout.Milliseconds(),
		SessionTimeoutMinMs:    c.SessionTimeoutMin.Milliseconds(),
		SessionTimeoutMaxMs:    c.SessionTimeoutMax.Milliseconds(),
		HeartbeatIntervalMs:    c.HeartbeatInterval.Milliseconds(),
		HeartbeatIntervalMinMs: c.HeartbeatIntervalMin.Milliseconds(),
		HeartbeatIntervalMaxMs: c.HeartbeatIntervalMax.Milliseconds(),
	}
}

// Options are those of groups that nothing is configured for.
func (c *Consumer) Options() consumer.Options {
	return consumer.Options{
		SessionTimeout: c.SessionTimeout, HeartbeatInterval: c.HeartbeatInterval,
		MaxSize: int(c.MaxSize), Assignors: strings.Split(c.Assignors, ","),
	}
}

// OptionsOf are those of a group that has configs of its own.
func (c *Consumer) OptionsOf(group metadata.GroupConfig) *consumer.Options {
	o := c.Options()
	o.SessionTimeout = milliseconds(group.SessionTimeoutMs)
	o.HeartbeatInterval = milliseconds(group.HeartbeatIntervalMs)
	o.EnsureDefaults()
	return &o
}

// MayMigrate says whether the policy lets groups with members change their protocol that way.
func (c *Consumer) MayMigrate(way string) bool {
	return c.MigrationPolicy == "bidirectional" || c.MigrationPolicy == way
}

// brokerConfigs are the settings under Kafka's names.
func (c *Consumer) brokerConfigs() []api.BrokerConfig {
	d := defaultConsumer()
	defaults := d.times()
	out := []api.BrokerConfig{
		{
			Name: "group.consumer.max.size", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(c.MaxSize, 10), Set: c.MaxSize != d.MaxSize,
			Doc: "Most members of a consumer group (--group-consumer-max-size).",
		},
		{
			Name: "group.consumer.assignors", Type: metadata.ConfigList, Value: c.Assignors,
			Set: c.Assignors != d.Assignors,
			Doc: "The assignors of consumer groups; the first is the default (--group-consumer-assignors).",
		},
		{
			Name: "group.consumer.migration.policy", Type: metadata.ConfigString,
			Value: c.MigrationPolicy, Set: c.MigrationPolicy != d.MigrationPolicy,
			Doc: "Whether groups with members change between the classic and the consumer protocol " +
				"(--group-consumer-migration-policy).",
		},
	}
	for i, t := range c.times() {
		out = append(out, api.BrokerConfig{
			Name: strings.ReplaceAll(t.flag, "-", ".") + ".ms", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(t.value.Milliseconds(), 10), Set: *t.value != *defaults[i].value,
			Doc: strings.ToUpper(t.doc[:1]) + t.doc[1:] + " (--" + t.flag + ").",
		})
	}
	return out
}
