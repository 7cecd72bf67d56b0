package record

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Topic is what Check knows about a record's destination. The zero value has no limits.
type Topic struct {
	Names     batch.ControlNames
	MaxDelay  time.Duration // see DelayLimit
	NeedsKeys bool
	IsForeign bool // the server is not ChronosDB
}

// TopicConfigs lists the configs that TopicOf reads.
var TopicConfigs = []string{
	metadata.ConfigScheduleEnable, metadata.ConfigScheduleHeaderTs, metadata.ConfigScheduleMaxDelay,
	metadata.ConfigDedupEnable, metadata.ConfigCleanupPolicy,
}

// TopicOf converts the configs that a server has described. A missing config sets no limit.
func TopicOf(configs map[string]string) Topic {
	t := Topic{
		Names: batch.ControlNames{
			Ts:           configs[metadata.ConfigScheduleHeaderTs],
			NoSchedules:  strings.EqualFold(configs[metadata.ConfigScheduleEnable], "false"),
			NoMessageIDs: strings.EqualFold(configs[metadata.ConfigDedupEnable], "false"),
		},
		NeedsKeys: strings.Contains(configs[metadata.ConfigCleanupPolicy], "compact"),
	}
	if ms, err := strconv.ParseInt(configs[metadata.ConfigScheduleMaxDelay], 10, 64); err == nil {
		t.MaxDelay = DelayLimit(ms)
	}
	return t
}

// CheckOption refuses an option that the topic would store as an ordinary header, without an
// effect. name is the option as the user has written it.
func (t *Topic) CheckOption(name, header string) error {
	config, isOff := metadata.ConfigScheduleEnable, t.Names.NoSchedules
	if header == batch.HeaderMessageID {
		config, isOff = metadata.ConfigDedupEnable, t.Names.NoMessageIDs
	}
	switch {
	case t.IsForeign:
		return service.Errorf("%s would have no effect, because the server is not ChronosDB; leave it "+
			"out, or for the input of a relay, use chronos produce --header %s=VALUE", name, header)
	case isOff:
		return service.Errorf("%s would have no effect, because the topic has %s=false; leave it out, "+
			"or set that config to true", name, config)
	}
	return nil
}

// CheckFlags calls CheckOption for the result of FlagHeaders.
func (t *Topic) CheckFlags(headers []batch.Header) error {
	for _, o := range Options {
		if !slices.ContainsFunc(headers, func(h batch.Header) bool { return h.Key == o.Header }) {
			continue
		}
		if err := t.CheckOption("--"+o.Flag, o.Header); err != nil {
			return err
		}
	}
	return nil
}

// DelayLimit converts a topic's maximum delay. The result is never 0, which would be no limit.
func DelayLimit(ms int64) time.Duration {
	return max(time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond)))*time.Millisecond, 1)
}
