package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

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
	response, err := (&kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
		},
		IncludeDocumentation: true,
	}).RequestWith(ctx, c.local())
	if err != nil {
		return all, err
	}
	described := &response.Resources[0]
	for _, one := range described.Configs {
		all.Configs = append(all.Configs, TopicConfig{
			one.Name, one.Value, one.Source != kmsg.ConfigSourceDynamicTopicConfig, one.ReadOnly,
			one.Documentation,
		})
	}
	slices.SortFunc(all.Configs, func(a, b TopicConfig) int { return strings.Compare(a.Name, b.Name) })
	return all, errorOf(described.ErrorCode, described.ErrorMessage)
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
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
	}
	for _, name := range slices.Sorted(maps.Keys(change.Set)) {
		one := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: change.Set[name]}
		if one.Value == nil {
			one.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, one)
	}
	response, err := (&kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource},
	}).RequestWith(ctx, c.local())
	if err == nil {
		err = errorOf(response.Resources[0].ErrorCode, response.Resources[0].ErrorMessage)
	}
	if err != nil || !c.sees(acl.DescribeConfigs, acl.OfTopic(topic)) {
		return none, err
	}
	return c.Configs(ctx, topic)
}
