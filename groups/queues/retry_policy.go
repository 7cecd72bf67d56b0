package queues

import (
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// RetryPolicy says how a group retries the jobs of one topic, after all defaults and overrides.
type RetryPolicy struct {
	Attempts  int64   `json:"Attempts"`
	LockMs    int64   `json:"LockMs"`
	BackoffMs int64   `json:"BackoffMs"`
	Factor    float64 `json:"Factor"`
	MaxMs     int64   `json:"MaxMs"`
	Jitter    float64 `json:"Jitter"`
	TimeoutMs int64   `json:"TimeoutMs,omitempty"` // 0 means no limit
}

// retryPolicies returns the policy for each topic in which a group has state or subscribers.
func (n *Node) retryPolicies(g *groups.ShareOverview) map[string]RetryPolicy {
	all, image, c := map[string]RetryPolicy{}, n.o.Replicas.Image(), n.config(g.ID)
	numbers := n.o.Limits.Effective(c)
	timeLimit, _ := image.TimeLimit(g.ID)
	for _, name := range append(TopicsWithState(image, g.Partitions), g.Subscribed...) {
		if topic := image.Topic(name); topic != nil {
			r := c.OverrideRetry(topic.Config.Retry)
			all[name] = RetryPolicy{
				numbers[metadata.ShareDeliveryLimit], numbers[metadata.ShareLockDuration],
				r.BackoffMs, r.Factor, r.MaxMs, r.Jitter, timeLimit.Milliseconds(),
			}
		}
	}
	return all
}
