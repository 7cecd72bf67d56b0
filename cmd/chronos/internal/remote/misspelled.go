package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// MisspelledQueue returns a warning if a topic does not exist, and its name is a near miss of a
// queue's. It returns "" if the server does not say.
func MisspelledQueue(ctx context.Context, client *kgo.Client, topic string) string {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	lookup := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	found, err := lookup.RequestWith(ctx, client)
	if err != nil || len(found.Topics) != 1 ||
		!errors.Is(kerr.ErrorForCode(found.Topics[0].ErrorCode), kerr.UnknownTopicOrPartition) {
		return ""
	}
	listed, err := (&kmsg.ListGroupsRequest{TypesFilter: []string{"share"}}).RequestWith(ctx, client)
	if err != nil {
		return ""
	}
	var queues []string
	for _, g := range listed.Groups {
		queues = append(queues, g.Group)
	}
	if meant := usage.Nearest(topic, queues); meant != "" && meant != topic {
		return fmt.Sprintf("there was no topic %q; did you mean the queue %q?", topic, meant)
	}
	return ""
}
