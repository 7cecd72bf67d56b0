package config

import (
	"errors"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups"
)

// Valid ranges of the flags.
const (
	// offsetMetadataMax is the longest metadata that always fits in an offset commit record.
	offsetMetadataMax = 32767
	// wireTimeoutMax is the longest timeout that a request can carry.
	wireTimeoutMax = math.MaxInt32 * time.Millisecond
	expirationMax  = 100 * 365 * 24 * time.Hour
)

// Groups holds the limits on the coordinator state that clients can create, and the settings of
// classic groups. Flags are named after Kafka's broker configs where those exist.
type Groups struct {
	Memory              int64 // bytes for all groups and transactional IDs
	MaxSize             int64 // maximum members of a classic group
	OffsetMetadataBytes int64 // maximum metadata size of a committed offset
	// FirstDelay is how long the first rebalance of a group waits for more members. 0 disables the
	// wait.
	FirstDelay time.Duration

	SessionTimeoutMin, SessionTimeoutMax  time.Duration // what members of classic groups may ask for
	OffsetRetention, OffsetRetentionCheck time.Duration
}

// GroupOptions returns the group coordinator's options that come from flags.
func (c *Config) GroupOptions() groups.Options {
	g := &c.Groups
	return groups.Options{
		GroupMaxSize: int(g.MaxSize), InitialRebalanceDelay: g.InitialRebalanceDelay(),
		SessionTimeoutMin: g.SessionTimeoutMin, SessionTimeoutMax: g.SessionTimeoutMax,
		OffsetRetention: g.OffsetRetention, OffsetRetentionCheck: g.OffsetRetentionCheck,
		OffsetMetadataMaxBytes: int(g.OffsetMetadataBytes),

		Consumer:    c.Consumer.Options(),
		NoUpgrade:   !c.Consumer.MayMigrate("upgrade"),
		NoDowngrade: !c.Consumer.MayMigrate("downgrade"),
	}
}

// InitialRebalanceDelay converts FirstDelay for groups.Options, where 0 selects the default and a
// negative value disables the wait.
func (c *Groups) InitialRebalanceDelay() time.Duration {
	if c.FirstDelay == 0 {
		return -1
	}
	return c.FirstDelay
}

// wholeMinutes returns a flag value for a duration that DescribeConfigs reports in minutes.
func wholeMinutes(target *time.Duration) *flagvalue.Value[time.Duration] {
	v := flagvalue.Duration(target, time.Minute, expirationMax)
	parse := v.Parse
	v.Parse = func(text string) (time.Duration, error) {
		d, err := parse(text)
		if err == nil && d%time.Minute != 0 {
			return 0, errors.New("want whole minutes, such as 90m or 60d")
		}
		return d, err
	}
	return v
}
