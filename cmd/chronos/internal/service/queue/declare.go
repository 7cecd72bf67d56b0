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
	// siblings are the file's other queues with the same group.
	siblings []*options
	resets   bool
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

// ShareGroupWith notes that another queue of the file has the same group.
func (c *Creation) ShareGroupWith(other *Creation) {
	c.o.declared.siblings = append(c.o.declared.siblings, other.o)
	other.o.declared.siblings = append(other.o.declared.siblings, c.o)
}

// SetReset makes the configs that the file leaves out return to those of a new topic or queue.
func (c *Creation) SetReset(resets bool) { c.o.declared.resets = resets }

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
		all[i].replaces = s.key != "" || s.isImplied || s.name == metadata.ConfigShareWideBounds ||
			s.name == metadata.ConfigShareFairness
	}
	return all
}

// SharedSettingsAdvice explains a conflict of a plan that follows another queue.
func (p *Plan) SharedSettingsAdvice() string {
	return "the queues of a group share their settings, so leave this one out, use another group, " +
		"or change it for all in the declaration of " + p.Follows + " or with chronos queue config"
}

// firstQueue returns the queue that declares the settings of a group with several. Only the name of
// the dead-letter topic tells which came first. Otherwise the alphabet decides, so that all
// declarations agree.
func (s *state) firstQueue(deadLetterPrefix string) string {
	first, isNamed := strings.CutPrefix(s.deadLetterTopic, deadLetterPrefix)
	if isNamed && slices.Contains(s.groupTopics, first) {
		return first
	}
	return slices.Min(s.groupTopics)
}

// isInFile reports whether a topic is the declared queue or one of its siblings.
func (o *options) isInFile(topic string) bool {
	return topic == o.name ||
		slices.ContainsFunc(o.declared.siblings, func(other *options) bool { return other.name == topic })
}

// sharesGroup reports whether a declared queue's group has a queue that the file lacks.
func (o *options) sharesGroup(s *state) bool {
	return o.declared.isGiven &&
		slices.ContainsFunc(s.groupTopics, func(topic string) bool { return !o.isInFile(topic) })
}

// yield makes existing values conflict with the settings, instead of giving way to them. The
// priorities name all queues, so each of those may declare them.
func yield(all []setting) {
	for i := range all {
		all[i].replaces = all[i].replaces && all[i].name == metadata.ConfigSharePriority
	}
}

// takesPlaceIn reports whether the setting replaces a value of an existing topic or group.
func (s setting) takesPlaceIn(c current) bool {
	value, isKnown := c.values[s.name]
	switch {
	case !s.replaces, s.name == SettingReplicas:
		return false
	case !isKnown: // The config is hidden until it is set.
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

// After returns the value that the plan writes, or nil if it restores the server's default.
func (p *Part) After(name string) *string {
	if value, ok := p.Settings[name]; ok {
		return &value
	}
	return nil
}

// Values returns the settings that are in effect after the plan, including the server's defaults.
func (p *Part) Values() map[string]string {
	values := map[string]string{}
	for _, layer := range []map[string]string{p.before.values, p.created, p.Settings} {
		maps.Copy(values, layer)
	}
	for _, name := range p.Set {
		if p.After(name) == nil {
			delete(values, name)
		}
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

// neverReset has a topic's shape, the configs that hold an operator's work in progress, and a
// stored config without any effect, which would only cause a warning at each declaration.
var neverReset = []string{
	SettingPartitions, SettingReplicas, metadata.ConfigSharePaused,
	metadata.ConfigThrottledLeaders, metadata.ConfigThrottledFollowers,
	metadata.ConfigScheduleReplaceJobs,
}

// GuardsRecords reports whether the reset of a config could delete records. Only a value in the
// file changes such a config.
func GuardsRecords(name string) bool {
	return slices.Contains([]string{
		metadata.ConfigCleanupPolicy, metadata.ConfigRetentionMs, metadata.ConfigRetentionBytes,
		metadata.ConfigRemoteStorageEnable,
	}, name)
}

// findKept names or resets the configs that are in force, but not in the file.
func (o *options) findKept(p *Plan, s *state) {
	ofSiblings := map[*Part][]setting{}
	for _, other := range o.declared.siblings {
		_, deadLetters, group := other.wanted(s.deadLetterTopic)
		ofSiblings[&p.DeadLetters] = append(ofSiblings[&p.DeadLetters], deadLetters...)
		ofSiblings[&p.Group] = append(ofSiblings[&p.Group], group...)
	}
	isOutside := func(topic string) bool { return !o.isInFile(topic) }
	for _, one := range p.Parts() {
		one.IsShared = one != &p.Topic && slices.ContainsFunc(s.groupTopics, isOutside)
		if o.declared.isTopicOnly { // It may be a part of another file's queue.
			one.IsShared = isTrue(one.Settings[metadata.ConfigRetentionWaits]) ||
				isTrue(one.Settings[metadata.ConfigDeadLetterQueue])
		}
		wanted := slices.Concat(one.wanted, ofSiblings[one])
		for _, name := range slices.Sorted(maps.Keys(one.Settings)) {
			isWanted := slices.ContainsFunc(wanted, func(s setting) bool {
				return s.name == name && (s.replaces || s.matches(one.Settings[name]))
			})
			switch {
			case !one.before.isSet[name], isWanted, slices.Contains(neverReset, name):
			case o.declared.resets && !one.IsShared && !GuardsRecords(name):
				one.reset(name)
			default:
				one.Kept = append(one.Kept, name)
			}
		}
	}
}

func (p *Part) reset(name string) {
	delete(p.Settings, name)
	if i := slices.IndexFunc(p.wanted, func(s setting) bool { return s.name == name }); i >= 0 {
		p.Settings[name] = p.wanted[i].value
	}
	p.Differences = slices.DeleteFunc(p.Differences, func(d Difference) bool { return d.Name == name })
	p.Set = append(p.Set, name)
	if p.Action == ActionNone {
		p.Action = ActionChange
	}
}

// TopicValues returns the settings in effect of a topic, or nil if it does not exist.
func TopicValues(
	ctx context.Context, client service.Cluster, name string,
) (map[string]string, error) {
	c, err := admin{client}.lookAtTopic(ctx, name)
	return c.values, err
}
