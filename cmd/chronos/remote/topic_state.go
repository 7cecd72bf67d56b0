package remote

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ExtraTimeout limits a request for information that a command can do without.
const ExtraTimeout = 3 * time.Second

// TopicStates returns the values with the given names, such as metadata.StatePaused, by topic and
// name. A value is missing if the broker does not report it in time. Apache Kafka reports none.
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
		state := map[string]int64{}
		for _, c := range resource.Configs {
			if c.Value == nil {
				continue
			}
			if n, err := strconv.ParseInt(*c.Value, 10, 64); err == nil {
				state[c.Name] = n
			}
		}
		states[resource.ResourceName] = state
	}
	return states
}

// ServerTime returns the time from which a broker computes the due times of a topic, or fallback if
// the broker does not report it.
func ServerTime(
	ctx context.Context, broker kmsg.Requestor, topic string, fallback clock.UnixMs,
) clock.UnixMs {
	states := TopicStates(ctx, broker, []string{topic}, metadata.StateTime)
	if ms, ok := states[topic][metadata.StateTime]; ok {
		return clock.UnixMs(ms)
	}
	return fallback
}
