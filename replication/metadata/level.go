package metadata

import "fmt"

// FeatureLevel is the highest level that this version reads and writes. A new cluster starts at it.
// Level 2 has the configs of share groups, and a cluster rises to it with the first change that
// sets one. A cluster rises to a higher level only by an operator's command.
const FeatureLevel = Release040Level

// Release040Level is the feature level of version 0.4.0. Every command, field or message that
// version 0.3.0 cannot read needs it.
const Release040Level = 4

// DemotionLevel is the feature level that a broker must support in order to demote a voter of the
// metadata. The cluster itself need not be at that level.
const DemotionLevel = Release040Level

// RecoveryLevel is the feature level that has the commands RaiseLevel and Recover.
const RecoveryLevel = 3

// SecurityLevel is the feature level that has users, ACLs and additional listeners.
const SecurityLevel = 3

// QueueLevel is the feature level that has the ordering, limits, priorities and pause of share
// groups, and the overlap policy, jitter and cron extensions of recurring records.
const QueueLevel = 3

// JobsLevel is the feature level that has fairness and limits for the keys of share groups, and the
// wider bounds of DefaultShareLimits.
const JobsLevel = Release040Level

// ScaleLevel is the feature level that allows more than 24 brokers, and more than 256 Raft groups.
const ScaleLevel = 3

// OperationsLevel is the feature level at which replicas can move, and brokers can be drained and
// removed.
const OperationsLevel = 3

// RaiseLevel raises the feature level. It is a command of its own because a version before 0.5.0
// stops at an unknown command, but ignores an unknown field of a known one.
type RaiseLevel struct {
	Level int `json:"level"`
}

func applyRaiseLevel(m *Image, c RaiseLevel) (*Image, Result, error) {
	if err := checkLevel(c.Level); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.level = max(next.level, c.Level)
	return next, Result{}, nil
}

func checkLevel(level int) error {
	if level > FeatureLevel {
		return fmt.Errorf("%w: the cluster is at feature level %d, and this program knows up to %d;"+
			" run a newer chronos", ErrCorruptCommand, level, FeatureLevel)
	}
	return nil
}

// configLevel returns the feature level that a config needs, and whether its name or name=value
// needs it.
func configLevel(defs []ConfigDef, name, text string) (level int, what string) {
	def, ok := lookup(defs, name)
	switch {
	case !ok:
		return 0, name
	case def.levelOf != nil && def.levelOf(text) > def.level:
		return def.levelOf(text), name + "=" + text
	}
	return def.level, name
}

// LevelOf returns the feature level that a broker needs to apply the commands, and the name of a
// config or feature that requires it. The level is 0 if every version can apply them.
func LevelOf(commands []Command) (level int, config string) {
	require := func(defs []ConfigDef, name, text string) {
		if needed, what := configLevel(defs, name, text); needed > level {
			level, config = needed, what
		}
	}
	requireSet := func(defs []ConfigDef, set map[string]*string) {
		for name, value := range set {
			if value != nil {
				require(defs, name, *value)
			}
		}
	}
	for _, c := range commands {
		switch {
		case c.CreateTopic != nil:
			defs := ConfigDefsFor(c.CreateTopic.Configs)
			for name, text := range c.CreateTopic.Configs {
				require(defs, name, text)
			}
		case c.SetConfigs != nil:
			requireSet(ConfigDefsFor(c.SetConfigs.Set), c.SetConfigs.Set)
		case c.SetDefaults != nil:
			requireSet(ConfigDefs, c.SetDefaults.Set)
		case c.SetGroupConfigs != nil:
			requireSet(GroupConfigDefs, c.SetGroupConfigs.Set)
		case c.restoresTopic() && level < TopicRestoreLevel:
			level, config = TopicRestoreLevel, "restoring a topic"
		case c.SetQuotas.setsUserLimit() && level < UserLimitsLevel:
			level, config = UserLimitsLevel, "a user's limit on partitions, sessions or memory"
		case c.SetBrokerConfigs != nil && level < ThrottleLevel:
			level, config = ThrottleLevel, "throttling replication"
		case c.FinishRestore != nil && level < RestoreLevel:
			level, config = RestoreLevel, "finishing a restore"
		case (c.SetCredentials != nil || c.ChangeACLs != nil) && level < SecurityLevel:
			level, config = SecurityLevel, "changing users or ACLs"
		case (c.SetOperation != nil || c.SetReplicaGroups.movesReplicas()) && level < OperationsLevel:
			level, config = OperationsLevel, "moving replicas"
		case (c.Seal != nil || c.Unseal != nil || c.DeleteReplicaGroups != nil) &&
			level < OperationsLevel:
			level, config = OperationsLevel, "splitting, merging or deleting replica groups"
		case (c.SetDrained != nil || c.RemoveBrokers != nil) && level < OperationsLevel:
			level, config = OperationsLevel, "draining or removing a broker"
		}
	}
	return level, config
}
