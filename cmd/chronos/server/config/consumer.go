package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	groupTimeMax = 24 * time.Hour
	groupSizeMax = 100_000
)

// Consumer holds the settings of consumer groups with server-side assignment (KIP-848). The flags
// are named after Kafka's broker configs: --group-consumer-max-size is group.consumer.max.size.
type Consumer struct {
	SessionTimeout       time.Duration
	SessionTimeoutMin    time.Duration // the Min and Max fields limit per-group overrides
	SessionTimeoutMax    time.Duration
	HeartbeatInterval    time.Duration
	HeartbeatIntervalMin time.Duration
	HeartbeatIntervalMax time.Duration
	MaxSize              int64
	Assignors            string // comma-separated
	MigrationPolicy      string
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// groupTime returns a flag value for a session timeout or a heartbeat interval.
func groupTime(target *time.Duration) *flagvalue.Value[time.Duration] {
	return flagvalue.Duration(target, time.Millisecond, groupTimeMax)
}

// assignorNames returns a flag value for a comma-separated list of distinct assignor names.
func assignorNames(target *string) *flagvalue.Value[string] {
	v := flagvalue.Text(target, flagvalue.ListKind)
	v.Parse = func(text string) (string, error) {
		names := strings.Split(text, ",")
		for i, name := range names {
			names[i] = strings.ToLower(strings.TrimSpace(name))
			if assignor.ByName(names[i]) == nil || slices.Contains(names[:i], names[i]) {
				return "", fmt.Errorf("want one or more of %s, without duplicates",
					strings.Join(assignor.Names(), ","))
			}
		}
		return strings.Join(names, ","), nil
	}
	return v
}

// Limits returns the defaults and the allowed ranges of the per-group configs.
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

// Options returns the settings of a group without config overrides.
func (c *Consumer) Options() consumer.Options {
	return consumer.Options{
		SessionTimeout: c.SessionTimeout, HeartbeatInterval: c.HeartbeatInterval,
		MaxSize: int(c.MaxSize), Assignors: strings.Split(c.Assignors, ","),
	}
}

// OptionsOf returns the settings of a group with config overrides.
func (c *Consumer) OptionsOf(group metadata.GroupConfig) *consumer.Options {
	o := c.Options()
	o.SessionTimeout = milliseconds(group.SessionTimeoutMs)
	o.HeartbeatInterval = milliseconds(group.HeartbeatIntervalMs)
	o.EnsureDefaults()
	return &o
}

// MayMigrate reports whether the policy lets a non-empty group change its protocol in the given
// direction, "upgrade" or "downgrade".
func (c *Consumer) MayMigrate(direction string) bool {
	return c.MigrationPolicy == "bidirectional" || c.MigrationPolicy == direction
}
