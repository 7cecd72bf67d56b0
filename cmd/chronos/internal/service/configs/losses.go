package configs

import (
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// destructive lists the configs that LossesOf compares.
var destructive = []string{
	metadata.ConfigCleanupPolicy, metadata.ConfigRetentionMs, metadata.ConfigRetentionBytes,
	metadata.ConfigRetentionWaits, metadata.ConfigRemoteStorageEnable,
}

// Losses says what a change of configs lets a topic delete.
type Losses struct {
	// AgeMs and Bytes are the new limits of the retention, or math.MaxInt64.
	AgeMs, Bytes       int64
	CutsAge, CutsBytes bool
	Others             []string // a sentence for each other kind of loss
}

// CutsRetention reports whether a limit of the retention falls.
func (l *Losses) CutsRetention() bool { return l.CutsAge || l.CutsBytes }

// LossesOf compares a topic's configs before and after a change.
func LossesOf(old, next *metadata.TopicConfig) (l Losses) {
	oldAge, oldBytes := retentionOf(old)
	l.AgeMs, l.Bytes = retentionOf(next)
	l.CutsAge, l.CutsBytes = l.AgeMs < oldAge, l.Bytes < oldBytes
	if next.CleanupCompact && !old.CleanupCompact {
		l.Others = append(l.Others, "Compaction deletes all but the last record of each key.")
	}
	if old.RetentionWaitsForShares && !next.RetentionWaitsForShares {
		l.Others = append(l.Others, "Retention can then delete unfinished and dead jobs.")
	}
	if old.Remote.IsEnabled && !next.Remote.IsEnabled {
		l.Others = append(l.Others, "The records that are only in remote storage are deleted.")
	}
	return l
}

// retentionOf returns the limits of a config, of which math.MaxInt64 means none.
func retentionOf(c *metadata.TopicConfig) (ageMs, bytes int64) {
	limit := func(n int64) int64 {
		if n < 0 || !c.CleanupDelete {
			return math.MaxInt64
		}
		return n
	}
	return limit(c.RetentionMs), limit(c.RetentionBytes)
}

// MayDelete reports whether the change has a config that can make a topic delete records.
func (c Change) MayDelete() bool {
	return slices.ContainsFunc(destructive, func(name string) bool {
		_, isSet := c.Set[name]
		return isSet || slices.Contains(c.Defaults, name)
	})
}

// Losses returns those of a valid change of a topic, from the configs that a broker describes.
func (c Change) Losses(ctx context.Context, broker kmsg.Requestor) (Losses, error) {
	q := Query{Kind: Topic, Keys: destructive, withSynonyms: true}
	described, err := q.Get(ctx, broker, c.Name)
	if err != nil {
		return Losses{}, err
	}
	old, next := map[string]string{}, map[string]string{}
	for name, config := range described {
		old[name] = config.Text
		switch value, isSet := c.Set[name]; {
		case value != nil:
			next[name] = *value
		case !config.IsSet || !isSet && !slices.Contains(c.Defaults, name):
			next[name] = config.Text
		default:
			if value, ok := config.serverDefault(); ok {
				next[name] = value
			}
		}
	}
	before, err := metadata.ParseConfigs(old)
	if err != nil {
		return Losses{}, err
	}
	after, err := metadata.ParseConfigs(next)
	return LossesOf(&before, &after), err
}

// serverDefault returns the default that the server has in place of the built-in one, if any.
func (c Config) serverDefault() (value string, ok bool) {
	msPerUnit := map[string]int64{"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
	for _, s := range c.ConfigSynonyms {
		isOwn := s.Source == kmsg.ConfigSourceDynamicTopicConfig
		if isOwn || s.Source == kmsg.ConfigSourceDefaultConfig || s.Value == nil {
			continue
		}
		if n, err := strconv.ParseInt(*s.Value, 10, 32); err == nil && n > 0 && msPerUnit[s.Name] > 0 {
			return strconv.FormatInt(n*msPerUnit[s.Name], 10), true
		}
		return *s.Value, true
	}
	return "", false
}
