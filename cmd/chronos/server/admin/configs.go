package admin

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TopicConfigs lists the configs of a topic by name.
type TopicConfigs struct {
	Configs []TopicConfig `json:"configs"`
	// Deletes is set by the dry run of a change that shortens the retention.
	Deletes *Deletes `json:"deletes,omitempty"`
}

// Deletes says what a shorter retention lets a topic delete at once.
type Deletes struct {
	// RecordsMax is an upper bound, from the offsets. It is nil if it is unknown.
	RecordsMax *int64 `json:"records_max,omitempty"`
	// BeforeMs is set if the age decides which records go.
	BeforeMs *clock.UnixMs `json:"before_ms,omitempty"`
}

// TopicConfig is the effective value of one config.
type TopicConfig struct {
	Name        string  `json:"name"`
	Value       *string `json:"value"`
	IsDefault   bool    `json:"is_default"` // the topic does not override the server's value
	ReadOnly    bool    `json:"read_only"`
	Description *string `json:"description,omitempty"`
}

// ConfigChange is a request to change configs. A nil value restores the default.
type ConfigChange struct {
	Set    map[string]*string `json:"set"`
	DryRun bool               `json:"dry_run"`
}

// Configs returns the configs of a topic.
func (c *Client) Configs(ctx context.Context, topic string) (TopicConfigs, error) {
	all := TopicConfigs{Configs: []TopicConfig{}}
	if _, err := c.topic(ctx, topic); err != nil {
		return all, err
	}
	q := configs.Query{Kind: configs.Topic, WithDocumentation: true}
	described, err := q.Get(ctx, c.local(), topic)
	for _, name := range slices.Sorted(maps.Keys(described)) {
		one := described[name]
		all.Configs = append(all.Configs,
			TopicConfig{name, one.Value, !one.IsSet, one.ReadOnly, one.Documentation})
	}
	return all, classify(err)
}

// ChangeConfigs applies all changes or none. It returns the configs if the caller may read them.
func (c *Client) ChangeConfigs(
	ctx context.Context, topic string, change ConfigChange,
) (TopicConfigs, error) {
	none := TopicConfigs{Configs: []TopicConfig{}}
	if len(change.Set) == 0 {
		return none, errorf(Invalid, `set names no config; send, for example, `+
			`{"set": {"retention.ms": "86400000"}}`)
	}
	err := configs.Alter(ctx, c.local(), change.DryRun,
		configs.Change{Kind: configs.Topic, Name: topic, Set: change.Set})
	if err != nil || !c.sees(acl.DescribeConfigs, acl.OfTopic(topic)) {
		return none, classify(err)
	}
	all, err := c.Configs(ctx, topic)
	if err == nil && change.DryRun {
		all.Deletes, err = c.deletes(ctx, topic, change.Set)
	}
	return all, err
}

// deletes returns nil unless a valid change of configs shortens the topic's retention.
func (c *Client) deletes(
	ctx context.Context, topic string, set map[string]*string,
) (*Deletes, error) {
	t, err := c.topic(ctx, topic)
	if err != nil {
		return nil, err
	}
	changed, err := t.WithConfigs(set)
	if err != nil {
		return nil, errorf(Invalid, "%v", err)
	}
	oldAge, oldBytes := retentionOf(c.n.o.Replicas.ConfigOf(t))
	age, bytes := retentionOf(c.n.o.Replicas.ConfigOf(changed))
	if age >= oldAge && bytes >= oldBytes {
		return nil, nil
	}
	d, cutoff := &Deletes{}, int64(partition.EarliestTimestamp)
	if now := int64(clock.ToMs(c.n.o.Replicas.Clock().Now())); age < now {
		cutoff = now - age
	}
	if cutoff > 0 && bytes >= oldBytes {
		d.BeforeMs = new(clock.UnixMs(cutoff))
	}
	if !c.sees(acl.Describe, acl.OfTopic(topic)) {
		return d, nil
	}
	states, err := c.survey(ctx, partitionsOf(t), cutoff)
	records := int64(0)
	for _, p := range partitionsOf(t) {
		switch s := states[p]; {
		case s == nil:
			return d, err
		case bytes < oldBytes && (s.Bytes > bytes || s.Tiers != nil):
			records += int64(s.End - s.Start)
		default:
			records += int64(max(s.At-s.Start, 0))
		}
	}
	d.RecordsMax = &records
	return d, err
}

// retentionOf returns the limits of a config, of which math.MaxInt64 means none.
func retentionOf(c metadata.TopicConfig) (ageMs, bytes int64) {
	limit := func(n int64) int64 {
		if n < 0 || !c.CleanupDelete {
			return math.MaxInt64
		}
		return n
	}
	return limit(c.RetentionMs), limit(c.RetentionBytes)
}
