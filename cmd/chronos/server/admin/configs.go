package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// TopicConfigs lists the configs of a topic by name.
type TopicConfigs struct {
	Configs []TopicConfig `json:"configs"`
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
	Set map[string]*string `json:"set"`
}

// Configs returns the configs of a topic.
func (c *Client) Configs(ctx context.Context, topic string) (TopicConfigs, error) {
	all := TopicConfigs{[]TopicConfig{}}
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
	none := TopicConfigs{[]TopicConfig{}}
	if len(change.Set) == 0 {
		return none, errorf(Invalid, `set names no config; send, for example, `+
			`{"set": {"retention.ms": "86400000"}}`)
	}
	err := configs.Alter(ctx, c.local(), false,
		configs.Change{Kind: configs.Topic, Name: topic, Set: change.Set})
	if err != nil || !c.sees(acl.DescribeConfigs, acl.OfTopic(topic)) {
		return none, classify(err)
	}
	return c.Configs(ctx, topic)
}
