package record

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Topic is what Check knows about a record's destination. The zero value has no limits.
type Topic struct {
	Names        batch.ControlNames
	MaxDelay     time.Duration // see DelayLimit
	NeedsKeys    bool
	ReplacesJobs bool
	IsForeign    bool // the server is not ChronosDB
}

// TopicConfigs lists the configs that TopicOf reads.
var TopicConfigs = []string{
	metadata.ConfigScheduleEnable, metadata.ConfigScheduleHeaderTs, metadata.ConfigScheduleMaxDelay,
	metadata.ConfigDedupEnable, metadata.ConfigCleanupPolicy, metadata.ConfigScheduleReplaceJobs,
}

// TopicOf converts the configs that a server has described. A missing config sets no limit.
func TopicOf(configs map[string]string) Topic {
	t := Topic{
		Names: batch.ControlNames{
			Ts:           configs[metadata.ConfigScheduleHeaderTs],
			NoSchedules:  strings.EqualFold(configs[metadata.ConfigScheduleEnable], "false"),
			NoMessageIDs: strings.EqualFold(configs[metadata.ConfigDedupEnable], "false"),
		},
		NeedsKeys:    strings.Contains(configs[metadata.ConfigCleanupPolicy], "compact"),
		ReplacesJobs: strings.EqualFold(configs[metadata.ConfigScheduleReplaceJobs], "true"),
	}
	if ms, err := strconv.ParseInt(configs[metadata.ConfigScheduleMaxDelay], 10, 64); err == nil {
		t.MaxDelay = DelayLimit(ms)
	}
	return t
}

// DelayLimit converts a topic's maximum delay. The result is never 0, which would be no limit.
func DelayLimit(ms int64) time.Duration {
	return max(time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond)))*time.Millisecond, 1)
}
