package metadata

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Names of the group configs.
const (
	ConfigConsumerHeartbeatInterval = "consumer.heartbeat.interval.ms"
	ConfigConsumerSessionTimeout    = "consumer.session.timeout.ms"
)

const (
	// groupsMax bounds the groups that something is configured for.
	groupsMax = 10_000
	// groupIDBytesMax bounds the ids of those groups, all of which are in memory and in a snapshot.
	groupIDBytesMax = 1000
)

// Group is an immutable description of a group for which something is configured. It has nothing to
// do with whether the group has members, or exists.
type Group struct {
	ID      string            `json:"id"`
	Configs map[string]string `json:"configs"` // only what was set explicitly
	Config  GroupConfig       `json:"-"`       // Configs, parsed
	Share   ShareConfig       `json:"-"`       // likewise
}

// GroupConfig is what is configured for a group. Zero means the server's own setting.
type GroupConfig struct {
	SessionTimeoutMs    int64 // how long a member of a consumer group may be silent
	HeartbeatIntervalMs int64 // how often its members send heartbeats
}

// GroupConfigDefs is the table of group configs, ordered by name. Defaults and validators are those
// of Kafka 4.4 (org.apache.kafka.coordinator.group.GroupConfig). The server's bounds are not
// checked here: they may change, and what was accepted must be accepted by every replay.
var GroupConfigDefs = slices.SortedFunc(
	slices.Values(slices.Concat(consumerConfigs, shareConfigs())),
	func(a, b ConfigDef) int { return strings.Compare(a.Name, b.Name) })

var consumerConfigs = []ConfigDef{
	{
		Name: ConfigConsumerHeartbeatInterval, Type: ConfigInt, Default: "5000",
		Doc:      "How often the members of a consumer group send heartbeats, in milliseconds.",
		Synonyms: []BrokerSynonym{{Name: "group.consumer.heartbeat.interval.ms", Default: "5000"}},
		check:    atLeast(1),
	},
	{
		Name: ConfigConsumerSessionTimeout, Type: ConfigInt, Default: "45000",
		Doc:      "How long a member of a consumer group may be silent, in milliseconds.",
		Synonyms: []BrokerSynonym{{Name: "group.consumer.session.timeout.ms", Default: "45000"}},
		check:    atLeast(1),
	},
}

// ParseGroupConfigs parses what was set. The error is a *ConfigError.
func ParseGroupConfigs(set map[string]string) (GroupConfig, error) {
	if name, ok := unknownConfig(GroupConfigDefs, set); ok {
		return GroupConfig{}, refuseConfig("Unknown group config name: %s", name)
	}
	values := map[string]int64{}
	for i := range GroupConfigDefs {
		def := &GroupConfigDefs[i]
		if text, ok := set[def.Name]; ok {
			v, err := def.parse(text)
			if err != nil {
				return GroupConfig{}, err
			}
			values[def.Name] = v.num
		}
	}
	return GroupConfig{
		SessionTimeoutMs:    values[ConfigConsumerSessionTimeout],
		HeartbeatIntervalMs: values[ConfigConsumerHeartbeatInterval],
	}, nil
}

func applyGroupConfigs(m *Image, c SetGroupConfigs) (*Image, Result, error) {
	if c.ID == "" || len(c.ID) > groupIDBytesMax {
		return m, Result{}, refuseConfig("The id of a group with configs has 1 to %d bytes, not %d",
			groupIDBytesMax, len(c.ID))
	}
	g := &Group{ID: c.ID}
	old := m.groups[c.ID]
	if old != nil {
		g.Configs = old.Configs
	}
	configs := changed(g.Configs, c.Set)
	var err error
	if g.Config, err = ParseGroupConfigs(configs); err != nil {
		return m, Result{}, err
	}
	if old == nil && len(configs) > 0 && len(m.groups) >= groupsMax {
		return m, Result{}, refuseConfig("%d groups have configs already; remove those of others first",
			len(m.groups))
	}
	g.Configs, g.Share = canonical(GroupConfigDefs, configs), shareConfigOf(configs)
	next := m.clone()
	next.groups = maps.Clone(m.groups)
	if len(configs) == 0 {
		delete(next.groups, c.ID)
	} else {
		next.groups[c.ID] = g
	}
	return next, Result{Group: g}, nil
}

// Group returns the group of that id if something is configured for it, or nil.
func (m *Image) Group(id string) *Group { return m.groups[id] }

// Groups returns the groups that something is configured for, ordered by id.
func (m *Image) Groups() []*Group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *Group) int {
		return strings.Compare(a.ID, b.ID)
	})
}

// restoreGroup takes a group over from a snapshot.
func (m *Image) restoreGroup(g *Group) (err error) {
	if g.Config, err = ParseGroupConfigs(g.Configs); err != nil {
		return fmt.Errorf("group %q: %w", g.ID, err)
	}
	g.Share, m.groups[g.ID] = shareConfigOf(g.Configs), g
	return nil
}
