package metadata

import (
	"cmp"
	"fmt"
)

// GroupLimits holds the server's defaults for consumer groups, and the bounds on each group's own
// configs (group.consumer.* in Kafka's GroupCoordinatorConfig).
type GroupLimits struct {
	SessionTimeoutMs, SessionTimeoutMinMs, SessionTimeoutMaxMs          int64
	HeartbeatIntervalMs, HeartbeatIntervalMinMs, HeartbeatIntervalMaxMs int64
}

// DefaultGroupLimits returns Kafka's defaults.
func DefaultGroupLimits() GroupLimits {
	return GroupLimits{
		SessionTimeoutMs: 45_000, SessionTimeoutMinMs: 45_000, SessionTimeoutMaxMs: 60_000,
		HeartbeatIntervalMs: 5000, HeartbeatIntervalMinMs: 5000, HeartbeatIntervalMaxMs: 15_000,
	}
}

// Validate rejects defaults that are outside their bounds or conflict with each other.
func (l *GroupLimits) Validate() error {
	for _, f := range []struct {
		name       string
		ms, lo, hi int64
	}{
		{"session timeout", l.SessionTimeoutMs, l.SessionTimeoutMinMs, l.SessionTimeoutMaxMs},
		{
			"heartbeat interval", l.HeartbeatIntervalMs,
			l.HeartbeatIntervalMinMs, l.HeartbeatIntervalMaxMs,
		},
	} {
		if f.lo < 1 || f.ms < f.lo || f.ms > f.hi {
			return fmt.Errorf("the %s of consumer groups is %d ms; its bounds are %d and %d ms",
				f.name, f.ms, f.lo, f.hi)
		}
	}
	if l.HeartbeatIntervalMs >= l.SessionTimeoutMs {
		return fmt.Errorf("heartbeats every %d ms do not keep a session of %d ms alive",
			l.HeartbeatIntervalMs, l.SessionTimeoutMs)
	}
	return nil
}

// Check returns a *ConfigError if a group's configs are outside the bounds.
func (l *GroupLimits) Check(c GroupConfig) error {
	for _, f := range []struct {
		name        string
		set, lo, hi int64
	}{
		{
			ConfigConsumerHeartbeatInterval, c.HeartbeatIntervalMs,
			l.HeartbeatIntervalMinMs, l.HeartbeatIntervalMaxMs,
		},
		{
			ConfigConsumerSessionTimeout, c.SessionTimeoutMs,
			l.SessionTimeoutMinMs, l.SessionTimeoutMaxMs,
		},
	} {
		if f.set != 0 && (f.set < f.lo || f.set > f.hi) {
			return rejectConfig("%s must be in the range %d to %d inclusive.", f.name, f.lo, f.hi)
		}
	}
	if all := l.clamp(c); all.SessionTimeoutMs <= all.HeartbeatIntervalMs {
		return rejectConfig("%s must be greater than %s",
			ConfigConsumerSessionTimeout, ConfigConsumerHeartbeatInterval)
	}
	return nil
}

// Effective returns the settings that apply to a group. It clamps values that were accepted under
// other bounds. If the session timeout then does not exceed the heartbeat interval, the server's
// defaults apply.
func (l *GroupLimits) Effective(c GroupConfig) GroupConfig {
	if c = l.clamp(c); c.SessionTimeoutMs <= c.HeartbeatIntervalMs {
		return GroupConfig{
			SessionTimeoutMs: l.SessionTimeoutMs, HeartbeatIntervalMs: l.HeartbeatIntervalMs,
		}
	}
	return c
}

func (l *GroupLimits) clamp(c GroupConfig) GroupConfig {
	c.SessionTimeoutMs = cmp.Or(c.SessionTimeoutMs, l.SessionTimeoutMs)
	c.HeartbeatIntervalMs = cmp.Or(c.HeartbeatIntervalMs, l.HeartbeatIntervalMs)
	return GroupConfig{
		SessionTimeoutMs: min(max(c.SessionTimeoutMs, l.SessionTimeoutMinMs), l.SessionTimeoutMaxMs),
		HeartbeatIntervalMs: min(
			max(c.HeartbeatIntervalMs, l.HeartbeatIntervalMinMs), l.HeartbeatIntervalMaxMs),
	}
}
