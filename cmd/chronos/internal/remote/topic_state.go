package remote

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ExtraTimeout limits a request for information that a command can do without.
const ExtraTimeout = 3 * time.Second

// TopicStates returns the values with the given names, such as metadata.StatePaused, by topic and
// name. A boolean is 0 or 1. The result is nil if the broker does not respond in time, and lacks a
// topic that it refuses. Apache Kafka describes a topic, but reports none of the values.
func TopicStates(
	ctx context.Context, broker kmsg.Requestor, topics []string, names ...string,
) map[string]map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	all, err := configs.Query{Kind: configs.Topic, Keys: names}.Describe(ctx, broker, topics...)
	if err != nil {
		return nil
	}
	states := map[string]map[string]int64{}
	for _, topic := range all {
		if topic.Err != nil {
			continue
		}
		state := map[string]int64{}
		for name, c := range topic.Configs {
			if n, err := strconv.ParseInt(c.Text, 10, 64); err == nil {
				state[name] = n
			} else if on, err := strconv.ParseBool(strings.ToLower(c.Text)); err == nil {
				state[name] = map[bool]int64{false: 0, true: 1}[on]
			}
		}
		states[topic.Name] = state
	}
	return states
}

// Scheduling describes how a broker treats the scheduled records of a topic.
type Scheduling struct {
	// ServerTime is the time from which the broker computes due times.
	ServerTime clock.UnixMs
	// Rules is the zero value if the broker does not describe the topic.
	Rules record.Topic
}

// DescribeScheduling asks a broker how it schedules the records of a topic. The result has the time
// fallback if the broker does not report its own.
func DescribeScheduling(
	ctx context.Context, broker kmsg.Requestor, topic string, fallback clock.UnixMs,
) Scheduling {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	keys, values := append([]string{metadata.StateTime}, record.TopicConfigs...), map[string]string{}
	described, err := configs.Query{Kind: configs.Topic, Keys: keys}.Get(ctx, broker, topic)
	for name, c := range described {
		values[name] = c.Text
	}
	s := Scheduling{ServerTime: fallback, Rules: record.TopicOf(values)}
	s.Rules.IsForeign = err == nil && values[metadata.ConfigScheduleEnable] == ""
	if ms, err := strconv.ParseInt(values[metadata.StateTime], 10, 64); err == nil {
		s.ServerTime = clock.UnixMs(ms)
	}
	return s
}
