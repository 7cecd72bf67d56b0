package queue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// declaration is what an entry of a file adds to the flags.
type declaration struct {
	isGiven, isTopicOnly bool
	// The configs have the spelling that the server reports.
	topicConfigs, groupConfigs map[string]string
	// earlier is the plan of a queue with the same group that will have been applied by then, or nil.
	earlier *Plan
}

// DeclareTopic makes the creation set up only a topic. Its configs, and the flags --partitions and
// --replicas, replace the existing values.
func (c *Creation) DeclareTopic(configs map[string]string) {
	c.o.declared = declaration{isGiven: true, isTopicOnly: true, topicConfigs: configs}
}

// DeclareQueue makes the flags that were set, and the given configs, replace the existing values.
func (c *Creation) DeclareQueue(topicConfigs, groupConfigs map[string]string) {
	c.o.declared = declaration{isGiven: true, topicConfigs: topicConfigs, groupConfigs: groupConfigs}
}

// SetDryRun sets --dry-run, so that one creation can be validated first and applied later.
func (c *Creation) SetDryRun(dryRun bool) { c.o.dryRun = dryRun }

// Follow makes a dry run assume that the plan of another queue with the same group was applied.
func (c *Creation) Follow(earlier *Plan) { c.o.declared.earlier = earlier }

func (s *state) assume(earlier *Plan) {
	s.group, s.deadLetters = earlier.Group.after(), earlier.DeadLetters.after()
	s.deadLetterTopic = earlier.DeadLetters.Name
	s.groupTopics = append(s.groupTopics, earlier.Topic.Name)
}

// wanted returns the settings of the three parts.
func (o *options) wanted(deadLetterTopic string) (topic, deadLetters, group []setting) {
	d := &o.declared
	switch {
	case !d.isGiven:
		return o.topicSettings(), o.deadLetterSettings(), o.groupSettings(deadLetterTopic)
	case d.isTopicOnly:
		topic = slices.DeleteFunc(o.topicSettings(), func(s setting) bool { return s.key == "" })
		return declare(topic, d.topicConfigs), nil, nil
	default:
		return declare(o.topicSettings(), d.topicConfigs), declare(o.deadLetterSettings(), nil),
			declare(o.groupSettings(deadLetterTopic), d.groupConfigs)
	}
}

// declare adds a file's configs to the settings of the flags, and marks those that replace existing
// values. The wide bounds and fairness are among the settings only if a flag needs them.
func declare(all []setting, configs map[string]string) []setting {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		all = slices.DeleteFunc(all, func(s setting) bool { return s.name == name })
		all = append(all, setting{name: name, value: configs[name], isRequired: true, key: name})
	}
	for i, s := range all {
		all[i].replaces = s.key != "" || s.name == metadata.ConfigShareWideBounds ||
			s.name == metadata.ConfigShareFairness
	}
	return all
}

// takesPlaceIn reports whether the setting replaces a value of an existing topic or group.
func (s setting) takesPlaceIn(c current) bool {
	value, isKnown := c.values[s.name]
	switch {
	case !s.replaces, s.name == SettingReplicas:
		return false
	case !isKnown: // The config is hidden until it is set, or the server is older.
		return s.isRequired
	case s.name == SettingPartitions:
		has, _ := strconv.Atoi(value) // Both are numbers.
		want, _ := strconv.Atoi(s.value)
		return want > has
	default:
		return !s.matches(value)
	}
}

// Contradictions explains, by name, each config of a declared queue that contradicts a flag or a
// value that every queue needs.
func (c *Creation) Contradictions() map[string]string {
	found, d := map[string]string{}, &c.o.declared
	compare := func(all []setting, configs map[string]string) {
		for _, s := range all {
			value, isGiven := configs[s.name]
			switch {
			case !isGiven, !s.isRequired, s.matches(value):
			case s.key != "":
				found[s.name] = fmt.Sprintf("%s contradicts --%s; remove one of them", s.name, s.key)
			case s.name == metadata.ConfigDeadLetterTopic:
				found[s.name] = "a queue chooses its own " + s.name + "; remove the config"
			default:
				found[s.name] = fmt.Sprintf("a queue needs %s=%s; remove the config", s.name, s.value)
			}
		}
	}
	if !d.isTopicOnly {
		compare(c.o.topicSettings(), d.topicConfigs)
		compare(c.o.groupSettings(""), d.groupConfigs)
	}
	return found
}

// Disagreements returns the settings that two declared queues with the same group would keep
// replacing in turn.
func (c *Creation) Disagreements(other *Creation) (names []string) {
	_, deadLetters, group := c.o.wanted("")
	_, otherDeadLetters, otherGroup := other.o.wanted("")
	for _, s := range slices.Concat(deadLetters, group) {
		for _, t := range slices.Concat(otherDeadLetters, otherGroup) {
			if s.replaces && t.replaces && s.name == t.name && !s.matches(t.value) {
				names = append(names, s.name)
			}
		}
	}
	return names
}

// KeyIn returns the flag or the config that has asked for a setting that text names, or "".
func (c *Creation) KeyIn(text string) string {
	text = strings.ReplaceAll(text, "replication factor", SettingReplicas)
	topic, deadLetters, group := c.o.wanted("")
	var longest setting // retention.ms is also a part of delete.retention.ms.
	for _, s := range slices.Concat(topic, deadLetters, group) {
		if s.key != "" && len(s.name) > len(longest.name) && strings.Contains(text, s.name) {
			longest = s
		}
	}
	return longest.key
}

// Before returns the value that a setting has before the plan, or "" if it has none.
func (p *Part) Before(name string) string {
	if p.Action == ActionCreate {
		return ""
	}
	return p.before.values[name]
}

// Values returns the settings that are in effect after the plan, including the server's defaults.
func (p *Part) Values() map[string]string {
	values := map[string]string{}
	for _, layer := range []map[string]string{p.before.values, p.created, p.Settings} {
		maps.Copy(values, layer)
	}
	return values
}

func (p *Part) after() current {
	c := current{exists: true, values: p.Values(), isSet: map[string]bool{}}
	for name := range p.Settings {
		c.isSet[name] = true
	}
	return c
}

// Kept returns the configs that somebody has set, and that a new topic or group would not have.
func (p *Part) Kept() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
		isWanted := func(s setting) bool { return s.name == name && s.matches(p.Settings[name]) }
		isShape := name == SettingPartitions || name == SettingReplicas
		if p.before.isSet[name] && !isShape && !slices.ContainsFunc(p.wanted, isWanted) {
			names = append(names, name)
		}
	}
	return names
}

// TopicValues returns the settings in effect of a topic, or nil if it does not exist.
func TopicValues(
	ctx context.Context, client service.Cluster, name string,
) (map[string]string, error) {
	c, err := admin{client}.lookAtTopic(ctx, name)
	return c.values, err
}
