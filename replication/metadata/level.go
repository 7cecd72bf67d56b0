package metadata

import "fmt"

// FeatureLevel is the highest level that this version reads and writes. A new cluster starts at it.
// Level 2 has the configs of share groups, and a cluster rises to it with the first change that
// sets one. A cluster rises to a higher level only by an operator's command, and a single node also
// with a config of that level.
const FeatureLevel = Release060Level

// Release060Level is the feature level for all that version 0.5.0 cannot read.
const Release060Level = 6

// logsLevel is the highest feature level that has added a format to the partitions' logs.
const logsLevel = Release050Level

// Release050Level is the feature level of version 0.5.0, for all that version 0.4.0 cannot read.
const Release050Level = 5

// Release040Level is the feature level of version 0.4.0. Every command, field or message that
// version 0.3.0 cannot read needs it.
const Release040Level = 4

// Feature is something that a broker below some feature level would refuse, ignore or misread.
type Feature struct {
	Level       int
	Description string // the subject of "needs feature level"
}

// The features. A released level never changes.
var (
	FeatureShareConfigs = Feature{2, "configuring a share group or its retries"}

	FeatureRecovery    = Feature{3, "a forced recovery or an explicit upgrade"}
	FeatureSecurity    = Feature{3, "changing users, ACLs or listeners"}
	FeatureScale       = Feature{3, "having more than 24 brokers or 256 replica groups"}
	FeatureOperations  = Feature{3, "a move, drain or removal"}
	FeatureThrottle    = Feature{3, "throttling replication"}
	FeatureRestore     = Feature{3, "finishing a restore"}
	FeatureLastEntry   = Feature{3, "asking the voters for their last entries after a torn write"}
	FeatureQueues      = Feature{3, "ordering, limiting, prioritizing or pausing a share group"}
	FeatureRetention   = Feature{3, "retention that waits for groups"}
	FeatureLargeStates = Feature{3, "a share state that is large or has unread records"}
	FeatureRedrives    = Feature{3, "redriving or dropping selected dead jobs"}

	FeatureJobs         = Feature{4, "a share group's fairness, limit per key or wider bound"}
	FeatureBacklogs     = Feature{4, "cancelling jobs in a backlog"}
	FeatureTier         = Feature{4, "tiered storage"}
	FeatureSharedFiles  = Feature{4, "writing to shared files"}
	FeatureBackupFormat = Feature{4, "a compressed backup"}
	FeatureTopicRestore = Feature{4, "restoring a topic"}
	// FeatureUserLimits includes the creators of partitions and the owners of recurring records.
	FeatureUserLimits = Feature{4, "a user's limit on partitions, sessions or memory"}
	// Only the voters must support FeatureDemotion. The cluster itself need not be at its level.
	FeatureDemotion = Feature{4, "demoting a voter of the metadata"}

	FeatureCutoffs = Feature{5, "storing which queued jobs are cancelled or replaced"}

	FeatureRunControls = Feature{4, "a record's pause, resumption or extra run"}
)

// Supports reports whether the cluster's level has a feature. An image without a level supports
// nothing, because it may belong to a broker that has no metadata yet. Code that also runs on a
// single node asks replication.Manager, which knows the difference.
func (m *Image) Supports(f Feature) bool { return m.level >= f.Level }

// Require is like Supports, but returns an error that says how to get the feature.
func (m *Image) Require(f Feature) error {
	if err := RequireLevel(m.level, f.Level); err != nil {
		return fmt.Errorf("%s %w", f.Description, err)
	}
	return nil
}

// RequireLevel returns an error if a cluster's level is too low. The caller adds its subject.
func RequireLevel(level, needed int) error {
	if level >= needed {
		return nil
	}
	return fmt.Errorf("needs feature level %d, and the cluster is at level %d; upgrade all brokers,"+
		" then run chronos cluster upgrade", needed, level)
}

// RaiseLevel raises the feature level, or the mark of a single node. It is a command of its own
// because a broker before 0.5.0 stops at an unknown command, but ignores an unknown field.
type RaiseLevel struct {
	Level int `json:"level"`
}

func applyRaiseLevel(m *Image, c RaiseLevel) (*Image, Result, error) {
	if err := checkLevel(c.Level); err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	if len(m.brokers) == 0 {
		next.mark = max(next.mark, c.Level)
	} else {
		next.level = max(next.level, c.Level)
	}
	return next, Result{}, nil
}

func checkLevel(level int) error {
	if level > FeatureLevel {
		return fmt.Errorf("%w: the cluster is at feature level %d, and this program knows up to %d;"+
			" run a newer chronos", ErrCorruptCommand, level, FeatureLevel)
	}
	return nil
}

// configFeature returns the level that a config needs. The description is its name, or name=value
// if only that value needs the level.
func configFeature(defs []ConfigDef, name, text string) Feature {
	def, ok := lookup(defs, name)
	switch {
	case !ok:
		return Feature{0, name}
	case def.levelOf != nil && def.levelOf(text) > def.level:
		return Feature{def.levelOf(text), name + "=" + text}
	}
	return Feature{def.level, name}
}

// FeatureOf returns the config or feature with the highest level among the commands. The level is 0
// if every version can apply them.
func FeatureOf(commands []Command) (highest Feature) {
	need := func(f Feature) {
		if f.Level > highest.Level {
			highest = f
		}
	}
	needSet := func(defs []ConfigDef, set map[string]*string) {
		for name, value := range set {
			if value != nil {
				need(configFeature(defs, name, *value))
			}
		}
	}
	for _, c := range commands {
		switch {
		case c.CreateTopic != nil:
			defs := ConfigDefsFor(c.CreateTopic.Configs)
			for name, text := range c.CreateTopic.Configs {
				need(configFeature(defs, name, text))
			}
		case c.SetConfigs != nil:
			needSet(ConfigDefsFor(c.SetConfigs.Set), c.SetConfigs.Set)
		case c.SetDefaults != nil:
			needSet(ConfigDefs, c.SetDefaults.Set)
		case c.SetGroupConfigs != nil:
			needSet(GroupConfigDefs, c.SetGroupConfigs.Set)
		case c.restoresTopic():
			need(FeatureTopicRestore)
		case c.SetQuotas.setsUserLimit():
			need(FeatureUserLimits)
		case c.SetBrokerConfigs != nil:
			need(FeatureThrottle)
		case c.FinishRestore != nil:
			need(FeatureRestore)
		case c.SetCredentials != nil, c.ChangeACLs != nil:
			need(FeatureSecurity)
		case c.SetOperation != nil, c.SetReplicaGroups.movesReplicas(), c.Seal != nil, c.Unseal != nil,
			c.DeleteReplicaGroups != nil, c.SetDrained != nil, c.RemoveBrokers != nil:
			need(FeatureOperations)
		}
	}
	return highest
}
