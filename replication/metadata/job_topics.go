package metadata

import (
	"cmp"
	"crypto/sha256"
	"fmt"
)

// This file decides which topic gets a share group's dead letters, and which rules keep the jobs in
// that topic and in the topic of a queue.

const deadLetterPrefixDefault = "dlq."

// NamedDeadLetterTopic returns the value of ConfigDeadLetterTopic, and whether it is set.
func (c *ShareConfig) NamedDeadLetterTopic() (name string, isSet bool) {
	if c.deadLetterTopic == nil {
		return "", false
	}
	return *c.deadLetterTopic, true
}

// DeadLetterTopic returns the topic for a group's dead letters, which need not exist, or "" if the
// group drops its failed jobs. prefix is ShareLimits.DeadLetterPrefix.
//
// An automatic topic is named after its group. It is named after the hash of the group's ID if that
// name is invalid or belongs to an ordinary topic, and then keeps this name.
func (m *Image) DeadLetterTopic(group, prefix string) (name string, isAutomatic bool) {
	if name, isSet := m.ShareConfig(group).NamedDeadLetterTopic(); isSet {
		return name, false
	}
	prefix = cmp.Or(prefix, deadLetterPrefixDefault) // A group often has the name of its topic.
	hash := sha256.Sum256([]byte(group))
	hashed, plain := fmt.Sprintf("%s%x", prefix, hash[:16]), prefix+group
	switch t := m.Topic(plain); {
	case m.Topic(hashed) != nil, ValidTopicName(plain) != nil:
	case t != nil && t.Config.AcceptsDeadLetters,
		t == nil && m.byCollision.get(collisionKey(plain)) == "":
		return plain, true
	}
	return hashed, true
}

// HoldsJobs reports whether the topic's own configs make it a queue's topic or a dead-letter topic.
// Such a topic is never compacted.
func (t *Topic) HoldsJobs() bool { return t.Config.HoldsJobs() }

// HoldsJobs reports whether retention must ask the share groups before it deletes records.
func (c *TopicConfig) HoldsJobs() bool {
	return c.RetentionWaitsForShares || c.AcceptsDeadLetters || c.HoldsRuns
}

// WaitsByDefault reports whether the topic lacks a value of ConfigRetentionWaits, and has the
// default true. That holds for a dead-letter topic, whatever the server's defaults say.
func (t *Topic) WaitsByDefault() bool {
	_, isSet := t.Configs[ConfigRetentionWaits]
	return t.Config.AcceptsDeadLetters && !isSet
}

// CheckJobs rejects an effective config that would let compaction delete the topic's jobs.
func (t *Topic) CheckJobs(c *TopicConfig) error {
	if !t.HoldsJobs() || !c.CleanupCompact {
		return nil
	}
	mark := ConfigRetentionWaits
	if t.Config.AcceptsDeadLetters {
		mark = ConfigDeadLetterQueue
	} else if t.Config.HoldsRuns {
		mark = ConfigWorkflowEnable
	}
	return rejectConfig("%s=compact would delete all but the last job of each key in %s, which holds "+
		"jobs (%s=true); set %[1]s=delete, and use another topic for compacted state",
		ConfigCleanupPolicy, t.Name, mark)
}
