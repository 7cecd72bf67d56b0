package api_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

const brokerLogger = kmsg.ConfigResourceTypeBrokerLogger

// levelChanges parses "NAME=LEVEL", and "NAME" for a deletion.
func levelChanges(text string) (all []change) {
	for word := range strings.FieldsSeq(text) {
		one := change{Name: word, Op: kmsg.IncrementalAlterConfigOpDelete}
		if name, value, ok := strings.Cut(word, "="); ok {
			one = change{Name: name, Value: &value}
		}
		all = append(all, one)
	}
	return all
}

func describeLoggers(name string, keys ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: brokerLogger, ResourceName: name, ConfigNames: keys},
	}}
}

func TestAlterLoggers(t *testing.T) {
	b := newFixture(t, func(o *api.Options) { o.LogLevels = loglevel.New(zap.InfoLevel) })
	invalidRequest, invalidConfig := kerr.InvalidRequest.Code, kerr.InvalidConfig.Code
	for _, step := range []struct {
		broker, changes string
		validateOnly    bool
		code            int16
		want            string // the levels of root and groups; empty if they stay
	}{
		{"7", "", false, 0, "INFO INFO"},
		{"7", "root=DEBUG", true, 0, ""},
		{"7", "root=LOUD", true, invalidConfig, ""},
		{"7", "root=DEBUG", false, 0, "DEBUG DEBUG"},
		{"7", "groups=TRACE", false, 0, "DEBUG TRACE"},
		{"7", "root=warn", false, 0, "WARN TRACE"},
		{"7", "groups", false, 0, "WARN WARN"},
		{"7", "root=FATAL", false, 0, "FATAL FATAL"},
		{"7", "groups=INFO root", false, invalidRequest, ""},
		{"7", "groups=INFO kafka.server=INFO", false, invalidConfig, ""},
		{"7", "audit=ERROR", false, invalidConfig, ""},
		{"7", "missing", false, invalidConfig, ""},
		{"7", "root=OFF", false, invalidConfig, ""},
		{"7", "root=", false, invalidConfig, ""},
		{"7", "root=INFO root=WARN", false, invalidRequest, ""},
		{"8", "root=INFO", false, invalidRequest, ""},
		{"", "root=INFO", false, invalidRequest, ""},
	} {
		read := func() string {
			configs := b.do(describeLoggers("7", "groups", "root")).(*kmsg.DescribeConfigsResponse).Resources[0].Configs
			return *configs[0].Value + " " + *configs[1].Value
		}
		if step.want == "" {
			step.want = read()
		}
		code := b.alter(brokerLogger, step.broker, step.validateOnly, levelChanges(step.changes)...).ErrorCode
		if got := read(); code != step.code || got != step.want {
			t.Errorf("%+v: code %d, levels %s", step, code, got)
		}
	}
	appended := change{Name: "root", Op: kmsg.IncrementalAlterConfigOpAppend, Value: new("INFO")}
	replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{
		{ResourceType: brokerLogger, ResourceName: "7"},
	}}
	codes := slices.Concat([]int16{b.alter(brokerLogger, "7", false, appended).ErrorCode},
		errorCodes(b.do(replace)), errorCodes(b.do(describeLoggers("8"))), errorCodes(b.do(describeLoggers(""))))
	if !slices.Equal(codes, slices.Repeat([]int16{invalidRequest}, 4)) {
		t.Errorf("APPEND, AlterConfigs and the loggers of other brokers get %v", codes)
	}
}

func TestLogLevelsFilterLines(t *testing.T) {
	levels := loglevel.New(zap.InfoLevel)
	core, seen := observer.New(zap.DebugLevel)
	log := zap.New(levels.Filter(core))
	b := newFixture(t, func(o *api.Options) { o.LogLevels, o.Logger = levels, log })
	index := log.Named("replication").With(zap.Int("partition", 0)).Named("index")
	index.Debug("before")
	b.alter(brokerLogger, "7", false, levelChanges("root=ERROR replication=DEBUG")...)
	index.Debug("wanted")
	log.Named("groups").Warn("unwanted")
	log.Info("unwanted")
	var got []string
	for _, line := range seen.All() {
		got = append(got, line.Message)
	}
	if !slices.Equal(got, []string{"log level changed", "wanted"}) {
		t.Errorf("the log has %q", got)
	}
}

func TestLogLevelsChangeWithoutAQuorum(t *testing.T) {
	levels, l := loglevel.New(zap.InfoLevel), &lagging{syncErr: cluster.ErrNoMetadataQuorum}
	b := newFixture(t, func(o *api.Options) { l.Replicas, o.Replicas, o.Cluster, o.LogLevels = o.Replicas, l, l, levels })
	out := b.do(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker},
		{ResourceType: brokerLogger, ResourceName: "7", Configs: levelChanges("root=DEBUG")},
	}}).(*kmsg.IncrementalAlterConfigsResponse).Resources
	if out[0].ErrorCode == 0 || out[1].ErrorCode != 0 || levels.Of("") != zap.DebugLevel {
		t.Errorf("the response is %s", asJSON(out))
	}
}

func TestLoggersNeedPermissionsOnTheCluster(t *testing.T) {
	levels := loglevel.New(zap.InfoLevel)
	b := newACLFixture(t, authz.Enforce, func(o *api.Options) { o.LogLevels = levels })
	alter := func() int16 { return b.alter(brokerLogger, "7", false, levelChanges("root=DEBUG")...).ErrorCode }
	b.grant("Alter cluster", "ClusterAction cluster")
	b.expect(describeLoggers("7"), clusterDenied)
	b.grant("DescribeConfigs cluster", "Alter cluster", "ClusterAction cluster")
	b.expect(describeLoggers("7"))
	if code := alter(); code != clusterDenied || levels.Of("") != zap.InfoLevel {
		t.Errorf("without AlterConfigs: code %d, level %v", code, levels.Of(""))
	}
	b.grant("AlterConfigs cluster")
	code := alter()
	if code != 0 || b.seen.FilterField(zap.String("detail", "log levels: set root=DEBUG")).Len() != 1 {
		t.Errorf("with AlterConfigs: code %d, and the audit log has %v", code, b.seen.All())
	}
}
