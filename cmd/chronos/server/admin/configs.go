package admin

import (
	"context"
	"maps"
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
	// Losses has a sentence for each other kind of records that the change of a dry run deletes.
	Losses []string `json:"losses,omitempty"`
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
	if err != nil || !change.DryRun {
		return all, err
	}
	t, err := c.topic(ctx, topic)
	if err != nil {
		return all, err
	}
	changed, err := t.WithConfigs(change.Set)
	if err != nil {
		return all, errorf(Invalid, "%v", err)
	}
	l := configs.LossesOf(new(c.n.o.Replicas.ConfigOf(t)), new(c.n.o.Replicas.ConfigOf(changed)))
	all.Losses = l.Others
	if l.CutsRetention() {
		all.Deletes, err = c.deletes(ctx, t, &l)
	}
	return all, err
}

// deletes counts the records that a shorter retention reaches.
func (c *Client) deletes(
	ctx context.Context, t *metadata.Topic, l *configs.Losses,
) (*Deletes, error) {
	d, cutoff := &Deletes{}, int64(partition.EarliestTimestamp)
	if now := int64(clock.ToMs(c.n.o.Replicas.Clock().Now())); l.AgeMs < now {
		cutoff = now - l.AgeMs
	}
	if cutoff > 0 && !l.CutsBytes {
		d.BeforeMs = new(clock.UnixMs(cutoff))
	}
	if !c.sees(acl.Describe, acl.OfTopic(t.Name)) {
		return d, nil
	}
	states, err := c.survey(ctx, partitionsOf(t), cutoff)
	records := int64(0)
	for _, p := range partitionsOf(t) {
		switch s := states[p]; {
		case s == nil:
			return d, err
		case l.CutsBytes && (s.Bytes > l.Bytes || s.Tiers != nil):
			records += int64(s.End - s.Start)
		default:
			records += int64(max(s.At-s.Start, 0))
		}
	}
	d.RecordsMax = &records
	return d, err
}
