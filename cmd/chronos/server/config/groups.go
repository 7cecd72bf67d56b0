package config

import (
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The bounds of the flags.
const (
	groupMemoryMin = 1 << 20
	groupMemoryMax = 1 << 40
	// offsetTextMax is what always fits into the record of an offset.
	offsetTextMax = 32767
	firstDelayMax = 10 * time.Minute
)

// Groups are the limits of what clients make the server remember of groups and transactional
// ids. Flags with a Kafka name are those of its broker configs.
type Groups struct {
	Memory     int64 // for all of it
	MaxSize    int64 // members of a group that assigns its partitions itself
	OffsetText int64 // bytes beside an offset
	// FirstDelay is how long the first rebalance of a group waits for more members; 0: not at all.
	FirstDelay time.Duration
}

func defaultGroups() Groups {
	return Groups{
		Memory: memory.LimitDefault, MaxSize: groups.GroupMaxSizeDefault,
		OffsetText: groups.OffsetMetadataMaxBytesDefault, FirstDelay: groups.InitialRebalanceDelayDefault,
	}
}

// InitialRebalanceDelay is for groups.Options, where 0 is the default.
func (c *Groups) InitialRebalanceDelay() time.Duration {
	if c.FirstDelay == 0 {
		return -1
	}
	return c.FirstDelay
}

func (c *Groups) register(f *pflag.FlagSet) {
	f.Var(flagvalue.Size(&c.Memory, groupMemoryMin, groupMemoryMax), "coordinator-memory",
		"memory for groups, their members and offsets, and transactional ids; new ones are\n"+
			"refused at the limit")
	f.Var(flagvalue.Integer(&c.MaxSize, 1, groupSizeMax), "group-max-size",
		"most members of a group whose members assign the partitions themselves")
	f.Var(flagvalue.Duration(&c.FirstDelay, 0, firstDelayMax), "group-initial-rebalance-delay",
		"how long a new group whose members assign the partitions themselves waits for more of them")
	f.Var(flagvalue.Integer(&c.OffsetText, 1, offsetTextMax), "offset-metadata-max-bytes",
		"longest text that a consumer may commit beside an offset")
}

// brokerConfigs are the settings under Kafka's names, where it has such.
func (c *Groups) brokerConfigs() []api.BrokerConfig {
	d := defaultGroups()
	return []api.BrokerConfig{
		{
			Name: "chronos.coordinator.memory.bytes", Type: metadata.ConfigLong,
			Value: strconv.FormatInt(c.Memory, 10), Set: c.Memory != d.Memory,
			Doc: "Memory for groups, their offsets and transactional ids (--coordinator-memory).",
		},
		{
			Name: "group.max.size", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(c.MaxSize, 10), Set: c.MaxSize != d.MaxSize,
			Doc: "Most members of a classic group (--group-max-size).",
		},
		{
			Name: "group.initial.rebalance.delay.ms", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(c.FirstDelay.Milliseconds(), 10), Set: c.FirstDelay != d.FirstDelay,
			Doc: "How long a new classic group waits for more members (--group-initial-rebalance-delay).",
		},
		{
			Name: "offset.metadata.max.bytes", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(c.OffsetText, 10), Set: c.OffsetText != d.OffsetText,
			Doc: "Longest text beside an offset (--offset-metadata-max-bytes).",
		},
	}
}
