package api_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// alterGroup returns a request that sets a config of the group "g", or deletes it if value is nil.
func alterGroup(name string, value *string) kmsg.Request {
	config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
	if value == nil {
		config.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config},
	}}}
}

func TestDeadLetterConfigsNeedTopicPermissions(t *testing.T) {
	const topic, copies = metadata.ConfigDeadLetterTopic, metadata.ConfigDeadLetterCopy
	for name, r := range map[string]kmsg.Request{
		"name the topic":      alterGroup(topic, new("dlq.a")),
		"name it with spaces": alterGroup(topic, new(" dlq.a ")),
		"switch copies on":    alterGroup(copies, new("TRUE")),
		"restore the default": alterGroup(copies, nil),
		"replace all configs": &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: topic, Value: new("dlq.a")}},
		}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newACLFixture(t, authz.Enforce)
			b.spy.Shares = apitest.Shares{Sources: []string{"t", "secret"}, Creates: true}
			b.as(root).expect(alterGroup(topic, new("dlq.a")))
			b.as(alice).grant("AlterConfigs group g")
			b.expect(alterGroup(copies, new("false")))
			before := b.state()
			for _, missing := range []string{"Write topic dlq.a", "Create topic dlq.a", "Read topic secret"} {
				b.grant("AlterConfigs group g", "All topic *", "deny "+missing)
				if out := asJSON(b.expect(r, topicDenied)); strings.Contains(out, "secret") || b.state() != before {
					t.Errorf("without %s, a config changed or a topic was revealed: %s", missing, out)
				}
			}
			b.as(root).topic("dlq.a", 1) // An existing topic needs no Create.
			b.as(alice).grant("AlterConfigs group g", "Write topic dlq.a", "Read topic t", "Read topic secret")
			b.expect(r)
		})
	}
}

func TestDeadLetterCheckWithoutCoordinator(t *testing.T) {
	for mode, want := range map[authz.Mode][]int16{authz.Enforce: {kerr.CoordinatorNotAvailable.Code}, authz.Audit: nil} {
		b := newACLFixture(t, mode)
		b.spy.Shares = apitest.Shares{SourcesErr: groups.ErrCoordinatorLoading}
		b.grant("AlterConfigs group g", "Write topic dlq.a")
		b.expect(alterGroup(metadata.ConfigDeadLetterTopic, new("dlq.a")), want...)
		b.grant("AlterConfigs group g")
		b.expect(alterGroup(metadata.ConfigDeadLetterTopic, nil))
	}
}
