package remote

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ExtraTimeout limits a request for information that a command can do without.
const ExtraTimeout = 3 * time.Second

// TopicStates returns the values with the given names, such as metadata.StatePaused, by topic and
// name. A boolean is 0 or 1. A topic is missing if the broker does not describe it in time. Apache
// Kafka describes a topic, but reports none of the values.
func TopicStates(
	ctx context.Context, broker kmsg.Requestor, topics []string, names ...string,
) map[string]map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, topic := range topics {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names,
		})
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil
	}
	states := map[string]map[string]int64{}
	for _, resource := range response.Resources {
		if resource.ErrorCode != 0 {
			continue
		}
		state := map[string]int64{}
		for _, c := range resource.Configs {
			if c.Value == nil {
				continue
			}
			if n, err := strconv.ParseInt(*c.Value, 10, 64); err == nil {
				state[c.Name] = n
			} else if on, err := strconv.ParseBool(strings.ToLower(*c.Value)); err == nil {
				state[c.Name] = map[bool]int64{false: 0, true: 1}[on]
			}
		}
		states[resource.ResourceName] = state
	}
	return states
}

// Scheduling describes how a broker treats the scheduled records of a topic.
type Scheduling struct {
	// ServerTime is the time from which the broker computes due times.
	ServerTime clock.UnixMs
	// Ignored says why the broker delivers the records at once. It is empty if the broker schedules
	// them or does not describe the topic.
	Ignored string
}

// DescribeScheduling asks a broker how it schedules the records of a topic. The result has the time
// fallback if the broker does not report its own.
func DescribeScheduling(
	ctx context.Context, broker kmsg.Requestor, topic string, fallback clock.UnixMs,
) Scheduling {
	state, isDescribed := TopicStates(ctx, broker, []string{topic},
		metadata.StateTime, metadata.ConfigScheduleEnable)[topic]
	s := Scheduling{ServerTime: fallback}
	if ms, ok := state[metadata.StateTime]; ok {
		s.ServerTime = clock.UnixMs(ms)
	}
	switch enabled, isKnown := state[metadata.ConfigScheduleEnable]; {
	case isDescribed && !isKnown:
		s.Ignored = "the server is not ChronosDB"
	case isKnown && enabled == 0:
		s.Ignored = "the topic has " + metadata.ConfigScheduleEnable + "=false"
	}
	return s
}
