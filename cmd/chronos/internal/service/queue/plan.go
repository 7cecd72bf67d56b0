package queue

import (
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A topic's partition count and replication factor are compared like its configs.
const SettingPartitions, SettingReplicas = "partitions", "replicas"

// setting is a value that the command wants a topic or a group to have.
type setting struct {
	name, value string
	// isRequired is set if the queue's safety depends on the value, or if a flag asks for it. The
	// other values are defaults, which give way to what exists.
	isRequired bool
	// isHarmless is set if the config can be added to a topic that has records, because it cannot
	// delete any.
	isHarmless bool
	// isImplied is set if a flag needs the value beside its own config. It is then added wherever
	// the default differs.
	isImplied bool
	// key is the flag, or the config of a file, that asks for the value. It is empty if none does.
	key string
	// replaces is set if the value takes the place of an existing one, as in a file or a change.
	replaces bool
}

func (s setting) matches(value string) bool {
	switch s.name {
	case SettingReplicas: // A cluster raises 2 to 3.
		return value == s.value || s.value == "2" && value == "3"
	case metadata.ConfigShareRate, metadata.ConfigShareKeyRate:
		want, _ := metadata.ParseRate(s.value)
		has, _ := metadata.ParseRate(value)
		return has == want
	case metadata.ConfigScheduleHeaderTs, metadata.ConfigSharePriority,
		metadata.ConfigDeadLetterTopic:
		return value == s.value
	default:
		return strings.EqualFold(value, s.value)
	}
}

// current is what the server has of a topic or a group.
type current struct {
	exists bool
	values map[string]string // the settings in effect
	isSet  map[string]bool   // whether a value is the resource's own, and not a default
}

// state is what the server has of a queue.
type state struct {
	topic, deadLetters, group current
	deadLetterTopic           string
	// groupTopics are the topics in which the group has start offsets.
	groupTopics []string
	members     int
	// follows names the queue to which a declared one must leave the settings of its group, if any.
	follows string
	// isSubscribed is set if a member subscribes to the queue's topic.
	isSubscribed bool
}

// The actions on a part of a queue.
const (
	ActionNone   = "none"
	ActionCreate = "create"
	ActionChange = "change"
)

// Part is the plan for a topic or a group. It is also the JSON output.
type Part struct {
	Name   string `json:"name"`
	Action string `json:"action"`
	// Settings holds the values that are in effect after the plan.
	Settings map[string]string `json:"settings"`
	// Set names the settings that the plan writes. It deletes those that Settings lacks.
	Set         []string     `json:"set,omitempty"`
	Differences []Difference `json:"differences,omitempty"`

	// Kept names the configs that somebody has set, and that the file would not give a new resource.
	Kept []string `json:"-"`
	// IsShared is set if a queue outside the file also has this part, so that it is never reset.
	IsShared bool `json:"-"`

	wanted []setting
	before current
	// created holds the configs that the server reports for a topic that the plan creates.
	created map[string]string
}

// Difference is an existing value that the command would have set otherwise. It stays as it is.
type Difference struct {
	Name       string `json:"name"`
	Wanted     string `json:"wanted"`
	IsConflict bool   `json:"conflict"` // the wanted value is required, so the command fails
}

// Plan says how to get from a state to the queue that the flags describe.
type Plan struct {
	DryRun      bool `json:"dry_run"`
	Topic       Part `json:"topic"`
	DeadLetters Part `json:"dead_letter_topic"`
	Group       Part `json:"group"`
	// SetsOffsets is set if the group gets start offsets at the topic's earliest records.
	SetsOffsets bool      `json:"sets_start_offsets"`
	Warnings    []Warning `json:"warnings,omitempty"`
	// Follows names the other queue whose declaration has the settings of the group, if any.
	Follows string `json:"-"`
}

// makePlan decides what to create and what to add. Unless a file asks for a value, it never
// replaces one that somebody has set. A file fills in all others. The command adds nothing to a
// group that has start offsets or to its topics, unless a worker has created it for this topic.
func makePlan(o *options, s *state) Plan {
	isQueue := slices.Contains(s.groupTopics, o.name)
	isBare := isQueue && len(s.groupTopics) == 1 && !s.group.isSet[metadata.ConfigDeadLetterTopic]
	fills := o.declared.isGiven || isBare
	mayAddToTopic := func(s setting) bool { return s.isHarmless && (fills || !isQueue) }
	mayAddToGroup := func(one setting) bool { // A group in use may rely on its topic's backoff.
		return len(s.groupTopics) == 0 || fills && s.follows == "" &&
			(one.isRequired || !s.topic.isSet[one.name])
	}
	topic, deadLetters, group := o.wanted(s.deadLetterTopic)
	o.liftMaximum(group, s.group)
	o.growAdopted(topic, s)
	if s.follows != "" {
		yield(deadLetters)
		yield(group)
	}
	p := Plan{
		DryRun:      o.dryRun,
		Follows:     s.follows,
		Topic:       planPart(o.name, topic, s.topic, mayAddToTopic),
		DeadLetters: planPart(s.deadLetterTopic, deadLetters, s.deadLetters, mayAddToTopic),
		Group:       planPart(o.group, group, s.group, mayAddToGroup),
		// A subscribed member stores the start offsets with its first fetch.
		SetsOffsets: !isQueue && !s.isSubscribed && !o.declared.isTopicOnly,
	}
	o.findKept(&p, s)
	if p.SetsOffsets && p.Group.Action == ActionNone {
		p.Group.Action = ActionChange
	}
	return p
}

// planPart compares a topic or a group with the wanted settings. mayAdd reports whether a setting
// may replace a default of a resource that exists.
func planPart(name string, wanted []setting, c current, mayAdd func(setting) bool) Part {
	p := Part{Name: name, Action: ActionNone, Settings: map[string]string{}}
	p.wanted, p.before = wanted, c
	for name, isSet := range c.isSet {
		if isSet {
			p.Settings[name] = c.values[name]
		}
	}
	for _, s := range wanted {
		// A group can have configs before it exists.
		isAdded := !c.isSet[s.name] && (!c.exists || mayAdd(s))
		if s.isImplied {
			isAdded = !c.isSet[s.name] && (!c.exists || !s.matches(c.values[s.name]))
		}
		if isAdded || s.takesPlaceIn(c) {
			p.Settings[s.name], p.Set, p.Action = s.value, append(p.Set, s.name), ActionChange
			continue
		}
		p.Settings[s.name] = c.values[s.name]
		if !s.matches(c.values[s.name]) {
			p.Differences = append(p.Differences, Difference{s.name, s.value, s.isRequired})
		}
	}
	if !c.exists {
		p.Action = ActionCreate
	}
	return p
}

// Parts returns the topic, the dead-letter topic and the group.
func (p *Plan) Parts() []*Part { return []*Part{&p.Topic, &p.DeadLetters, &p.Group} }

// isDue reports whether the plan has steps, and no conflicts.
func (p *Plan) isDue() bool {
	hasSteps := func(one *Part) bool { return one.Action != ActionNone }
	return slices.ContainsFunc(p.Parts(), hasSteps) && len(p.Conflicts()) == 0
}

// Noun says what one of the plan's parts is.
func (p *Plan) Noun(one *Part) string {
	switch one {
	case &p.Topic:
		return "topic"
	case &p.DeadLetters:
		return "dead-letter topic"
	default:
		return "share group"
	}
}

// Conflict is an existing setting that contradicts a required one.
type Conflict struct {
	Resource string `json:"resource"`
	Name     string `json:"name"`
	Setting  string `json:"setting"`
	Value    string `json:"value"`
	Wanted   string `json:"wanted"`
	// Flag is the flag with which a change can ask for the value, or "" if there is none.
	Flag string `json:"-"`
}

// Conflicts returns the settings that keep the plan from being applied.
func (p *Plan) Conflicts() (all []Conflict) {
	for _, one := range p.Parts() {
		for _, d := range one.Differences {
			if d.IsConflict {
				all = append(all, Conflict{
					p.Noun(one), one.Name, d.Name, one.Settings[d.Name], d.Wanted, p.flagFor(one, d.Name),
				})
			}
		}
	}
	return all
}

// flagFor returns the flag of a setting, provided that its part already belongs to the queue.
func (p *Plan) flagFor(one *Part, name string) string {
	i := slices.IndexFunc(one.wanted, func(s setting) bool { return s.name == name })
	if p.SetsOffsets || p.Topic.Action == ActionCreate ||
		one == &p.DeadLetters && p.Group.Before(metadata.ConfigDeadLetterTopic) == "" {
		return ""
	}
	return one.wanted[i].key
}

// Grows reports whether the plan adds partitions to an existing topic.
func (p *Part) Grows() bool {
	return p.Action == ActionChange && slices.Contains(p.Set, SettingPartitions)
}

// changes returns the configs that the plan writes to an existing topic, or to a group.
func (p *Part) changes() map[string]*string {
	set := map[string]*string{}
	for _, name := range p.Set {
		set[name] = p.After(name)
	}
	delete(set, SettingPartitions)
	return set
}
