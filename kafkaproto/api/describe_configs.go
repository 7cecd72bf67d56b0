package api

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// configTypes translates the types of the metadata's table.
var configTypes = map[metadata.ConfigType]kmsg.ConfigType{
	metadata.ConfigBoolean: kmsg.ConfigTypeBoolean,
	metadata.ConfigString:  kmsg.ConfigTypeString,
	metadata.ConfigInt:     kmsg.ConfigTypeInt,
	metadata.ConfigLong:    kmsg.ConfigTypeLong,
	metadata.ConfigList:    kmsg.ConfigTypeList,
	metadata.ConfigDouble:  kmsg.ConfigTypeDouble,
}

// DescribeConfigs (key 32): the configs of topics, groups and this broker.
//
// Behavior:
//   - A topic has all configs of the metadata's table, explicitly set or not. So has a group, which
//     need not exist.
//   - The broker shows, read-only, the settings that tools look for. The broker "" stands for
//     the defaults that were changed for the whole cluster. As in Kafka, each broker tells only of
//     itself.
//   - No names, whether null or empty, ask for all configs, as in Kafka; unknown ones for nothing.
//   - Other resources get INVALID_REQUEST.
//
// Version notes:
//   - v1: source and synonyms; v3: type and documentation; v4: flexible
func (s *Service) describeConfigs(c *call, r *kmsg.DescribeConfigsRequest) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeConfigsResponse()
		out.Version = c.Version
		f := s.newFinder(c.ctx)
		for i := range r.Resources {
			from := &r.Resources[i]
			to := kmsg.NewDescribeConfigsResponseResource()
			to.ResourceType, to.ResourceName = from.ResourceType, from.ResourceName
			all, err := s.configsOf(&f, from)
			about := askedResource{from.ResourceType, from.ResourceName}.subject()
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, about), textOf(err)
			for j := range all {
				if len(from.ConfigNames) == 0 || slices.Contains(from.ConfigNames, all[j].name) {
					to.Configs = append(to.Configs, all[j].encode(r))
				}
			}
			out.Resources = append(out.Resources, to)
		}
		return out, nil
	}), nil
}

// askedResource names what a request for configs is about.
type askedResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// subject is what a refusal is about.
func (r askedResource) subject() subject {
	if r.kind == kmsg.ConfigResourceTypeTopic {
		return aboutTopic(r.name, [16]byte{})
	}
	return subject{kind: strings.ToLower(r.kind.String()), name: r.name, partition: clientlog.None}
}

// shownConfig is one config on its way out.
type shownConfig struct {
	name, value, doc string
	kind             metadata.ConfigType
	source           kmsg.ConfigSource
	readOnly         bool
	synonyms         []shownSynonym // in the order in which they apply
}

func (s *Service) configsOf(
	f *finder, r *kmsg.DescribeConfigsRequestResource,
) ([]shownConfig, error) {
	switch r.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := metadata.ValidTopicName(r.ResourceName); err != nil {
			return nil, err
		}
		topic, err := f.find(false, r.ResourceName, [16]byte{}, -1)
		if err != nil {
			return nil, err
		}
		return s.topicConfigs(topic, len(placeOf(s.view(), topic, 0).replicas)), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if r.ResourceName == "" {
			return nil, refusef(kerr.InvalidRequest, "Group name must not be empty")
		}
		return s.groupConfigs(s.o.Replicas.Image().Group(r.ResourceName)), nil
	case kmsg.ConfigResourceTypeBroker:
		if r.ResourceName == "" {
			return s.withMinInSync(s.changedDefaults()), nil
		}
		if own := strconv.Itoa(int(s.o.Replicas.NodeID())); r.ResourceName != own {
			return nil, fmt.Errorf("%w: unexpected broker id, expected %s or empty string, "+
				"but received %s", errInvalidRequest, own, r.ResourceName)
		}
		return s.withMinInSync(s.brokerConfigs()), nil
	default:
		return nil, fmt.Errorf("%w: configs of %v resources are not supported by this version",
			errInvalidRequest, r.ResourceType)
	}
}

// topicConfigs are those of a topic whose partitions have so many replicas.
func (s *Service) topicConfigs(t *metadata.Topic, copies int) []shownConfig {
	all := s.configsSet(metadata.ConfigDefs, t.Configs, kmsg.ConfigSourceDynamicTopicConfig)
	showMinInSync(all, copies)
	return all
}

// groupConfigs are those of a group, which is nil if nothing is configured for it.
func (s *Service) groupConfigs(g *metadata.Group) []shownConfig {
	var values map[string]string
	if g != nil {
		values = g.Configs
	}
	return s.configsSet(metadata.GroupConfigDefs, values, kmsg.ConfigSourceGroupConfig)
}

// configsSet are all configs of a table, with the values of those that are set by their own source.
func (s *Service) configsSet(
	defs []metadata.ConfigDef, values map[string]string, own kmsg.ConfigSource,
) []shownConfig {
	out := make([]shownConfig, 0, len(defs))
	for i := range defs {
		def := &defs[i]
		set, isSet := values[def.Name]
		if def.Hidden && !isSet {
			continue
		}
		c := shownConfig{
			name: def.Name, doc: s.docOf(def), kind: def.Type, readOnly: def.ReadOnly,
			synonyms: s.brokerSynonyms(def), value: def.Default,
			source: kmsg.ConfigSourceDefaultConfig,
		}
		if isSet {
			c.synonyms = slices.Insert(c.synonyms, 0, shownSynonym{
				def.Name, def.Show(set), own,
			})
		}
		if len(c.synonyms) > 0 {
			// The default of a synonym may be in another unit; then it is the table's.
			c.source = c.synonyms[0].source
			if c.source != kmsg.ConfigSourceDefaultConfig || def.Default == "" {
				c.value = c.synonyms[0].value
			}
		}
		out = append(out, c)
	}
	return out
}

// brokerName is the name by which a broker has the default of a topic config.
func brokerName(def *metadata.ConfigDef) string {
	if len(def.Synonyms) > 0 {
		return def.Synonyms[0].Name
	}
	return def.Name
}

// changedDefaults are the defaults of topic configs that were changed, by the broker's names.
func (s *Service) changedDefaults() (out []shownConfig) {
	changed := s.o.Replicas.Image().Defaults()
	for i := range metadata.ConfigDefs {
		def := &metadata.ConfigDefs[i]
		if value, ok := changed[def.Name]; ok {
			out = append(out, shownConfig{
				name: brokerName(def), value: value, doc: s.docOf(def), kind: def.Type,
				source:   kmsg.ConfigSourceDynamicDefaultBrokerConfig,
				synonyms: s.brokerSynonyms(def),
			})
		}
	}
	return out
}

// shownSynonym is one of the values that a config may have, by where it comes from.
type shownSynonym struct {
	name, value string
	source      kmsg.ConfigSource
}

// brokerSynonyms are the values that a config has without its topic or group, in the order in which
// they apply: what the server was told, then its defaults.
func (s *Service) brokerSynonyms(def *metadata.ConfigDef) (out []shownSynonym) {
	var defaults []shownSynonym
	if value, ok := s.o.Replicas.Image().Defaults()[def.Name]; ok {
		out = append(out, shownSynonym{
			brokerName(def), value, kmsg.ConfigSourceDynamicDefaultBrokerConfig,
		})
	}
	for _, synonym := range def.Synonyms {
		fallback := synonym.Default
		for _, c := range s.o.BrokerConfigs {
			if c.Name != synonym.Name {
				continue
			}
			if c.Set {
				out = append(out, shownSynonym{c.Name, c.Value, kmsg.ConfigSourceStaticBrokerConfig})
			} else {
				fallback = c.Value
			}
		}
		if fallback != "" {
			defaults = append(defaults,
				shownSynonym{synonym.Name, fallback, kmsg.ConfigSourceDefaultConfig})
		}
	}
	return append(out, defaults...)
}

// encode makes an entry of a response with what the request asked for.
func (c *shownConfig) encode(
	r *kmsg.DescribeConfigsRequest,
) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value, out.ReadOnly = c.name, orNull(c.kind, &c.value), c.readOnly
	out.Source = c.source
	out.IsDefault = c.source == kmsg.ConfigSourceDefaultConfig
	out.ConfigType = configTypes[c.kind]
	if r.IncludeDocumentation && c.doc != "" {
		out.Documentation = &c.doc
	}
	if r.IncludeSynonyms {
		for i := range c.synonyms {
			from := &c.synonyms[i]
			to := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			to.Name, to.Value, to.Source = from.name, orNull(c.kind, &from.value), from.source
			out.ConfigSynonyms = append(out.ConfigSynonyms, to)
		}
	}
	return out
}

// orNull is how a config without a value is answered; only a list may be empty.
func orNull(kind metadata.ConfigType, value *string) *string {
	if *value == "" && kind != metadata.ConfigList {
		return nil
	}
	return value
}
