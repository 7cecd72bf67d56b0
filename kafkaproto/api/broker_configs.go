package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// BrokerConfig is one setting of this server as DescribeConfigs shows it.
type BrokerConfig struct {
	Name, Value string // an empty Value is reported as null
	Type        metadata.ConfigType
	// Set is true if the value was configured explicitly and false if it is the default.
	Set bool
	Doc string
}

// protocolRelease is the Kafka release whose API versions are supported. Tools display it, and some
// use it to guess which requests they can send.
const protocolRelease = "4.4"

// brokerConfigs returns all broker configs, sorted by name. In increasing order of precedence, the
// sources are synonymConfigs, builtinConfigs, clusterConfigs, Options.BrokerConfigs and the
// dynamically changed defaults and throttles.
func (s *Service) brokerConfigs() []configEntry {
	byName := map[string]BrokerConfig{}
	for _, list := range [][]BrokerConfig{
		s.synonymConfigs(), s.builtinConfigs(), s.clusterConfigs(), s.o.BrokerConfigs,
	} {
		for _, c := range list {
			byName[c.Name] = c
		}
	}
	changed := append(s.changedDefaults(), s.throttlesOf(s.o.Replicas.NodeID())...)
	out := make([]configEntry, 0, len(byName)+len(changed))
	for _, c := range changed {
		delete(byName, c.name)
		out = append(out, c)
	}
	for _, c := range byName {
		source := kmsg.ConfigSourceDefaultConfig
		if c.Set {
			source = kmsg.ConfigSourceStaticBrokerConfig
		}
		shown := configEntry{
			name: c.Name, value: c.Value, doc: c.Doc, kind: c.Type, source: source,
			readOnly: !isTopicDefault(c.Name),
		}
		if c.Value != "" {
			shown.synonyms = []configSynonym{{c.Name, c.Value, source}}
		}
		out = append(out, shown)
	}
	slices.SortFunc(out, func(a, b configEntry) int { return strings.Compare(a.name, b.name) })
	return out
}

// brokerNamed returns the node that a broker resource names. The empty name is metadata.AllBrokers.
func (s *Service) brokerNamed(name string) (node int32, exists bool) {
	if name == "" {
		return metadata.AllBrokers, true
	}
	id, err := strconv.ParseInt(name, 10, 32)
	if node = int32(id); err != nil || id < 0 || name != strconv.FormatInt(id, 10) {
		return node, false
	}
	v := s.view()
	return node, node == s.o.Replicas.NodeID() || v != nil && v.Broker(node) != nil
}

// throttlesOf returns the replication throttles that apply to a broker, or to metadata.AllBrokers.
func (s *Service) throttlesOf(node int32) (out []configEntry) {
	image := s.o.Replicas.Image()
	for i := range metadata.BrokerConfigDefs {
		def := &metadata.BrokerConfigDefs[i]
		var all []configSynonym
		if value, ok := image.BrokerConfigs(node)[def.Name]; ok && node != metadata.AllBrokers {
			all = append(all, configSynonym{def.Name, value, kmsg.ConfigSourceDynamicBrokerConfig})
		}
		if value, ok := image.BrokerConfigs(metadata.AllBrokers)[def.Name]; ok {
			all = append(all, configSynonym{def.Name, value, kmsg.ConfigSourceDynamicDefaultBrokerConfig})
		}
		if len(all) > 0 {
			out = append(out, configEntry{
				name: def.Name, value: all[0].value, doc: def.Doc, kind: def.Type, source: all[0].source,
				synonyms: all,
			})
		}
	}
	return out
}

// isTopicDefault reports whether a broker config is a topic default that can be changed at run
// time.
func isTopicDefault(name string) bool {
	def, _, found := metadata.DefaultFor(name, "")
	return found && !def.TopicOnly && brokerName(def) == name
}

// synonymConfigs returns the broker configs that topic and group configs fall back to.
func (s *Service) synonymConfigs() (out []BrokerConfig) {
	for _, def := range slices.Concat(metadata.ConfigDefs, metadata.GroupConfigDefs) {
		for _, synonym := range def.Synonyms {
			out = append(out, BrokerConfig{
				Name: synonym.Name, Value: synonym.Default, Type: cmp.Or(synonym.Type, def.Type),
				Doc: "The default of " + def.Name + ". " + s.docOf(&def),
			})
		}
	}
	return out
}

// advertisedListeners returns the value of advertised.listeners. As in Kafka, names are in upper
// case, and the default listener is named after its protocol.
func (s *Service) advertisedListeners() string {
	var all []string
	for i := range s.o.Listeners {
		l := s.Listener(i)
		name := strings.ToUpper(l.Name)
		if l.Name == metadata.DefaultListener {
			name = l.Protocol.KafkaName()
		}
		all = append(all, fmt.Sprintf("%s://%s:%d", name, l.Host, l.Port))
	}
	return strings.Join(all, ",")
}

// builtinConfigs returns the broker configs that this package derives itself, with their
// single-node values. clusterConfigs overrides some of them.
func (s *Service) builtinConfigs() []BrokerConfig {
	node := strconv.Itoa(int(s.o.Replicas.NodeID()))
	number := func(name string, value int64, doc string) BrokerConfig {
		return BrokerConfig{
			Name: name, Value: strconv.FormatInt(value, 10), Type: metadata.ConfigInt, Doc: doc,
		}
	}
	return []BrokerConfig{
		{
			Name: "advertised.listeners", Type: metadata.ConfigString, Set: true,
			Value: s.advertisedListeners(),
			Doc:   "The addresses advertised to clients (--advertised-addr, --advertised-listeners).",
		},
		{
			Name: "broker.id", Type: metadata.ConfigInt, Value: node, Set: true,
			Doc: "The ID of this server (--node-id).",
		},
		{
			Name: "broker.rack", Type: metadata.ConfigString,
			Doc: "The rack of this server. A single node has no rack.",
		},
		number("default.replication.factor", 1, "There is one node, so topics have one replica."),
		{
			Name: "delete.topic.enable", Type: metadata.ConfigBoolean, Value: "true",
			Doc: "Topics can be deleted.",
		},
		number("max.incremental.fetch.session.cache.slots", int64(s.o.FetchSessionSlots),
			"The maximum number of fetch sessions."),
		number("max.request.partition.size.limit", describedPartitionsMax,
			"The maximum number of partitions in a DescribeTopicPartitions response."),
		{
			Name: "inter.broker.protocol.version", Type: metadata.ConfigString, Value: protocolRelease,
			Doc: "The Kafka release whose API versions are served.",
		},
		{
			Name: "node.id", Type: metadata.ConfigInt, Value: node, Set: true,
			Doc: "The ID of this server (--node-id).",
		},
		number("offsets.topic.num.partitions", groups.PartitionsDefault,
			"The number of partitions of __consumer_offsets."),
		number("transaction.state.log.num.partitions", txn.PartitionsDefault,
			"The number of partitions of __transaction_state."),
	}
}
