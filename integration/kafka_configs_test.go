package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// kafkaTopicConfigs are the topic configs of Kafka 4.4 (LogConfig), each with a value that is not
// its default and that a broker without tiered storage accepts. remote.storage.enable has none.
var kafkaTopicConfigs = map[string]string{
	"cleanup.policy":                          "compact,delete",
	"compression.gzip.level":                  "5",
	"compression.lz4.level":                   "5",
	"compression.type":                        "lz4",
	"compression.zstd.level":                  "5",
	"delete.retention.ms":                     "1000",
	"errors.deadletterqueue.group.enable":     "true",
	"file.delete.delay.ms":                    "1000",
	"flush.messages":                          "1000",
	"flush.ms":                                "1000",
	"follower.replication.throttled.replicas": "*",
	"index.interval.bytes":                    "8192",
	"internal.segment.bytes":                  "1048576",
	"leader.replication.throttled.replicas":   "0:1",
	"local.retention.bytes":                   "1000",
	"local.retention.ms":                      "1000",
	"max.compaction.lag.ms":                   "100000",
	"max.decompressed.message.bytes":          "1000000",
	"max.message.bytes":                       "1000000",
	"message.timestamp.after.max.ms":          "1000",
	"message.timestamp.before.max.ms":         "1000",
	"message.timestamp.type":                  "LogAppendTime",
	"min.cleanable.dirty.ratio":               "0.25",
	"min.compaction.lag.ms":                   "1000",
	"min.insync.replicas":                     "2",
	"preallocate":                             "true",
	"remote.copy.lag.bytes":                   "1000",
	"remote.copy.lag.ms":                      "1000",
	"remote.log.copy.disable":                 "true",
	"remote.log.delete.on.disable":            "true",
	"remote.storage.enable":                   "false",
	"retention.bytes":                         "1000000",
	"retention.ms":                            "1000000",
	"segment.bytes":                           "2097152",
	"segment.index.bytes":                     "1000000",
	"segment.jitter.ms":                       "1000",
	"segment.ms":                              "1000000",
	"unclean.leader.election.enable":          "true",
}

// TestKafkasTopicConfigsAreAccepted sets each config through each API. Tools that copy topic
// configs between clusters stop at the first rejected config.
func TestKafkasTopicConfigsAreAccepted(t *testing.T) {
	harness.Parallel(t)
	addr := sharedAddr(t)
	topic := createTopic(t, addr, 1)
	admin := kadm.NewClient(newClient(t, addr))
	ctx := testContext(t)
	for name, value := range kafkaTopicConfigs {
		set := map[string]*string{name: &value}
		made, err := admin.ValidateCreateTopics(ctx, 1, 1, set, topic+"-new")
		if err != nil || made.Error() != nil {
			t.Errorf("CreateTopics refuses %s=%s: %v %+v", name, value, err, made)
		}
		change := []kadm.AlterConfig{{Name: name, Value: &value}}
		out, err := admin.AlterTopicConfigsState(ctx, change, topic)
		if err != nil || out[0].Err != nil {
			t.Errorf("AlterConfigs refuses %s=%s: %v %+v", name, value, err, out)
		}
		if got := topicConfig(t, admin, topic, name); got.MaybeValue() != value {
			t.Errorf("%s is %q after AlterConfigs; want %q", name, got.MaybeValue(), value)
		}
		for _, op := range []kadm.IncrementalOp{kadm.DeleteConfig, kadm.SetConfig} {
			change[0].Op = op
			if err := setConfigs(t, admin, topic, change...); err != nil {
				t.Errorf("IncrementalAlterConfigs refuses %s=%s (%v): %v", name, value, op, err)
			}
		}
		if got := topicConfig(t, admin, topic, name); got.MaybeValue() != value {
			t.Errorf("%s is %q after IncrementalAlterConfigs; want %q", name, got.MaybeValue(), value)
		}
	}
	all := map[string]*string{}
	for name, value := range kafkaTopicConfigs {
		all[name] = &value
	}
	all[dlqEnableConfig] = new("false") // A dead-letter topic refuses compaction.
	if _, err := admin.CreateTopic(ctx, 1, 1, all, topic+"-all"); err != nil {
		t.Errorf("CreateTopics refuses all of them together: %v", err)
	}
}

// TestFirstRebalanceWaits checks that the first member of a new classic group waits for
// group.initial.rebalance.delay.ms, and that DescribeConfigs reports the value.
func TestFirstRebalanceWaits(t *testing.T) {
	harness.Parallel(t)
	const delay = 1500 * time.Millisecond
	s := harness.Start(t, harness.Options{
		Args: []string{"--group-initial-rebalance-delay", delay.String()},
	})
	topic := createTopic(t, s.Addr(), 1)
	cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic))
	produceSync(t, cl, numbered(1)...)
	configs, err := kadm.NewClient(cl).DescribeBrokerConfigs(testContext(t), 1)
	if err != nil {
		t.Fatal(err)
	}
	const name = "group.initial.rebalance.delay.ms"
	for _, c := range configs[0].Configs {
		if c.Key == name && (c.MaybeValue() != "1500" || c.Source != kmsg.ConfigSourceStaticBrokerConfig) {
			t.Errorf("%s is %q from %v; want 1500 from the command line", name, c.MaybeValue(), c.Source)
		}
	}
	began := time.Now()
	member := newClient(t, s.Addr(), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	poll(testContext(t), t, member, 1)
	if took := time.Since(began); took < delay {
		t.Errorf("the first member has its partitions after %v; want %v at least", took, delay)
	}
}
