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
	// groupsMax bounds the number of groups that have configs.
	groupsMax = 10_000
	// groupIDBytesMax bounds the length of their IDs, because all of them are kept in memory and in
	// the snapshot.
	groupIDBytesMax = 1000
)

// Group holds the immutable configs of a consumer group or share group. The configs exist
// independently of the group itself.
type Group struct {
	ID      string            `json:"id"`
	Configs map[string]string `json:"configs"` // only the explicitly set configs
	Config  GroupConfig       `json:"-"`       // the parsed configs for a consumer group
	Share   ShareConfig       `json:"-"`       // the parsed configs for a share group
}

// GroupConfig holds the configs of a consumer group. A zero value means the server's default.
type GroupConfig struct {
	SessionTimeoutMs    int64 // the longest time without a heartbeat from a member
	HeartbeatIntervalMs int64 // how often its members send heartbeats
}

// GroupConfigDefs is the table of group configs, sorted by name. The defaults and validators are
// those of Kafka 4.4 (org.apache.kafka.coordinator.group.GroupConfig). The server's bounds are not
// checked here, because they can change, and a replay must accept every command that was accepted
// before.
var GroupConfigDefs = slices.SortedFunc(
	slices.Values(slices.Concat(consumerConfigs, shareConfigs(), queueConfigs)),
	func(a, b ConfigDef) int { return strings.Compare(a.Name, b.Name) })

// assignsAtOnce ends the description of the configs that tune Kafka's assignments.
const assignsAtOnce = " Accepted without effect: partitions are assigned at once."

var consumerConfigs = []ConfigDef{
	{
		Name: "consumer.assignment.interval.ms", Type: ConfigInt, Default: "1000",
		Doc:   "The minimum time between two assignments." + assignsAtOnce,
		check: atLeast(0),
	},
	{
		Name: "consumer.assignor.offload.enable", Type: ConfigBoolean, Default: "true",
		Doc: "Whether assignments are computed in the background." + assignsAtOnce,
	},
	{
		Name: ConfigConsumerHeartbeatInterval, Type: ConfigInt, Default: "5000",
		Doc:      "How often the members of a consumer group send heartbeats, in milliseconds.",
		Synonyms: []BrokerSynonym{{Name: "group.consumer.heartbeat.interval.ms", Default: "5000"}},
		check:    atLeast(1),
	},
	{
		Name: ConfigConsumerSessionTimeout, Type: ConfigInt, Default: "45000",
		Doc: "The time without a heartbeat after which a member is removed from a consumer group, " +
			"in milliseconds.",
		Synonyms: []BrokerSynonym{{Name: "group.consumer.session.timeout.ms", Default: "45000"}},
		check:    atLeast(1),
	},
}

// ParseGroupConfigs parses the configs in set. The error is a *ConfigError.
func ParseGroupConfigs(set map[string]string) (GroupConfig, error) {
	if name, ok := unknownConfig(GroupConfigDefs, set); ok {
		return GroupConfig{}, rejectConfig("Unknown group config name: %s", name)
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
		return m, Result{}, rejectConfig("The id of a group with configs has 1 to %d bytes, not %d",
			groupIDBytesMax, len(c.ID))
	}
	g := &Group{ID: c.ID}
	old := m.groups[c.ID]
	if old != nil {
		g.Configs = old.Configs
	}
	configs := withChanges(g.Configs, c.Set)
	var err error
	g.Config, err = ParseGroupConfigs(configs)
	if err != nil {
		return m, Result{}, err
	}
	if old == nil && len(configs) > 0 && len(m.groups) >= groupsMax {
		return m, Result{}, rejectConfig(
			"%d groups have configs already; remove the configs of another group first",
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

// Group returns the configs of a group, or nil if it has none.
func (m *Image) Group(id string) *Group { return m.groups[id] }

// Groups returns the groups that have configs, sorted by ID.
func (m *Image) Groups() []*Group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *Group) int {
		return strings.Compare(a.ID, b.ID)
	})
}

// restoreGroup adds a group from a snapshot.
func (m *Image) restoreGroup(g *Group) (err error) {
	g.Config, err = ParseGroupConfigs(g.Configs)
	if err != nil {
		return fmt.Errorf("group %q: %w", g.ID, err)
	}
	g.Share, m.groups[g.ID] = shareConfigOf(g.Configs), g
	return nil
}
