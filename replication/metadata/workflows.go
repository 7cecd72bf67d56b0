package metadata

import (
	"fmt"
)

// RunRetentionMin lets the retry of a start find the run that it has started.
const RunRetentionMin = 3_600_000

var workflowConfigs = []ConfigDef{
	{
		Name: ConfigWorkflowEnable, Type: ConfigBoolean, Default: "false", TopicOnly: true,
		Doc: "Whether the topic is a workflow queue, whose records start, signal and cancel runs. Only " +
			"a topic that has never had a record can become one. It then stays one, and keeps its " +
			"partition count.",
		store: func(c *TopicConfig, v value) { c.HoldsRuns = v.boolean },
	},
	{
		Name: ConfigWorkflowRetention, Type: ConfigLong, Default: "604800000", TopicOnly: true,
		Doc: "How long a workflow queue keeps a run after its end, and signals for a run that has not " +
			"started, in milliseconds. A change applies to the runs that end afterwards.",
		check: between(RunRetentionMin, dedupTTLMax),
		store: func(c *TopicConfig, v value) { c.RunRetentionMs = v.num },
	},
}

// IsWorkflowGroup reports whether a share group runs workflows. It must consent, because the
// creator of a topic with its name needs no permission on it.
func (m *Image) IsWorkflowGroup(group string) bool {
	return m.WorkflowQueue(group) != nil && m.ShareConfig(group).Queue.RunsWorkflows
}

// WorkflowQueue returns the topic of a workflow queue, or nil.
func (m *Image) WorkflowQueue(name string) *Topic {
	if t := m.Topic(name); t != nil && t.Config.HoldsRuns {
		return t
	}
	return nil
}

// CheckRuns rejects an effective config that would take the topic's runs away, or hide its jobs.
// was is the topic before the change, or nil if it is new. The caller must also check that a topic
// is unused before it becomes a workflow queue.
func (t *Topic) CheckRuns(c *TopicConfig, was *Topic) error {
	switch {
	case was != nil && was.Config.HoldsRuns != c.HoldsRuns && was.HoldsJobs():
		return rejectConfig("%s cannot change, because %s belongs to a queue; create another queue",
			ConfigWorkflowEnable, t.Name)
	case c.HoldsRuns && !c.ScheduleEnable:
		return rejectConfig("%s is a workflow queue, whose runs need %s=true", t.Name,
			ConfigScheduleEnable)
	}
	return nil
}

// CheckGrowth rejects more partitions for a workflow queue.
func (t *Topic) CheckGrowth() error {
	if !t.Config.HoldsRuns {
		return nil
	}
	return fmt.Errorf("%w: %s is a workflow queue, in which a run's ID selects its partition; "+
		"create another queue for new runs", ErrInvalidPartitions, t.Name)
}
