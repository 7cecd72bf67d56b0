package api_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestDefaultsOfTopicsCanBeChanged changes and describes topic defaults as kafka-configs
// --entity-default does.
func TestDefaultsOfTopicsCanBeChanged(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 1)
	alter := func(broker, name, value string) int16 {
		t.Helper()
		r := kmsg.NewPtrIncrementalAlterConfigsRequest()
		config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		config.Name, config.Value = name, &value
		if value == "" {
			config.Op, config.Value = kmsg.IncrementalAlterConfigOpDelete, nil
		}
		r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config},
		}}
		return b.do(r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
	}
	find := func(kind kmsg.ConfigResourceType, resource, name string) (value string, source kmsg.ConfigSource) {
		t.Helper()
		r := kmsg.NewPtrDescribeConfigsRequest()
		r.Version = 4
		r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource}}
		found := 0
		for _, c := range b.do(r).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
			if c.Name == name {
				found++
				value, source = *c.Value, c.Source
			}
		}
		if found > 1 {
			t.Errorf("%s is listed %d times", name, found)
		}
		return value, source
	}
	for _, c := range []struct{ broker, name, value, want string }{
		{"", "log.retention.ms", "5000", "5000"},
		{"7", "log.retention.hours", "2", "7200000"},
		{"", "log.retention.minutes", "3", "180000"},
		{"", "log.retention.ms", "", "604800000"},
	} {
		if code := alter(c.broker, c.name, c.value); code != 0 {
			t.Fatalf("%s=%s: code %d", c.name, c.value, code)
		}
		value, source := find(kmsg.ConfigResourceTypeTopic, "t", "retention.ms")
		want := kmsg.ConfigSourceDynamicDefaultBrokerConfig
		if c.value == "" {
			want = kmsg.ConfigSourceDefaultConfig
		}
		if value != c.want || source != want {
			t.Errorf("%s=%s: the topic has %s from %v, want %s from %v", c.name, c.value, value, source, c.want, want)
		}
		if c.value == "" {
			continue
		}
		for _, broker := range []string{"", "7"} {
			if value, source := find(kmsg.ConfigResourceTypeBroker, broker, "log.retention.ms"); value != c.want ||
				source != want {
				t.Errorf("%s=%s: broker %q shows %q from %v", c.name, c.value, broker, value, source)
			}
		}
	}
	if code := alter("7", "leader.replication.throttled.rate", ""); code != 0 {
		t.Errorf("cannot delete the replication throttle: code %d", code)
	}
	for name, want := range map[string]int16{
		"leader.replication.throttled.rate": kerr.InvalidConfig.Code,
		"listeners":                         kerr.InvalidRequest.Code, "log.local.retention.ms": kerr.InvalidConfig.Code,
		"no.such": kerr.InvalidRequest.Code, "log.retention.ms": kerr.InvalidConfig.Code,
	} {
		if code := alter("", name, "soon"); code != want {
			t.Errorf("%s=soon: code %d, want %d", name, code, want)
		}
	}
}
