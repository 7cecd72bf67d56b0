package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file deals with the workers and producers that start before their queue is created.

// Presence says how much of a worker's queue exists.
type Presence int

// These are the values of Presence.
const (
	// Missing means that the topic does not exist, or is no queue's.
	Missing Presence = iota
	// Hidden means that the topic exists, but that the ACLs do not let the worker see a queue in it.
	Hidden
	// OfOthers means that the topic is another group's queue, and that the worker's group is new.
	OfOthers
	// Present means that the worker can join without creating its group with Kafka's defaults. The
	// topic exists, and the group has start offsets or a config.
	Present
)

// Find looks for the queue of a worker.
func Find(ctx context.Context, c service.Cluster, topic, id string) (Presence, error) {
	a := admin{client: c}
	response, err := service.Metadata(ctx, c.Coordinator(id), topic)
	if err == nil && len(response.Topics) > 0 {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return Missing, nil
	} else if err != nil {
		return Missing, err
	}
	topics, err := a.groupTopics(ctx, id)
	if err != nil {
		return Missing, err
	}
	if len(topics) > 0 {
		return Present, nil
	}
	own, _ := a.configs(ctx, configs.Group, id) // A worker may lack this permission.
	if slices.Contains(slices.Collect(maps.Values(own.isSet)), true) {
		return Present, nil
	}
	return a.findOthers(ctx, topic, id)
}

// findOthers recognizes a queue's topic by its config, because the ACLs may hide its group. If they
// hide the config, a group that has start offsets in the topic suffices.
func (a admin) findOthers(ctx context.Context, topic, id string) (Presence, error) {
	const mark = metadata.ConfigRetentionWaits
	c, err := a.configs(ctx, configs.Topic, topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		if a.hasGroup(ctx, topic, id) {
			return OfOthers, nil
		}
		return Hidden, nil
	}
	if err != nil || !c.isSet[mark] || !isTrue(c.values[mark]) {
		return Missing, err
	}
	// A topic that was restored without its groups has the config too, and its own group is to come.
	if id != topic || a.hasGroup(ctx, topic, id) {
		return OfOthers, nil
	}
	return Missing, nil
}

// hasGroup reports whether a share group that the caller may describe has start offsets in a topic.
func (a admin) hasGroup(ctx context.Context, topic, id string) bool {
	for _, other := range group.ShareGroups(ctx, a.client.Coordinator(id)) {
		if topics, _ := a.groupTopics(ctx, other); slices.Contains(topics, topic) {
			return true
		}
	}
	return false
}

// StartIfEmpty lets a new group read all records that an empty topic will get, and reports whether
// it has. A worker then neither skips a job, nor runs a record that was not meant for it.
func StartIfEmpty(ctx context.Context, c service.Cluster, topic, id string) bool {
	listed, err := c.Offsets(ctx, service.OffsetQuery{Topics: []string{topic}, Time: service.Latest})
	partitions := listed[topic].Partitions
	if err != nil || len(partitions) == 0 || slices.ContainsFunc(partitions, mayHaveRecords) {
		return false
	}
	return admin{client: c}.setEarliest(ctx, id) == nil
}

// StartAtEarliest lets a new group read all records of a topic, and reports whether it has. If the
// worker may not change the group's config, it sets the start offsets, as every consumer may.
func StartAtEarliest(ctx context.Context, c service.Cluster, topic, id string) bool {
	a := admin{client: c}
	err := a.setEarliest(ctx, id)
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		p := Plan{Topic: Part{Name: topic}, Group: Part{Name: id}, SetsOffsets: true}
		err = a.setOffsets(ctx, &p)
	}
	return err == nil
}

func (a admin) setEarliest(ctx context.Context, id string) error {
	set := map[string]*string{metadata.ConfigShareOffsetReset: new("earliest")}
	change := configs.Change{Kind: configs.Group, Name: id, Set: set}
	return configs.Alter(ctx, a, false, change)
}

// orderWarnings says what a plan cannot repair after a producer has created the queue's topic, or a
// worker its group.
func (a admin) orderWarnings(ctx context.Context, o *options, p *Plan) (all []Warning) {
	if !slices.Contains(p.Group.Set, metadata.ConfigShareOffsetReset) {
		return nil
	}
	for _, d := range p.Topic.Differences {
		if d.Name == SettingPartitions && !d.IsConflict && o.declared.isGiven {
			all = append(all, Warning{d.Name, o.name, fmt.Sprintf("topic %s existed before its queue, and "+
				"keeps partitions=%s, while a new queue has %s; declare the number that you want",
				o.name, p.Topic.Settings[d.Name], d.Wanted)})
		}
	}
	if n := a.recordsBeforeStart(ctx, o); n > 0 {
		all = append(all, Warning{metadata.ConfigShareOffsetReset, o.name, fmt.Sprintf("a worker has "+
			"created group %s, which skipped any jobs that %s had at that time, and starts after %s; to "+
			"run them all, even those that have run, stop the workers and use chronos share reset %s "+
			"--topic %[2]s --to-earliest", output.Visible(&o.group, nil), o.name,
			output.CountOf(n, "record"), output.ShellWord(o.group))})
	}
	return all
}

// replayWarnings warns of a new queue whose topic already has records, or may have some.
func (a admin) replayWarnings(ctx context.Context, p *Plan) []Warning {
	if !p.SetsOffsets || p.Topic.Action == ActionCreate {
		return nil
	}
	name := p.Topic.Name
	q := service.OffsetQuery{Topics: []string{name}, Time: service.Latest}
	listed, err := a.client.Offsets(ctx, q)
	isEmpty := err == nil && !slices.ContainsFunc(listed[name].Partitions, mayHaveRecords)
	if isEmpty && !a.holdsRecords(ctx, name) {
		return nil
	}
	isUnique := isTrue(p.Group.Settings[metadata.ConfigShareUnique])
	text := group.ReplayWarning(p.Group.Name, name, isUnique)
	return []Warning{{metadata.ConfigShareOffsetReset, name, text}}
}

// holdsRecords reports whether a pause may hold records of a topic, such as a cancelled extra run.
func (a admin) holdsRecords(ctx context.Context, topic string) bool {
	const paused, pending = metadata.StatePaused, metadata.StatePending
	q := configs.Query{Kind: configs.Topic, Keys: []string{paused, pending}}
	state, _ := q.Get(ctx, a, topic) // It only decides on a warning.
	return cmp.Or(state[paused].Text, "0") != "0" && state[pending].Text != "0"
}

func mayHaveRecords(p service.Offsets) bool { return p.Err != nil || p.Start < p.End }

// recordsBeforeStart counts the offsets before the group's start. It omits what it cannot read.
func (a admin) recordsBeforeStart(ctx context.Context, o *options) (n int64) {
	starts, _ := a.groupStarts(ctx, o.group)
	if starts[o.name] == nil {
		return 0
	}
	q := service.OffsetQuery{Topics: []string{o.name}, Time: service.Earliest}
	listed, _ := a.client.Offsets(ctx, q)
	for i, p := range listed[o.name].Partitions {
		if p.Err == nil {
			n += max(starts[o.name][int32(i)]-p.Start, 0)
		}
	}
	return n
}
