package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

const sendRate, receiveRate = metadata.ConfigSendRate, metadata.ConfigReceiveRate

// alterBroker sets each "name=value" and deletes each "name".
func (b *fixture) alterBroker(broker string, validateOnly bool, changes ...string) int16 {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
	}
	for _, change := range changes {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: change, Op: kmsg.IncrementalAlterConfigOpDelete}
		if name, value, ok := strings.Cut(change, "="); ok {
			config = kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
		}
		resource.Configs = append(resource.Configs, config)
	}
	r := &kmsg.IncrementalAlterConfigsRequest{
		ValidateOnly: validateOnly, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource},
	}
	return b.do(r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

// dynamicConfigs returns a line for each dynamic config of a broker, with the values of its synonyms.
func (b *fixture) dynamicConfigs(broker string) (text string) {
	r := &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker},
	}}
	for _, c := range b.do(r).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		if !strings.HasPrefix(c.Source.String(), "DYNAMIC") || c.ReadOnly {
			continue
		}
		text += fmt.Sprintf("%s=%s %v", c.Name, *c.Value, c.Source)
		for _, synonym := range c.ConfigSynonyms {
			text += " " + *synonym.Value
		}
		text += "\n"
	}
	return text
}

func TestReplicationThrottles(t *testing.T) {
	b := newFixture(t)
	want := func(broker string, lines ...string) {
		t.Helper()
		if got := strings.TrimSpace(b.dynamicConfigs(broker)); got != strings.Join(lines, "\n") {
			t.Errorf("broker %q has\n%s\nwant\n%s", broker, got, strings.Join(lines, "\n"))
		}
	}
	alter := func(broker string, code int16, changes ...string) {
		t.Helper()
		if got := b.alterBroker(broker, false, changes...); got != code {
			t.Errorf("%v on broker %q: code %d, want %d", changes, broker, got, code)
		}
	}
	alter("", 0, sendRate+"=100", receiveRate+"=200")
	alter("7", 0, sendRate+"= 050", metadata.ConfigLogDirsRate+"=0")

	if code := b.alterBroker("7", true, sendRate+"=1"); code != 0 {
		t.Errorf("validation fails with code %d", code)
	}
	alter("7", kerr.InvalidConfig.Code, sendRate+"=-1", receiveRate+"=1")
	alter("", kerr.InvalidConfig.Code, sendRate+"=1", "log.retention.ms=long")
	alter("", kerr.InvalidConfig.Code, sendRate+"=fast", "log.retention.ms=1")
	alter("", kerr.InvalidRequest.Code, sendRate+"=1", "listeners=x")
	for _, unknown := range []string{"8", "-1", "07", "seven"} {
		alter(unknown, kerr.InvalidRequest.Code, sendRate+"=1")
	}
	const byDefault = receiveRate + "=200 DYNAMIC_DEFAULT_BROKER_CONFIG 200"
	want("", byDefault, sendRate+"=100 DYNAMIC_DEFAULT_BROKER_CONFIG 100")
	want("7", byDefault, sendRate+"=50 DYNAMIC_BROKER_CONFIG 50 100",
		metadata.ConfigLogDirsRate+"=0 DYNAMIC_BROKER_CONFIG 0")

	// kafka-reassign-partitions --verify deletes all three, whether or not they are set.
	alter("7", 0, sendRate, receiveRate, metadata.ConfigLogDirsRate)
	want("7", byDefault, sendRate+"=100 DYNAMIC_DEFAULT_BROKER_CONFIG 100")

	replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.AlterConfigsRequestResourceConfig{{Name: sendRate, Value: new("3")}},
	}}}
	alter("", 0, "log.retention.ms=1")
	if code := b.do(replace).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode; code != 0 {
		t.Errorf("AlterConfigs: code %d", code)
	}
	want("7", sendRate+"=3 DYNAMIC_DEFAULT_BROKER_CONFIG 3")
}
