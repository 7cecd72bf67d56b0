package groups

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The defaults of Options. They equal Kafka's unless noted.
const (
	PartitionsDefault             = 50
	SessionTimeoutMinDefault      = 6 * time.Second
	SessionTimeoutMaxDefault      = 30 * time.Minute
	InitialRebalanceDelayDefault  = 3 * time.Second
	OffsetRetentionDefault        = 7 * 24 * time.Hour
	OffsetRetentionCheckDefault   = 10 * time.Minute
	OffsetMetadataMaxBytesDefault = 4096
	// GroupMaxSizeDefault limits the members of a group. Kafka has no limit by default.
	GroupMaxSizeDefault = 4096
	// MemberBytesMaxDefault limits the total size of a member's subscriptions, and the size of its
	// assignment. Kafka limits only the record of the group, as appendBytesMax does.
	MemberBytesMaxDefault = consumer.MemberBytesMaxDefault
	// WritesMaxDefault limits the in-flight writes of one shard.
	WritesMaxDefault = 4096
)

// Limits that no option changes.
const (
	// groupIDBytesMax limits a group ID, which is stored with an int16 length.
	groupIDBytesMax = storedStringBytesMax
	// newMemberTimeout is how long a new member may wait in its first rebalance. It replaces the
	// session timeout, because the client sends no heartbeats yet (Kafka's
	// CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS).
	newMemberTimeout = 5 * time.Minute
	// storedStringBytesMax limits the strings in records, which have an int16 length.
	storedStringBytesMax = 32767
	// instanceIDBytesMax limits a group instance ID, as Kafka's clients do.
	instanceIDBytesMax = 249
	// memberIDPrefixBytesMax limits the part of a client ID that is used in a member ID.
	memberIDPrefixBytesMax = 255
	// appendBytesMax bounds the records of one append, which become one batch of the
	// offsets topic, whose max.message.bytes is 10 MiB.
	appendBytesMax = 10 * 1000 * 1000
)

// Options configure a Coordinator. Zero values mean the defaults.
type Options struct {
	// Partitions is the number of partitions of the offsets topic, one shard each. It
	// must not change over the life of the data.
	Partitions int32
	// OpenLog opens one partition of the offsets topic. It is called from a loader
	// goroutine, again after a failure, and never twice at the same time for one
	// partition.
	OpenLog func(partition int32) (coordinator.Log, error)
	// Clustered means that Lead and Resign load and unload the shards.
	Clustered bool
	// Clock is the time source.
	Clock clock.Clock
	// Logger logs rebalances and failures.
	Logger *zap.Logger

	// Memory limits the memory of the groups. If it is nil, the coordinator uses its own account with
	// the default limit.
	Memory *memory.Account

	// SessionTimeoutMin and SessionTimeoutMax bound what members may ask for.
	SessionTimeoutMin, SessionTimeoutMax time.Duration
	// InitialRebalanceDelay is how long the first rebalance of an empty group waits
	// for more members; each new one extends it, up to the rebalance timeout.
	// Negative means none.
	InitialRebalanceDelay time.Duration
	// OffsetRetention is how long offsets are kept after the group becomes empty, or after their
	// commit if that is later.
	OffsetRetention time.Duration
	// OffsetRetentionCheck is the interval between checks for expired offsets.
	OffsetRetentionCheck time.Duration
	// OffsetMetadataMaxBytes limits the metadata string of an offset.
	OffsetMetadataMaxBytes int
	// GroupMaxSize bounds the members of a group, pending ones included.
	GroupMaxSize int
	// MemberBytesMax bounds the subscriptions and the assignment of one member.
	MemberBytesMax int
	// WritesMax limits the in-flight writes of one shard.
	WritesMax int

	// Topics returns the current topic metadata. It is called for every heartbeat, under the shard's
	// lock. The result must include every existing topic, because loading a shard deletes the offsets
	// of unknown topics. If Topics is nil, no partitions are assigned and loading deletes no offsets.
	Topics func() consumer.Topics
	// Truncations returns the current truncations of partitions, and is called like Topics. If it is
	// nil, there are none.
	Truncations func() Truncations
	// Consumer holds the default settings of consumer groups.
	Consumer consumer.Options
	// ConsumerOf returns the settings of one consumer group, or nil for the defaults. It is called for
	// every heartbeat, under the shard's lock.
	ConsumerOf func(groupID string) *consumer.Options
	// ShareOf returns the settings of a share group, and is called like ConsumerOf. If it is nil,
	// Kafka's defaults apply.
	ShareOf func(groupID string) share.Options
	// NoUpgrade keeps classic groups with members from becoming consumer groups, NoDowngrade consumer
	// groups with members from becoming classic ones (ConsumerGroupMigrationPolicy). With both, no
	// classic member joins a consumer group that has members.
	NoUpgrade, NoDowngrade bool
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	o.Partitions = cmp.Or(o.Partitions, PartitionsDefault)
	o.SessionTimeoutMin = cmp.Or(o.SessionTimeoutMin, SessionTimeoutMinDefault)
	o.SessionTimeoutMax = cmp.Or(o.SessionTimeoutMax, SessionTimeoutMaxDefault)
	o.InitialRebalanceDelay = cmp.Or(o.InitialRebalanceDelay, InitialRebalanceDelayDefault)
	o.OffsetRetention = cmp.Or(o.OffsetRetention, OffsetRetentionDefault)
	o.OffsetRetentionCheck = cmp.Or(o.OffsetRetentionCheck, OffsetRetentionCheckDefault)
	o.OffsetMetadataMaxBytes = cmp.Or(o.OffsetMetadataMaxBytes, OffsetMetadataMaxBytesDefault)
	o.GroupMaxSize = cmp.Or(o.GroupMaxSize, GroupMaxSizeDefault)
	o.MemberBytesMax = cmp.Or(o.MemberBytesMax, MemberBytesMaxDefault)
	o.WritesMax = cmp.Or(o.WritesMax, WritesMaxDefault)
	o.Consumer.EnsureDefaults()
	if o.Topics == nil {
		o.Topics = func() consumer.Topics { return noTopics{} }
	}
	if o.Truncations == nil {
		o.Truncations = func() Truncations { return noTruncations{} }
	}
	if o.ShareOf == nil {
		o.ShareOf = func(string) share.Options { return share.DefaultOptions() }
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.Memory == nil {
		o.Memory = memory.NewAccount(0, o.Logger)
	}
}

// consumerOf returns the settings of one consumer group.
func (o *Options) consumerOf(groupID string) *consumer.Options {
	if o.ConsumerOf != nil {
		if own := o.ConsumerOf(groupID); own != nil {
			return own
		}
	}
	return &o.Consumer
}

// Validate returns an error that describes the first invalid option.
func (o *Options) Validate() error {
	if o.OpenLog == nil {
		return errors.New("groups: OpenLog is nil; it must open partitions of the offsets topic")
	}
	if o.SessionTimeoutMin <= 0 || o.SessionTimeoutMin > o.SessionTimeoutMax {
		return fmt.Errorf("groups: session timeout bounds are %v and %v; "+
			"the lower one must be positive and not above the other",
			o.SessionTimeoutMin, o.SessionTimeoutMax)
	}
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"Partitions", int64(o.Partitions)},
		{"OffsetRetention", int64(o.OffsetRetention)},
		{"OffsetRetentionCheck", int64(o.OffsetRetentionCheck)},
		{"OffsetMetadataMaxBytes", int64(o.OffsetMetadataMaxBytes)},
		{"GroupMaxSize", int64(o.GroupMaxSize)},
		{"MemberBytesMax", int64(o.MemberBytesMax)},
		{"WritesMax", int64(o.WritesMax)},
	} {
		if f.value <= 0 {
			return fmt.Errorf("groups: %s is %d; use 0 for the default or a positive value",
				f.name, f.value)
		}
	}
	return o.Consumer.Validate()
}
