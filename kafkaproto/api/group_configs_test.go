package api_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TestGroupConfigs overrides one group config and checks the reported values and sources.
func TestGroupConfigs(t *testing.T) {
	b := newFixture(t)
	var err error
	b.service, err = api.NewService(api.Options{
		Replicas: b.replicas, Groups: b.groups, Transactions: b.txns, Shares: apitest.Shares{},
		Listeners: listenerAt("broker.test", 9092),
		BrokerConfigs: []api.BrokerConfig{{
			Name: "group.consumer.heartbeat.interval.ms", Value: "6000", Type: metadata.ConfigInt, Set: true,
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	const group = kmsg.ConfigResourceTypeGroupConfig
	const timeout, interval = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
	describe := func(name string) kmsg.DescribeConfigsResponseResource {
		t.Helper()
		r := populated(t, 32, 4, [16]byte{}).(*kmsg.DescribeConfigsRequest)
		r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: group, ResourceName: name}}
		return b.do(r).(*kmsg.DescribeConfigsResponse).Resources[0]
	}
	want := func(name, value string, sources ...kmsg.ConfigSource) {
		t.Helper()
		got := configs(describe("g"))[name]
		if *got.Value != value || got.ConfigType != kmsg.ConfigTypeInt || got.ReadOnly ||
			got.Source != sources[0] || len(got.ConfigSynonyms) != len(sources) {
			t.Fatalf("%s: %+v, want %s from %v", name, got, value, sources)
		}
		for i, s := range got.ConfigSynonyms {
			if s.Source != sources[i] || (s.Name == name) != (s.Source == kmsg.ConfigSourceGroupConfig) {
				t.Errorf("%s: synonym %+v, want one from %v", name, s, sources[i])
			}
		}
	}
	want(timeout, "45000", kmsg.ConfigSourceDefaultConfig)
	want(interval, "6000", kmsg.ConfigSourceStaticBrokerConfig, kmsg.ConfigSourceDefaultConfig)
	if out := b.alter(group, "g", false, change{Name: timeout, Value: new("50000")}); out.ErrorCode != 0 {
		t.Fatalf("%+v", out)
	}
	want(timeout, "50000", kmsg.ConfigSourceGroupConfig, kmsg.ConfigSourceDefaultConfig)
	for _, c := range []struct {
		group string
		change
		want *kerr.Error
	}{
		{"", change{Name: timeout, Value: new("50000")}, kerr.InvalidRequest},
		{"g", change{Name: "segment.ms", Value: new("5")}, kerr.InvalidConfig},
		{"g", change{Name: timeout, Op: opAppend, Value: new("5")}, kerr.InvalidConfig},
	} {
		if out := b.alter(group, c.group, false, c.change); out.ErrorCode != c.want.Code {
			t.Errorf("%q, %+v: %+v, want %v", c.group, c.change, out, c.want)
		}
	}
	if out := b.alter(group, "g", false, change{Name: timeout, Op: opDelete}); out.ErrorCode != 0 {
		t.Fatalf("%+v", out)
	}
	want(timeout, "45000", kmsg.ConfigSourceDefaultConfig)
	if out := describe(""); out.ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("a group without a name: %+v", out)
	}
}
