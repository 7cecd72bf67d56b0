package parity

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// configSteps are the trials of each config, in order. A quoted value is set and read back. Every
// config gets every value, so that the test does not depend on either server's idea of its type.
var configSteps = strings.Fields(`default synonyms "" "-3" "-2" "-1" "0" "1" "2" "\x2007\x20" "23" "100" "5000" "15000"
	"15001" "50000" "60001" "1048576" "2147483647" "2147483648" "0.50" "TRUE" "false" "word" "dlq.a" "__a" "a/b" "*"
	"0:1,\x201:1" "compact,\x20delete" "delete,delete" "zstd" "LogAppendTime" "earliest" "EARLIEST" "by_duration:PT1H"
	"read_committed" "READ_COMMITTED" delete append`)

// TestConfigs compares each topic config and group config that either server has.
func TestConfigs(t *testing.T) {
	recorded, b := openGolden(t, "testdata/configs.golden"), start(t)
	var trials []trial
	for _, step := range configSteps {
		trials = append(trials, trial{name: step})
	}
	for _, kind := range []struct {
		prefix string
		kind   kmsg.ConfigResourceType
		defs   []metadata.ConfigDef
		more   []string // configs that are in neither server's table
	}{
		{"topic config ", kmsg.ConfigResourceTypeTopic, metadata.ConfigDefs, []string{"unknown", "confluent.placement.constraints"}},
		{"group config ", kmsg.ConfigResourceTypeGroupConfig, metadata.GroupConfigDefs, []string{"unknown"}},
	} {
		keys := kind.more
		for _, def := range kind.defs {
			keys = append(keys, def.Name)
		}
		for _, c := range b.newConfigResource(t, kind.kind).describe(t).Configs {
			keys = append(keys, c.Name)
		}
		for _, name := range recorded.scenarios() {
			if key, ok := strings.CutPrefix(name, kind.prefix); ok {
				keys = append(keys, key)
			}
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, "chronos.") })
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			r := b.newConfigResource(t, kind.kind)
			recorded.judge(t, kind.prefix+key, checksum(configSteps), trials,
				func(t *testing.T, tr trial) string { return r.try(t, key, tr.name) })
		}
	}
	others := []trial{{name: "BROKER_LOGGER"}, {name: "CLIENT_METRICS"}}
	recorded.judge(t, "other config resources", checksum(others), others, b.tryResourceType)
	var changes []trial
	for _, name := range slices.Sorted(maps.Keys(loggerChanges)) {
		changes = append(changes, trial{name: name})
	}
	recorded.judge(t, "broker loggers", checksum(loggerChanges), changes, b.tryLoggerChange)
}

// loggerChanges are the trials of BROKER_LOGGER. OTHER is a logger of the server other than root.
var loggerChanges = map[string]string{
	"set":            `ResourceName: "1", Configs: [{Name: root, Value: ERROR}]`,
	"trace":          `ResourceName: "1", Configs: [{Name: "OTHER", Value: TRACE}]`,
	"fatal":          `ResourceName: "1", Configs: [{Name: root, Value: FATAL}]`,
	"off":            `ResourceName: "1", Configs: [{Name: root, Value: "OFF"}]`,
	"lower-case":     `ResourceName: "1", Configs: [{Name: root, Value: debug}]`,
	"null":           `ResourceName: "1", Configs: [{Name: root}]`,
	"unknown":        `ResourceName: "1", Configs: [{Name: unknown, Value: INFO}]`,
	"delete":         `ResourceName: "1", Configs: [{Name: "OTHER", Op: 1}]`,
	"delete-root":    `ResourceName: "1", Configs: [{Name: root, Op: 1}]`,
	"delete-unknown": `ResourceName: "1", Configs: [{Name: unknown, Op: 1}]`,
	"append":         `ResourceName: "1", Configs: [{Name: root, Op: 2, Value: INFO}]`,
	"other-broker":   `ResourceName: "2", Configs: [{Name: root, Value: INFO}]`,
	"all-brokers":    `Configs: [{Name: root, Value: INFO}]`,
}

// tryLoggerChange only validates, because TRACE would slow Kafka down.
func (b *broker) tryLoggerChange(t *testing.T, tr trial) string {
	loggers := ask[*kmsg.DescribeConfigsResponse](t, b,
		`DescribeConfigs 4 {Resources: [{ResourceType: 8, ResourceName: "1"}]}`).Resources[0].Configs
	other := slices.IndexFunc(loggers, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name != "root" && !strings.Contains(c.Name, "$")
	})
	if other < 0 {
		t.Fatalf("the loggers are %v", loggers)
	}
	return outcome(ask[*kmsg.IncrementalAlterConfigsResponse](t, b,
		"IncrementalAlterConfigs 1 {ValidateOnly: true, Resources: [{ResourceType: 8, %s}]}",
		strings.Replace(loggerChanges[tr.name], "OTHER", loggers[other].Name, 1)).Resources[0].ErrorCode)
}

// tryResourceType lists the resources of a type, and describes one.
func (b *broker) tryResourceType(t *testing.T, tr trial) string {
	kind, err := kmsg.ParseConfigResourceType(tr.name)
	check(t, err)
	list := ask[*kmsg.ListConfigResourcesResponse](t, b, "ListConfigResources 1 {ResourceTypes: [%d]}", kind)
	return fmt.Sprintf("list %s with %d; describe %s", outcome(list.ErrorCode), len(list.ConfigResources),
		outcome(configResource{b, kind, "1"}.describe(t).ErrorCode))
}

type configResource struct {
	b    *broker
	kind kmsg.ConfigResourceType
	name string
}

func (b *broker) newConfigResource(t *testing.T, kind kmsg.ConfigResourceType) configResource {
	b.trials++
	if kind == kmsg.ConfigResourceTypeTopic {
		b.createTopic(t, b.newName())
	}
	return configResource{b, kind, b.newName()}
}

func (b *broker) createTopic(t *testing.T, name string) {
	resp := ask[*kmsg.CreateTopicsResponse](t, b,
		"CreateTopics 7 {Topics: [{Topic: %s, NumPartitions: 1, ReplicationFactor: 1}]}", name)
	check(t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	b.catchUp(t)
}

func (r configResource) describe(t *testing.T, keys ...string) kmsg.DescribeConfigsResponseResource {
	return do[*kmsg.DescribeConfigsResponse](t, r.b, &kmsg.DescribeConfigsRequest{
		Version: 4, IncludeSynonyms: true,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: r.kind, ResourceName: r.name, ConfigNames: keys}},
	}).Resources[0]
}

// try returns the verdict of one of configSteps.
func (r configResource) try(t *testing.T, key, step string) string {
	change := ""
	switch step {
	case "default", "synonyms":
		return r.read(t, key, step)
	case "delete":
		change = "Op: 1"
	case "append":
		change = "Op: 2, Value: compact"
	default:
		change = "Value: " + step
	}
	resp := ask[*kmsg.IncrementalAlterConfigsResponse](t, r.b,
		"IncrementalAlterConfigs 1 {Resources: [{ResourceType: %d, ResourceName: %s, Configs: [{Name: %s, %s}]}]}",
		r.kind, r.name, key, change)
	if code := resp.Resources[0].ErrorCode; code != 0 {
		return outcome(code)
	}
	r.b.catchUp(t)
	return r.read(t, key, step)
}

func (r configResource) read(t *testing.T, key, step string) string {
	described := r.describe(t, key)
	switch {
	case described.ErrorCode != 0:
		return "describe " + outcome(described.ErrorCode)
	case len(described.Configs) == 0:
		return "absent"
	}
	c := described.Configs[0]
	if step == "synonyms" {
		var all []string
		for _, s := range c.ConfigSynonyms {
			all = append(all, s.Name+"="+quoted(s.Value))
		}
		return fmt.Sprint(all)
	}
	value := quoted(c.Value)
	if value == strings.ReplaceAll(step, `\x20`, " ") {
		value = "as written"
	}
	if c.ReadOnly || c.IsSensitive {
		value += " protected"
	}
	return fmt.Sprintf("%v %s from %v", c.ConfigType, value, c.Source)
}

func quoted(value *string) string {
	if value == nil {
		return "null"
	}
	return strconv.Quote(*value)
}
