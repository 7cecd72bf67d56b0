package queue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// NewChange is like New for a queue that exists. Run writes the settings whose flags were set, and
// what those imply. It creates nothing, and returns an error in place of conflicts.
func NewChange(flags *pflag.FlagSet) *Creation {
	c := &Creation{o: newOptions()}
	c.o.isChange = true
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.SortFlags = false
	c.o.register(own)
	own.Lookup("workflows").Hidden = true // checkChange says why it cannot be changed.
	own.VisitAll(func(f *pflag.Flag) {
		if f.Name == "group" || f.Name == "dry-run" {
			return
		}
		c.o.settingFlags = append(c.o.settingFlags, f.Name)
		// A setting that is left out keeps its value, so the help shows no defaults.
		f.Usage, _, _ = strings.Cut(f.Usage, " (default")
		f.Usage = strings.TrimSuffix(f.Usage, onePartition)
		if f.Value.Type() != "bool" {
			f.DefValue = ""
		}
	})
	flags.AddFlagSet(own)
	return c
}

// Named returns the flags of the settings that a change asks for.
func (c *Creation) Named() []string {
	isLeftOut := func(flag string) bool { return !c.o.flags.Changed(flag) }
	return slices.DeleteFunc(slices.Clone(c.o.settingFlags), isLeftOut)
}

// IsDryRun reports whether --dry-run is set.
func (c *Creation) IsDryRun() bool { return c.o.dryRun }

// named keeps the settings that a flag asks for or implies. Fairness is implied only as a default.
func named(all []setting) (kept []setting) {
	for _, s := range all {
		s.replaces = s.key != "" || s.isImplied || s.name == metadata.ConfigShareWideBounds
		if s.replaces || s.name == metadata.ConfigShareFairness {
			kept = append(kept, s)
		}
	}
	return kept
}

// planChange reads a queue, and decides how to give it the named settings.
func (a admin) planChange(ctx context.Context, o *options) (*Plan, error) {
	s, err := a.lookAtQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := o.checkChange(&s); err != nil {
		return nil, service.Errorf("%v", err) // Run would take another error for a lost connection.
	}
	topic, deadLetters := named(o.topicSettings()), named(o.deadLetterSettings())
	shown := output.Visible(&o.group, nil)
	switch {
	case len(topic) > 0 && !s.topic.exists:
		return nil, service.Errorf("%s is a group that reads %s; to change --%s, give the name of "+
			"one topic, as in chronos queue config %s --group %s", shown,
			strings.Join(s.groupTopics, ", "), topic[0].key, s.groupTopics[0], output.ShellWord(o.group))
	case o.flags.Changed("dead-letter-retention") && !s.deadLetters.exists:
		return nil, service.Errorf("group %s has no dead-letter topic, so it has no "+
			"--dead-letter-retention; chronos queue create adds the topic", shown)
	}
	plan := func(name string, wanted []setting, c current) Part {
		if !c.exists {
			return Part{Action: ActionNone, Settings: map[string]string{}}
		}
		return planPart(name, wanted, c, func(setting) bool { return true })
	}
	group := o.groupSettings(s.deadLetterTopic)
	o.liftMaximum(group, s.group)
	group = named(group)
	// Over HTTP, turning fairness off removes its config, so only a queue that gains its order now
	// may get that default.
	if isTrue(s.group.values[metadata.ConfigShareOrdering]) {
		group = slices.DeleteFunc(group, func(s setting) bool { return !s.replaces })
	}
	p := &Plan{
		DryRun:      o.dryRun,
		Topic:       plan(o.name, topic, s.topic),
		DeadLetters: plan(s.deadLetterTopic, deadLetters, s.deadLetters),
		Group:       plan(o.group, group, s.group),
	}
	if conflicts := p.Conflicts(); len(conflicts) > 0 {
		return nil, unchangeable(&conflicts[0])
	}
	if s.topic.exists {
		p.Warnings = a.planWarnings(ctx, p)
	} else {
		p.Warnings = Warnings(ctx, a.client, o.group, p.Group.changes())
	}
	p.Warnings = slices.Concat(p.Warnings, o.backoffWarnings(p), lossWarnings(p))
	return p, nil
}

// lookAtQueue reads the state of a queue that must exist. The name may also be the ID of a group
// whose topics have other names, as chronos queue list shows it. The state then has no topic.
func (a admin) lookAtQueue(ctx context.Context, o *options) (s state, err error) {
	if err := a.lookAtGroup(ctx, o, &s); err != nil {
		return s, err
	}
	if s.isSubscribed || slices.Contains(s.groupTopics, o.name) {
		s.topic, err = a.lookAtTopic(ctx, o.name)
		if err != nil {
			return s, err
		}
	}
	if !s.topic.exists && (o.name != o.group || len(s.groupTopics) == 0) {
		return s, service.Codef(kerr.GroupIDNotFound, "there is no queue %s with the group %s; "+
			"chronos queue list shows the groups, and chronos queue create creates a queue",
			output.Visible(&o.name, nil), output.Visible(&o.group, nil))
	}
	s.group, err = a.configs(ctx, configs.Group, o.group)
	if err != nil {
		return s, err
	}
	s.deadLetterTopic = s.group.values[metadata.ConfigDeadLetterTopic]
	if s.deadLetterTopic != "" {
		s.deadLetters, err = a.lookAtTopic(ctx, s.deadLetterTopic)
	}
	return s, err
}

// unchangeable explains a conflict that remains although the named settings replace existing ones.
func unchangeable(c *Conflict) error {
	remedy := "the server does not let it change"
	switch c.Setting {
	case SettingPartitions:
		remedy = "a topic cannot lose partitions, so keep them, or create another queue"
	case SettingReplicas:
		remedy = fmt.Sprintf("that moves data between brokers, so an operator must run "+
			"chronos topic replicas %s %s", c.Name, c.Wanted)
	}
	return service.Errorf("%s %s has %s=%s, not %s; %s", c.Resource, output.Visible(&c.Name, nil),
		c.Setting, c.Value, c.Wanted, remedy)
}

// lossWarnings names a change that can remove jobs which the queue already has.
func lossWarnings(p *Plan) []Warning {
	d := &p.DeadLetters
	beginsToExpire := slices.Contains(d.Set, metadata.ConfigRetentionWaits) &&
		!isTrue(d.Settings[metadata.ConfigRetentionWaits])
	if !beginsToExpire && !d.lowers(metadata.ConfigRetentionMs) {
		return nil
	}
	text := fmt.Sprintf("the shorter retention also deletes the older dead jobs that %s has now, "+
		"whatever their queue", d.Name)
	return []Warning{{metadata.ConfigRetentionMs, p.Topic.Name, text}}
}

// lowers reports whether the plan writes a smaller number for a setting, where -1 means no limit.
func (p *Part) lowers(name string) bool {
	before, beforeErr := strconv.ParseInt(p.Before(name), 10, 64)
	after, afterErr := strconv.ParseInt(p.Settings[name], 10, 64)
	isWritten := slices.Contains(p.Set, name) && beforeErr == nil && afterErr == nil
	return isWritten && after >= 0 && (before < 0 || after < before)
}

// backoffWarnings compares the named settings of the backoff with those that stay.
func (o *options) backoffWarnings(p *Plan) []Warning {
	ms := func(name string) int64 {
		// A group without a retry config of its own uses the topic's. The server has parsed both.
		text := cmp.Or(p.Group.Values()[name], p.Topic.Values()[name], "-1")
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	first, longest := ms(metadata.ConfigRetryBackoff), ms(metadata.ConfigRetryMax)
	spell := func(n int64) string {
		return Spell("backoff", metadata.ConfigRetryBackoff, strconv.FormatInt(n, 10))
	}
	var text string
	switch {
	case first == 0 && slices.ContainsFunc(shapesBackoff, o.flags.Changed):
		text = "the queue's backoff is 0, so it retries at once, whatever the other settings say"
	case longest >= 0 && first > longest &&
		(o.flags.Changed("backoff") || o.flags.Changed("backoff-max")):
		text = fmt.Sprintf("the queue's backoff of %s is longer than its maximum of %s, so every "+
			"retry waits for %[1]s", spell(first), spell(longest))
	default:
		return nil
	}
	return []Warning{{metadata.ConfigRetryBackoff, p.Topic.Name, text}}
}
