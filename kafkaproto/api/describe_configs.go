package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// configTypes maps the config types of package metadata to those of the protocol.
var configTypes = map[metadata.ConfigType]kmsg.ConfigType{
	metadata.ConfigBoolean: kmsg.ConfigTypeBoolean,
	metadata.ConfigString:  kmsg.ConfigTypeString,
	metadata.ConfigInt:     kmsg.ConfigTypeInt,
	metadata.ConfigLong:    kmsg.ConfigTypeLong,
	metadata.ConfigList:    kmsg.ConfigTypeList,
	metadata.ConfigDouble:  kmsg.ConfigTypeDouble,
}

// DescribeConfigs (key 32) returns the configs of topics, groups and this broker.
//
// Behavior:
//   - A topic or group reports every config that package metadata defines, whether set or not.
//     Hidden configs are reported only if set. The group need not exist.
//   - A broker reports the settings that tools expect, most of them read-only. The empty broker
//     name selects the cluster-wide defaults that were changed. As in Kafka, a broker describes
//     only itself, unless the request names nothing but replication throttles. A throttle is
//     reported only if it is set.
//   - A null or empty list of names selects all configs, as in Kafka. Unknown names are ignored.
//   - A topic also reports the state of its deliveries if the request names it; see topicState.
//   - BROKER_LOGGER reports the log levels of this broker.
//   - Other resource types get INVALID_REQUEST.
//
// Version notes:
//   - v1: source and synonyms; v3: type and documentation; v4: flexible
func (s *Service) describeConfigs(c *call, r *kmsg.DescribeConfigsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeConfigsResponse()
		out.Version = c.Version
		f := s.newFinder(c.ctx)
		for i := range r.Resources {
			from := &r.Resources[i]
			to := kmsg.NewDescribeConfigsResponseResource()
			to.ResourceType, to.ResourceName = from.ResourceType, from.ResourceName
			all, err := s.configsOf(c, &f, from)
			if err == nil && from.ResourceType == kmsg.ConfigResourceTypeTopic {
				all = append(all, s.topicState(c, from.ResourceName, from.ConfigNames)...)
			}
			about := configResource{from.ResourceType, from.ResourceName}.subject()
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

// configResource identifies the topic, group or broker that a config request refers to.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// subject identifies the resource in the log line for a rejected request.
func (r configResource) subject() subject {
	if r.kind == kmsg.ConfigResourceTypeTopic {
		return aboutTopic(r.name, [16]byte{})
	}
	return subject{kind: strings.ToLower(r.kind.String()), name: r.name, partition: clientlog.None}
}

// inACLs returns the resource whose ACLs protect the configs.
func (r configResource) inACLs() acl.Resource {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		return acl.OfTopic(r.name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return acl.OfGroup(r.name)
	default:
		return acl.OfCluster()
	}
}

// configEntry is one config as it is reported to clients.
type configEntry struct {
	name, value, doc string
	kind             metadata.ConfigType
	source           kmsg.ConfigSource
	readOnly         bool
	defaultIsEmpty   bool
	synonyms         []configSynonym // highest precedence first
}

func (s *Service) configsOf(
	c *call, f *topicFinder, r *kmsg.DescribeConfigsRequestResource,
) ([]configEntry, error) {
	resource := configResource{r.ResourceType, r.ResourceName}
	if !asksOnlyForPublicConfig(r) {
		if err := c.authorize(acl.DescribeConfigs, resource.inACLs()); err != nil {
			return nil, err
		}
	}
	switch r.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := metadata.ValidTopicName(r.ResourceName); err != nil {
			return nil, err
		}
		topic, err := f.find(false, r.ResourceName, [16]byte{}, -1)
		if err != nil {
			return nil, err
		}
		return s.topicConfigs(topic, len(placementOf(s.view(), topic, 0).replicas)), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if r.ResourceName == "" {
			return nil, refusef(kerr.InvalidRequest, "Group name must not be empty")
		}
		return s.groupConfigs(r.ResourceName), nil
	case kmsg.ConfigResourceTypeBroker:
		return s.configsOfBroker(r)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return s.loggerConfigs(r.ResourceName)
	default:
		return nil, fmt.Errorf("%w: configs of %v resources are not supported by this version",
			errInvalidRequest, r.ResourceType)
	}
}

func (s *Service) configsOfBroker(r *kmsg.DescribeConfigsRequestResource) ([]configEntry, error) {
	own := s.o.Replicas.NodeID()
	asksForThrottles := len(r.ConfigNames) > 0 &&
		!slices.ContainsFunc(r.ConfigNames, func(n string) bool { return !metadata.IsBrokerConfig(n) })
	switch node, ok := s.brokerNamed(r.ResourceName); {
	case ok && node == metadata.AllBrokers:
		return s.withMinInSync(append(s.changedDefaults(), s.throttlesOf(node)...)), nil
	case ok && node == own:
		return s.withMinInSync(s.brokerConfigs()), nil
	case ok && asksForThrottles:
		return s.throttlesOf(node), nil
	case asksOnlyForPublicConfig(r):
		return nil, fmt.Errorf("%w, expected %d, but received %s", errOtherBroker, own, r.ResourceName)
	default:
		return nil, fmt.Errorf("%w: unexpected broker id, expected %d or empty string, "+
			"but received %s", errInvalidRequest, own, r.ResourceName)
	}
}

// errOtherBroker is routine. Metadata does not say which broker has responded, so a command asks it
// for a public config under the IDs of all brokers.
var errOtherBroker = fmt.Errorf("%w: unexpected broker id", errInvalidRequest)

// publicConfigs are the broker configs that every user's commands must be able to read: the address
// of the HTTP API, the prefix of dead-letter topics, and the length of passwords. Like the
// addresses in a Metadata response, they need no permission.
var publicConfigs = []string{
	"chronos.http.listener", metadata.DeadLetterPrefixConfig, PasswordLengthConfig,
}

// PasswordLengthConfig is the broker config with the fewest characters of a new password. A client
// must apply it, because AlterUserScramCredentials carries only a hash.
const PasswordLengthConfig = "chronos.password.min.length"

func asksOnlyForPublicConfig(r *kmsg.DescribeConfigsRequestResource) bool {
	return r.ResourceType == kmsg.ConfigResourceTypeBroker && len(r.ConfigNames) == 1 &&
		slices.Contains(publicConfigs, r.ConfigNames[0])
}

// topicConfigs returns the configs of a topic with the given replication factor.
func (s *Service) topicConfigs(t *metadata.Topic, factor int) []configEntry {
	defs := metadata.ConfigDefsFor(t.Configs)
	all := s.configEntries(defs, t.Configs, kmsg.ConfigSourceDynamicTopicConfig)
	showMinInSync(all, factor)
	if t.WaitsByDefault() {
		showDefault(all, metadata.ConfigRetentionWaits, "true")
	}
	return all
}

// groupConfigs returns the configs of a group.
func (s *Service) groupConfigs(id string) []configEntry {
	var values map[string]string
	if g := s.o.Replicas.Image().Group(id); g != nil {
		values = g.Configs
	}
	all := s.configEntries(metadata.GroupConfigDefs, values, kmsg.ConfigSourceGroupConfig)
	if _, isSet := values[metadata.ConfigDeadLetterTopic]; !isSet && s.o.Shares != nil {
		showDefault(all, metadata.ConfigDeadLetterTopic, s.o.Shares.DeadLetterTopic(id))
	}
	if s.o.Shares == nil || !s.o.Shares.IsQueue(id) {
		showDefault(all, metadata.ConfigShareTimeout, "-1")
	}
	return all
}

// showDefault reports a default that depends on the resource.
func showDefault(all []configEntry, name, value string) {
	for i := range all {
		if c := &all[i]; c.name == name && c.value != value {
			c.value, c.source, c.synonyms = value, kmsg.ConfigSourceDefaultConfig, nil
		}
	}
}

// configEntries returns the effective value of each config in defs. values holds the resource's
// overrides, which are reported with overrideSource.
func (s *Service) configEntries(
	defs []metadata.ConfigDef, values map[string]string, overrideSource kmsg.ConfigSource,
) []configEntry {
	out := make([]configEntry, 0, len(defs))
	for i := range defs {
		def := &defs[i]
		set, isSet := values[def.Name]
		if def.Hidden && !isSet {
			continue
		}
		c := configEntry{
			name: def.Name, doc: s.docOf(def), kind: def.Type,
			synonyms: s.brokerSynonyms(def), value: def.Default,
			source: kmsg.ConfigSourceDefaultConfig, defaultIsEmpty: def.DefaultIsEmpty,
		}
		if isSet {
			c.synonyms = slices.Insert(c.synonyms, 0, configSynonym{
				def.Name, def.Normalize(set), overrideSource,
			})
		}
		if len(c.synonyms) > 0 {
			// A synonym's default may use another unit, so def.Default is preferred to it.
			c.source = c.synonyms[0].source
			if c.source != kmsg.ConfigSourceDefaultConfig || def.Default == "" {
				c.value = c.synonyms[0].value
			}
		}
		out = append(out, c)
	}
	return out
}

// brokerName returns the name of the broker config that holds the default of a topic config.
func brokerName(def *metadata.ConfigDef) string {
	if len(def.Synonyms) > 0 {
		return def.Synonyms[0].Name
	}
	return def.Name
}

// changedDefaults returns the dynamically changed topic defaults under their broker config names.
func (s *Service) changedDefaults() (out []configEntry) {
	changed := s.o.Replicas.Image().Defaults()
	for i := range metadata.ConfigDefs {
		def := &metadata.ConfigDefs[i]
		if value, ok := changed[def.Name]; ok {
			out = append(out, configEntry{
				name: brokerName(def), value: value, doc: s.docOf(def), kind: def.Type,
				source:   kmsg.ConfigSourceDynamicDefaultBrokerConfig,
				synonyms: s.brokerSynonyms(def),
			})
		}
	}
	return out
}

// configSynonym is a candidate value for a config, with its source.
type configSynonym struct {
	name, value string
	source      kmsg.ConfigSource
}

// brokerSynonyms returns the broker-level values that a config falls back to, highest precedence
// first: the dynamic default, static broker configs, those that a restore has inherited, and then
// built-in defaults.
func (s *Service) brokerSynonyms(def *metadata.ConfigDef) (out []configSynonym) {
	var defaults []configSynonym
	if value, ok := s.o.Replicas.Image().Defaults()[def.Name]; ok {
		out = append(out, configSynonym{
			brokerName(def), value, kmsg.ConfigSourceDynamicDefaultBrokerConfig,
		})
	}
	synonyms := def.Synonyms
	if len(synonyms) == 0 {
		// --topic-defaults can also set a config that has no broker-level name.
		synonyms = []metadata.BrokerSynonym{{Name: def.Name}}
	}
	for _, synonym := range synonyms {
		fallback := synonym.Default
		for _, c := range s.o.BrokerConfigs {
			if c.Name != synonym.Name {
				continue
			}
			if c.Set {
				out = append(out, configSynonym{c.Name, c.Value, kmsg.ConfigSourceStaticBrokerConfig})
			} else {
				fallback = c.Value
			}
		}
		if fallback != "" {
			defaults = append(defaults,
				configSynonym{synonym.Name, fallback, kmsg.ConfigSourceDefaultConfig})
		}
	}
	if value, ok := s.o.Replicas.Image().InheritedDefaults()[def.Name]; ok {
		out = append(out, configSynonym{
			brokerName(def), def.Normalize(value), kmsg.ConfigSourceStaticBrokerConfig,
		})
	}
	return append(out, defaults...)
}

// encode builds a response entry, with documentation and synonyms if r requests them.
func (c *configEntry) encode(
	r *kmsg.DescribeConfigsRequest,
) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value, out.ReadOnly = c.name, c.orNull(&c.value, c.source), c.readOnly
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
			to.Name, to.Value, to.Source = from.name, c.orNull(&from.value, from.source), from.source
			out.ConfigSynonyms = append(out.ConfigSynonyms, to)
		}
	}
	return out
}

// orNull returns null for a config without a value. What a client has set reads back as written.
func (c *configEntry) orNull(value *string, source kmsg.ConfigSource) *string {
	isDynamic := source != kmsg.ConfigSourceDefaultConfig &&
		source != kmsg.ConfigSourceStaticBrokerConfig
	mayBeEmpty := isDynamic || c.defaultIsEmpty || c.kind == metadata.ConfigList
	if *value == "" && !mayBeEmpty {
		return nil
	}
	return value
}
