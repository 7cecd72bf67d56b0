package queue

import (
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the settings of a workflow queue.

// runRetentionDefault is that of the topic's config.
const runRetentionDefault = 7 * day

// notForWorkflows has the flags that a workflow queue would not obey. The key of its jobs is the ID
// of their run, and a run stalls where a job would be dead.
var notForWorkflows = []string{
	"ordered", "unique", "fair", "key-concurrency", "key-rate", "dead-letter-retention",
}

func (o *options) registerWorkflows(f *pflag.FlagSet) {
	f.BoolVar(&o.holdsRuns, "workflows", false, "make it a queue for the runs of workflows")
	o.runRetention = runRetentionDefault
	shortest := metadata.RunRetentionMin * time.Millisecond
	f.Var(flagvalue.Duration(&o.runRetention, shortest, 3650*day), "retention",
		"how long a workflow queue keeps a run after its end")
}

func (o *options) checkWorkflows() error {
	if !o.holdsRuns {
		if o.flags.Changed("retention") && !o.isChange {
			return usage.Errorf("--retention needs --workflows; for dead jobs, use --dead-letter-retention")
		}
		return nil
	}
	if o.group != o.name {
		return usage.Errorf("--group cannot be used with --workflows: the group has the queue's name")
	}
	return o.refuseJobFlags()
}

func (o *options) refuseJobFlags() error {
	for _, flag := range notForWorkflows {
		if o.flags.Changed(flag) {
			return usage.Errorf("--%s does not apply to a workflow queue; remove it", flag)
		}
	}
	return nil
}

func (s *state) holdsRuns() bool { return isTrue(s.topic.values[metadata.ConfigWorkflowEnable]) }

// checkChange refuses the flags that the existing queue would not obey.
func (o *options) checkChange(s *state) error {
	switch {
	case o.flags.Changed("workflows"):
		return usage.Errorf("--workflows is fixed when a queue is created; remove it")
	case s.holdsRuns():
		return o.refuseJobFlags()
	case o.flags.Changed("retention"):
		return usage.Errorf("--retention applies only to a workflow queue; for dead jobs, use " +
			"--dead-letter-retention")
	}
	return nil
}

func (o *options) workflowSettings() (all []setting) {
	if o.holdsRuns {
		all = append(all, setting{ // The server refuses it for a topic that has had records.
			name: metadata.ConfigWorkflowEnable, value: "true", isRequired: true, isHarmless: true,
		})
	}
	if o.flags.Changed("retention") {
		s := o.chosen("retention", metadata.ConfigWorkflowRetention, o.runRetention)
		s.isHarmless = true
		all = append(all, s)
	}
	return all
}

// adopts reports whether an existing topic is to become a workflow queue, because it may only have
// been created by a producer that came first.
func (o *options) adopts(s *state) bool {
	isOwn := func(name string) bool { return s.topic.isSet[name] && isTrue(s.topic.values[name]) }
	holdsJobs := len(s.groupTopics) > 0 || isOwn(metadata.ConfigRetentionWaits) ||
		isOwn(metadata.ConfigDeadLetterQueue)
	return o.holdsRuns && s.topic.exists && !s.holdsRuns() && !holdsJobs
}

// growAdopted gives an adopted topic the partitions of a new one, because it can never grow later.
func (o *options) growAdopted(topic []setting, s *state) {
	for i := range topic {
		if topic[i].name == SettingPartitions && o.adopts(s) {
			topic[i].replaces = true
		}
	}
}

// checkKind refuses to treat a workflow queue as one for jobs, and the reverse.
func (o *options) checkKind(s *state) error {
	switch holdsRuns := s.holdsRuns(); {
	case !o.holdsRuns && !holdsRuns && isTrue(s.group.values[metadata.ConfigShareWorkflows]):
		return service.Errorf("the share group %s runs workflows; choose another one", o.group)
	case o.holdsRuns && slices.ContainsFunc(s.groupTopics, func(t string) bool { return t != o.name }):
		return service.Errorf("the share group %s reads other topics, and a workflow queue needs its "+
			"own; choose another name", o.name)
	case !s.topic.exists || holdsRuns == o.holdsRuns || o.adopts(s):
		return nil
	case holdsRuns:
		return service.Errorf("%s is a workflow queue; add --workflows, or choose another name", o.name)
	}
	return service.Errorf("the topic %s exists, and cannot become a workflow queue; choose another name",
		o.name)
}
