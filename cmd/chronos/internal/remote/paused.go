package remote

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// PausedTopics returns the sorted names of the topics that have a paused partition. It checks only
// topic, unless that is empty. It returns nil if the server cannot tell in time.
func (c *HTTPClient) PausedTopics(ctx context.Context, topic string) []string {
	path := "/v1/schedules/count"
	if topic != "" {
		path += "?topic=" + url.QueryEscape(topic)
	}
	var counts httpapi.Counts
	if c.getExtra(ctx, "whether deliveries are paused", path, &counts) != nil {
		return nil
	}
	var topics []string
	for _, one := range counts.Partitions {
		if one.Paused {
			topics = append(topics, one.Topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// PausedNote returns the line that tells the user about a paused topic.
func PausedNote(topic string) string {
	return fmt.Sprintf("note: deliveries of %s are paused; resume them with: chronos schedule "+
		"resume %[1]s", output.Visible(&topic, nil))
}
