package admin

import (
	"context"
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queueplan"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// CreateQueue runs a creation with the requests that chronos queue create would send.
func (c *Client) CreateQueue(ctx context.Context, q *queueplan.Creation) (*queueplan.Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, changeWait)
	defer cancel()
	plan, err := q.Run(ctx, c.n.o.Clock, func() (queueplan.Cluster, error) {
		attempt := c.n.As(c.caller) // It has forgotten which brokers were unreachable.
		attempt.wait = changeWait
		return queueCluster{attempt, q.Group()}, nil
	})
	if err == nil {
		return plan, nil
	}
	kind, outcome := Unavailable, "nothing was changed"
	known, isKnown := errors.AsType[*Error](err)
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		known, isKnown = errors.AsType[*Error](errorOf(code.Code, nil))
	}
	switch {
	case queueplan.IsRefusal(err):
		kind = Refused
	case isKnown && known.Kind != UnknownTopic: // Another client is deleting the topic.
		kind = known.Kind
	}
	if q.HasBegun() {
		outcome = "the queue may be incomplete, so send the request again"
	}
	return nil, errorf(kind, "%v; %s", err, outcome)
}

// queueCluster implements queueplan.Cluster for one group.
type queueCluster struct {
	c     *Client
	group string
}

// Request implements queueplan.Cluster. This broker stands in for any broker that a request names.
func (q queueCluster) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	to := q.c.local()
	if configs, ok := r.(*kmsg.DescribeConfigsRequest); ok {
		configs.Resources[0].ResourceName = strconv.Itoa(int(to.node))
		return to.Request(ctx, r)
	}
	if q.c.n.broker != nil {
		var err error
		if to.node, err = q.c.n.o.Coordinator(q.group); to.node == topology.NoNode {
			return nil, errorf(Unavailable, "%v", err)
		}
	}
	return to.Request(ctx, r)
}

// Bootstrap implements queueplan.Cluster.
func (q queueCluster) Bootstrap() kmsg.Requestor { return q.c.local() }

// StartOffsets implements queueplan.Cluster.
func (q queueCluster) StartOffsets(ctx context.Context, name string) (map[int32]int64, error) {
	topic := q.c.n.o.Replicas.Image().Topic(name)
	if topic == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	all := make([]partitionID, len(topic.Partitions))
	for i := range all {
		all[i] = partitionID{topic, int32(i)}
	}
	states, err := q.c.survey(ctx, all, partition.LatestTimestamp)
	if err != nil {
		return nil, err
	}
	starts := map[int32]int64{}
	for i, p := range all {
		if states[p] == nil {
			return nil, kerr.LeaderNotAvailable
		}
		starts[int32(i)] = int64(states[p].Start)
	}
	return starts, nil
}

// Close implements queueplan.Cluster.
func (queueCluster) Close() {}
